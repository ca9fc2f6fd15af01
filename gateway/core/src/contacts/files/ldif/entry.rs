//! Makes a card of an LDIF entry, if it is a person or has a mail address.

use std::collections::HashMap;

use encoding_rs::Encoding;

use super::{Attribute, VCARD_LINE, attributes};
use crate::contacts::{
    files::{
        Builder, FileError,
        draft::{Draft, Target, Value, left_out},
        encoding,
        postal::Part,
        quoted,
    },
    from_hex,
};

const MEMBERS: [&str; 3] = ["member", "uniquemember", "memberuid"];
const PHOTOS: [&str; 2] = ["jpegphoto", "thumbnailphoto"];

/// The attributes of an entry after its `dn`.
pub(super) struct Entry<'a> {
    pub(super) dn: &'a Attribute,
    pub(super) attributes: &'a [Attribute],
    /// The encoding of values that are not UTF-8.
    pub(super) fallback: &'static Encoding,
}

impl Entry<'_> {
    pub(super) fn read(&self, builder: &mut Builder) -> Result<(), FileError> {
        let line = self.dn.line;
        let dn = quoted(&self.dn.lossy());
        if let Some(change) = self.all("changetype").find(|change| !["add", "ntdsschemaadd"].contains(&change.as_str()))
        {
            builder.lose(line, &format!("{dn} is a change ({}), not an entry", quoted(&change)));
        } else if self.is_contact() {
            return self.add_card(builder);
        } else {
            builder.note(line, format!("{dn} is skipped: it is not a person, and has no mail address"));
        }
        builder.check_limits(line)
    }

    fn all(&self, name: &str) -> impl Iterator<Item = String> {
        let named = self.attributes.iter().filter(move |attribute| attribute.name == name);
        named.map(|attribute| attribute.lossy().trim().to_lowercase())
    }

    fn has(&self, name: &str) -> bool {
        self.attributes.iter().any(|attribute| attribute.name == name)
    }

    fn is_contact(&self) -> bool {
        let classes: Vec<_> = self.all("objectclass").filter(|class| class != "top").collect();
        let is_person = |class: &String| class.contains("person") || ["user", "contact"].contains(&class.as_str());
        let is_list = MEMBERS.iter().any(|name| self.has(name));
        let is_computer = classes.iter().any(|class| class == "computer");
        let has_address = ["mail", "rfc822mailbox", "proxyaddresses"].iter().any(|name| self.has(name));
        // An export of chosen attributes has no classes.
        has_address || (!is_list && !is_computer && (classes.is_empty() || classes.iter().any(is_person)))
    }

    fn add_card(&self, builder: &mut Builder) -> Result<(), FileError> {
        let mut draft = Draft::default();
        let mut unknown = Vec::new();
        // The first address is the preferred one. Active Directory lists it after the others.
        let mut sorted: Vec<_> = self.attributes.iter().collect();
        sorted.sort_by_key(|attribute| match attribute.name.as_str() {
            "proxyaddresses" if attribute.value.as_ref().is_some_and(|value| value.starts_with(b"SMTP:")) => 1,
            name => {
                if ["proxyaddresses", "othermailbox", "mozillasecondemail"].contains(&name) {
                    2
                } else {
                    0
                }
            }
        });
        sorted.sort_by_key(|attribute| attribute.language.is_some());
        let mut first_languages = HashMap::new();
        for attribute in &sorted {
            first_languages.entry(&attribute.name).or_insert(&attribute.language);
        }
        let is_translation = |attribute: &Attribute| *first_languages[&attribute.name] != attribute.language;
        let has_month = self.has("birthmonth");
        // Several streets with one town are the lines of one address.
        let count = |name: &str| self.attributes.iter().filter(|one| one.name == name && !is_translation(one)).count();
        let has_towns = count("l") > 1 || count("postalcode") > 1;
        let mut counts = HashMap::<&str, usize>::new();
        for attribute in sorted {
            let name = attribute.name.as_str();
            let meaning = match name {
                VCARD_LINE => Some((Target::Lines, "")),
                "birthday" if has_month => Some((Target::Birth(2), "")),
                name => attributes::meaning(name),
            };
            let result = match (&attribute.value, meaning) {
                (_, Some((Target::Derived, _))) => Ok(()),
                // A draft joins the values of these targets.
                (Some(_), Some((Target::Name(_) | Target::Organization(_) | Target::Postal(_), _)))
                    if is_translation(attribute) =>
                {
                    Err(left_out(&attribute.lossy(), "it is a translation"))
                }
                (None, _) => Err("the value is left out: it is in another file".to_owned()),
                (Some(image), None) if PHOTOS.contains(&name) => draft.add_photo(image),
                (Some(_), None) => {
                    unknown.push(attribute.written.as_str());
                    Ok(())
                }
                (Some(bytes), Some((target, label))) => {
                    let text = self.decode(bytes, attribute.line, builder);
                    let is_further_address = target == Target::Postal(Part::Formatted)
                        || (has_towns && label == "work" && matches!(target, Target::Postal(_)));
                    let count = counts.entry(name).or_default();
                    let instance = std::mem::replace(count, *count + usize::from(is_further_address));
                    add_value(&mut draft, name, Value { target, label, instance, text: &text })
                }
            };
            if let Err(remark) = result {
                builder.note(attribute.line, format!("attribute {}: {remark}", quoted(&attribute.written)));
            }
        }
        let count = unknown.len();
        unknown.retain(|name| !MEMBERS.contains(&name.to_lowercase().as_str()));
        if unknown.len() < count {
            builder.note(self.dn.line, "the list is imported as one address, without its members".to_owned());
        }
        unknown.dedup();
        builder.note_unknown(self.dn.line, "attributes", &unknown);
        builder.add_row(self.dn.line, draft)
    }

    fn decode(&self, bytes: &[u8], line: usize, builder: &mut Builder) -> String {
        String::from_utf8(bytes.to_vec()).unwrap_or_else(|_| {
            let text = self.fallback.decode_without_bom_handling(bytes).0.into_owned();
            if !std::mem::replace(&mut builder.used_fallback, true) {
                builder.note(line, encoding::guess(&text, self.fallback));
            }
            text
        })
    }
}

/// Adds a value, without the syntax of its attribute.
fn add_value(draft: &mut Draft, attribute: &str, value: Value<'_>) -> Result<(), String> {
    match (value.target, value.text.trim().split_once(' ')) {
        // RFC 2079.
        (Target::Url, Some((text, label))) if attribute == "labeleduri" => draft.add(Value { text, label, ..value }),
        // RFC 4517 3.3.28.
        (Target::Postal(Part::Formatted), _) => {
            let lines: Vec<_> = value.text.split('$').map(|line| unescape(line.trim())).collect();
            draft.add(Value { text: &lines.join("\n"), ..value })
        }
        (Target::Relation, _) => draft.add(Value { text: &name_in_dn(value.text), ..value }),
        (_without_syntax, _) => draft.add(value),
    }
}

/// The first value of a DN; another text as it is.
fn name_in_dn(dn: &str) -> String {
    let Some((_, rest)) = dn.split_once('=') else { return dn.to_owned() };
    let mut is_escaped = false;
    let end = rest.bytes().position(|byte| !std::mem::replace(&mut is_escaped, byte == b'\\') && byte == b',');
    unescape(&rest[..end.unwrap_or(rest.len())])
}

/// Resolves `\,` and `\2C`.
fn unescape(text: &str) -> String {
    let mut bytes = Vec::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('\\') {
        bytes.extend(before.bytes());
        let escaped = after.get(..2).and_then(from_hex);
        let size = if escaped.is_some() { 2 } else { after.ceil_char_boundary(1) };
        bytes.extend(escaped.unwrap_or_else(|| after[..size].into()));
        rest = &after[size..];
    }
    bytes.extend(rest.bytes());
    String::from_utf8_lossy(&bytes).into_owned()
}
