//! Decides the types of one file from what its container says about it and from its content.
//!
//! Each extension counts, and so does the type of the content, with two exceptions for harmless mail: a document that
//! is a zip file is no `zip`, and the end of a domain is no extension if the content shows that it is none.

use std::collections::BTreeMap;

use securanet_text::mime::format::MediaType;

use super::{
    Found,
    file::{Content, Expectation},
    name,
};

/// Documents that are zip files.
const ZIP_DOCUMENTS: &[&str] = &[
    "docx", "docm", "dotx", "dotm", "xlsx", "xlsm", "xlsb", "xltx", "xltm", "xlam", "pptx", "pptm", "ppsx", "ppsm",
    "potx", "potm", "ppam", "sldx", "sldm", "thmx", "vsdx", "vsdm", "vssx", "vssm", "vstx", "vstm", "xps", "oxps",
    "odt", "ods", "odp", "odg", "odf", "odb", "odc", "odm", "ott", "ots", "otp", "otg", "oth", "sxw", "sxc", "sxi",
    "pages", "numbers", "key", "epub", "hwpx", "ofd", "pkpass", "kmz", "xmind", "3mf",
];
/// Beginnings of their media subtypes.
const ZIP_DOCUMENT_TYPES: [&str; 3] = ["vnd.openxmlformats-officedocument.", "vnd.oasis.opendocument.", "epub+zip"];
/// Extensions of messages and of pages in the format of a message.
const MESSAGES: [&str; 6] = ["eml", "emlx", "mbox", "mht", "mhtml", "nws"];
/// Top-level domains that are also types of files.
const DOMAINS: &[&str] = &[
    "com", "org", "net", "app", "cab", "mov", "one", "run", "zip", "cc", "md", "pl", "pm", "ps", "py", "rs", "sh",
    "so", "ws",
];
/// The extension that programs give to a file of this media subtype if its name has none.
const DEFAULT_EXTENSIONS: [(&str, &str); 9] = [
    ("hta", "hta"),
    ("java-archive", "jar"),
    ("javascript", "js"),
    ("vbscript", "vbs"),
    ("x-bat", "bat"),
    ("x-javascript", "js"),
    ("x-msdos-program", "exe"),
    ("x-msdownload", "exe"),
    ("x-msi", "msi"),
];

/// The declared kind of a file. Of several declarations, the greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) enum Declared {
    /// Text, or a multipart: the default in a message.
    #[default]
    Text,
    ZipDocument,
    Data,
    Message,
}

/// Where an extension was found. Of several sources, the greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    /// A name for MS-DOS, which has only the first three characters of the extension.
    ShortName,
    Name,
    /// A sentence or an address. It outranks the readings of the same name that have lost its spaces.
    Phrase,
}

/// What a container says about one file.
#[derive(Clone, Default)]
pub(super) struct Label {
    extensions: BTreeMap<String, Source>,
    default_extensions: Vec<&'static str>,
    declared: Declared,
    has_name: bool,
    is_attached: bool,
}

impl Label {
    /// The label of a file whose container has no media types.
    pub(super) fn of_data() -> Self {
        Self { declared: Declared::Data, ..Self::default() }
    }

    pub(super) fn add_name(&mut self, name: &str) {
        self.add(name, if name::is_phrase(name) { Source::Phrase } else { Source::Name });
    }

    pub(super) fn add_short_name(&mut self, name: &str) {
        self.add(name, Source::ShortName);
    }

    fn add(&mut self, name: &str, source: Source) {
        self.has_name |= !name.trim().is_empty();
        for extension in name::extensions(name) {
            // More than `Found` takes, so that the overflow is reported.
            if self.extensions.len() <= 2 * super::TYPES_MAX {
                let known = self.extensions.entry(extension).or_insert(source);
                *known = source.max(*known);
            }
        }
    }

    pub(super) fn add_media_type(&mut self, media_type: &MediaType) {
        let sub = media_type.sub.as_slice();
        self.declare(match media_type.main.as_slice() {
            b"message" if matches!(sub, b"rfc822" | b"global" | b"news") => Declared::Message,
            b"text" | b"multipart" | b"message" => Declared::Text,
            _ if ZIP_DOCUMENT_TYPES.iter().any(|start| sub.starts_with(start.as_bytes())) => Declared::ZipDocument,
            _ => Declared::Data,
        });
        let defaults = DEFAULT_EXTENSIONS.iter().filter(|(known, _)| known.as_bytes() == sub);
        self.default_extensions.extend(defaults.map(|(_, extension)| extension));
    }

    pub(super) fn declare(&mut self, declared: Declared) {
        self.declared = self.declared.max(declared);
    }

    /// Notes that the file is not shown as the text of its message.
    pub(super) const fn attach(&mut self) {
        self.is_attached = true;
    }

    /// Whether programs use a description or display name as the name. That of a message is its subject.
    pub(super) fn takes_name_from_title(&self) -> bool {
        !self.has_name && self.declared != Declared::Message && (self.is_attached || self.declared != Declared::Text)
    }

    /// The label without the extensions that depend on the content.
    pub(super) fn without_domains(&self) -> Self {
        let mut label = self.clone();
        label.extensions.retain(|extension, _| !DOMAINS.contains(&extension.as_str()));
        label
    }

    pub(super) fn expectation(&self) -> Expectation {
        if self.declared == Declared::Message || self.has_any(&MESSAGES) {
            Expectation::Message
        } else if self.declared == Declared::Text && !self.has_name && !self.is_attached {
            Expectation::ShownText
        } else {
            Expectation::Any
        }
    }

    pub(super) fn judge_without_content(&self, found: &mut Found) {
        self.judge(Content::Unknown, found);
    }

    /// Adds the types of the file.
    pub(super) fn judge(&self, content: Content, found: &mut Found) {
        for (extension, &source) in &self.extensions {
            if !self.is_domain(extension, source, content) && !self.is_cut_document(extension, source) {
                found.add(extension);
            }
        }
        if self.extensions.is_empty() {
            self.default_extensions.iter().for_each(|extension| found.add(extension));
        }
        let is_named_document = self.has_any(ZIP_DOCUMENTS);
        let is_declared_document = self.extensions.is_empty() && self.declared == Declared::ZipDocument;
        match content {
            Content::Typed("zip") if is_named_document || is_declared_document => {}
            Content::Typed(kind) => found.add(kind),
            Content::Document | Content::Image | Content::Header | Content::Text { .. } | Content::Unknown => {}
        }
    }

    fn has_any(&self, extensions: &[&str]) -> bool {
        extensions.iter().any(|extension| self.extensions.contains_key(*extension))
    }

    /// Programs name an attached message after its subject, and other files after an address or a site. Only `com`
    /// is excused for other content than a message, because a script may begin with anything.
    fn is_domain(&self, extension: &str, source: Source, content: Content) -> bool {
        if content == Content::Header && self.declared == Declared::Message {
            return DOMAINS.contains(&extension);
        }
        extension == "com"
            && match content {
                Content::Typed(kind) => matches!(kind, "pdf" | "zip" | "gz"),
                Content::Document | Content::Image | Content::Header => true,
                Content::Text { has_words } => source == Source::Phrase || has_words && self.declared == Declared::Text,
                Content::Unknown => false,
            }
    }

    /// `REPORT~1.DOC` for `report.docx`.
    fn is_cut_document(&self, extension: &str, source: Source) -> bool {
        let is_longer = |long: &&str| long.len() > 3 && long[..3] == *extension && self.extensions.contains_key(*long);
        source == Source::ShortName && ZIP_DOCUMENTS.iter().any(is_longer)
    }
}
