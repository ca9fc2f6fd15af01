//! Reads the XML of a request into a small tree. A document type, and so any entity but the predefined ones, is refused.

use quick_xml::{
    NsReader,
    events::{BytesStart, Event},
    name::ResolveResult,
};
use securanet_web::{escape, xml::resolve_reference};

/// The deepest request, a filter with a parameter, has five levels.
const DEPTH_MAX: usize = 16;
/// A multiget of all cards of an account.
const ELEMENTS_MAX: usize = 30_000;
/// Attributes of one element.
const ELEMENT_ATTRIBUTES_MAX: usize = 32;
/// Attributes of all elements.
const ATTRIBUTES_MAX: usize = 30_000;
/// Size of a name or a namespace, which is copied for each element.
const NAME_BYTES_MAX: usize = 128;

/// RFC 4918.
pub(crate) const DAV: &str = "DAV:";
/// RFC 6352.
pub(crate) const CARDDAV: &str = "urn:ietf:params:xml:ns:carddav";
/// Apple's extensions.
pub(crate) const APPLE: &str = "http://calendarserver.org/ns/";
/// The beginning of a response, and the attributes of its root.
pub(crate) const DECLARATION: &str = "<?xml version=\"1.0\" encoding=\"utf-8\"?>\n";
pub(crate) const PREFIXES: &str =
    "xmlns:d=\"DAV:\" xmlns:card=\"urn:ietf:params:xml:ns:carddav\" xmlns:cs=\"http://calendarserver.org/ns/\"";
pub(crate) const MEDIA_TYPE: &str = "application/xml; charset=utf-8";

/// The name of an element.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Name {
    pub(crate) space: String,
    pub(crate) local: String,
}

impl Name {
    pub(crate) fn new(space: &str, local: &str) -> Self {
        Self { space: space.to_owned(), local: local.to_owned() }
    }

    pub(crate) fn parts(&self) -> (&str, &str) {
        (&self.space, &self.local)
    }

    /// An element of this name with content that is XML already.
    pub(crate) fn around(&self, content: &str) -> String {
        let (prefix, declaration) = match self.space.as_str() {
            DAV => ("d:", String::new()),
            CARDDAV => ("card:", String::new()),
            APPLE => ("cs:", String::new()),
            other => ("", format!(" xmlns=\"{}\"", escape(other))),
        };
        let local = &self.local;
        match content {
            "" => format!("<{prefix}{local}{declaration}/>"),
            _ => format!("<{prefix}{local}{declaration}>{content}</{prefix}{local}>"),
        }
    }
}

/// An element.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Element {
    pub(crate) name: Name,
    pub(crate) text: String,
    pub(crate) children: Vec<Element>,
    attributes: Vec<(String, String)>,
}

impl Element {
    pub(crate) fn all<'a>(&'a self, space: &'a str, local: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| child.name.parts() == (space, local))
    }

    pub(crate) fn child<'a>(&'a self, space: &'a str, local: &'a str) -> Option<&'a Self> {
        self.all(space, local).next()
    }

    pub(crate) fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }
}

/// The root element, or the reason why the document is refused.
pub(crate) fn parse(body: &[u8]) -> Result<Element, String> {
    let text = std::str::from_utf8(body).map_err(|_| "it is not UTF-8")?;
    let mut reader = NsReader::from_str(text.trim_start_matches('\u{feff}'));
    reader.config_mut().expand_empty_elements = true;
    let mut open = Vec::<Element>::new();
    let mut elements = 0;
    let mut attributes = 0;
    loop {
        let text = match reader.read_resolved_event().map_err(|error| error.to_string())? {
            (space, Event::Start(start)) => {
                let element = begin(&space, &start)?;
                elements += 1;
                attributes += element.attributes.len();
                if open.len() >= DEPTH_MAX || elements > ELEMENTS_MAX || attributes > ATTRIBUTES_MAX {
                    return Err(format!(
                        "it has more than {DEPTH_MAX} levels, or {ELEMENTS_MAX} elements or attributes"
                    ));
                }
                open.push(element);
                continue;
            }
            (_, Event::End(_)) => {
                let ended = open.pop().ok_or("an end tag has no start tag")?;
                let Some(parent) = open.last_mut() else { return Ok(ended) };
                parent.children.push(ended);
                continue;
            }
            (_, Event::Text(text)) => String::from_utf8_lossy(&text).into_owned(),
            (_, Event::CData(text)) => String::from_utf8_lossy(&text).into_owned(),
            (_, Event::GeneralRef(reference)) => {
                resolve_reference(&String::from_utf8_lossy(&reference)).ok_or("entities are not supported")?
            }
            (_, Event::DocType(_)) => return Err("document types and entities are not supported".to_owned()),
            (_, Event::Eof) => return Err("it is incomplete".to_owned()),
            _ => continue,
        };
        open.last_mut().into_iter().for_each(|element| element.text.push_str(&text));
    }
}

fn begin(space: &ResolveResult<'_>, start: &BytesStart<'_>) -> Result<Element, String> {
    let space = match space {
        ResolveResult::Bound(space) => String::from_utf8_lossy(space.as_ref()),
        ResolveResult::Unbound => "".into(),
        ResolveResult::Unknown(_) => return Err("a prefix is not declared".to_owned()),
    };
    let local = String::from_utf8_lossy(start.local_name().into_inner());
    // The name of an unknown property is written into the response.
    let is_name = local.starts_with(|c: char| c.is_alphabetic() || c == '_')
        && local.chars().all(|c| c.is_alphanumeric() || "-_.".contains(c));
    if !is_name || local.len().max(space.len()) > NAME_BYTES_MAX {
        return Err("a name is invalid or too long".to_owned());
    }
    let mut element = Element { name: Name::new(&space, &local), ..Element::default() };
    for attribute in start.attributes() {
        let attribute = attribute.map_err(|error| error.to_string())?;
        let value = attribute.unescape_value().map_err(|error| error.to_string())?;
        element.attributes.push((String::from_utf8_lossy(attribute.key.as_ref()).into_owned(), value.into_owned()));
        if element.attributes.len() > ELEMENT_ATTRIBUTES_MAX {
            return Err(format!("an element has more than {ELEMENT_ATTRIBUTES_MAX} attributes"));
        }
    }
    Ok(element)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_texts_are_resolved() {
        let root = parse("\u{feff}<?xml version='1.0'?><A:a xmlns:A='DAV:' xmlns='x'><!-- c --><b c='&lt;'>é&amp;&#65;<![CDATA[<]]></b></A:a>".as_bytes());
        let child = root.as_ref().ok().and_then(|root| root.child("x", "b"));
        assert_eq!(child.map(|child| (child.text.as_str(), child.attribute("c"))), Some(("é&A<", Some("<"))));
    }

    #[test]
    fn entities_and_large_documents_are_refused() {
        let attributes: String = (0..33).map(|number| format!(" a{number}=''")).collect();
        for (text, cause) in [
            ("<!DOCTYPE a [<!ENTITY e SYSTEM 'file:///x'>]><a>&e;</a>".to_owned(), "entities"),
            ("<a>&e;</a>".to_owned(), "entities"),
            ("<a>".repeat(100_000), "levels"),
            (format!("<a>{}</a>", "<b/>".repeat(30_000)), "elements"),
            (format!("<a{attributes}/>"), "attributes"),
            ("<x:a/>".to_owned(), "prefix"),
            ("<a&b/>".to_owned(), "name"),
            ("<a><b/>".to_owned(), "incomplete"),
        ] {
            assert!(parse(text.as_bytes()).is_err_and(|error| error.contains(cause)), "{text:.60}");
        }
    }
}
