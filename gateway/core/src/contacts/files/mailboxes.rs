//! Reads mail addresses as people put them into a cell: `ida@example.org`, `Ida <ida@example.org>`, or several.

/// An address with the name before it, which may be empty.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Mailbox {
    pub(super) name: String,
    pub(super) address: String,
}

/// The content of a cell.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Mailboxes {
    pub(super) found: Vec<Mailbox>,
    /// The text that is neither an address nor the name of one.
    pub(super) rest: Vec<String>,
}

impl Mailboxes {
    pub(super) fn read(text: &str) -> Self {
        let mut mailboxes = Self::default();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('<')
            && let Some((inside, after)) = after.split_once('>')
        {
            let name = mailboxes.take_name(before);
            match address(inside) {
                Some(address) => mailboxes.found.push(Mailbox { name, address }),
                None => mailboxes.rest.push(format!("{name} <{inside}>").trim().to_owned()),
            }
            rest = after;
        }
        mailboxes.add_plain(rest);
        mailboxes
    }

    /// Whether the text has addresses and nothing else.
    pub(super) fn is_complete(&self) -> bool {
        !self.found.is_empty() && self.rest.is_empty()
    }

    /// The name at the end of a text; the addresses before it are added.
    fn take_name(&mut self, text: &str) -> String {
        let unquoted = text.split('"').next().unwrap_or_default();
        let end_of_addresses = unquoted.rfind('@').and_then(|at| Some(at + unquoted[at..].find(SEPARATORS)?));
        let (addresses, name) = text.split_at(end_of_addresses.unwrap_or(0));
        self.add_plain(addresses);
        let name = name.trim_start_matches(SEPARATORS).trim();
        let unwrapped = ['"', '\''].into_iter().find_map(|quote| name.strip_prefix(quote)?.strip_suffix(quote));
        unwrapped.unwrap_or(name).replace("\\\"", "\"")
    }

    fn add_plain(&mut self, text: &str) {
        for item in text.split(SEPARATORS).map(str::trim).filter(|item| !item.is_empty()) {
            let words = item.split_whitespace();
            if let Some(addresses) = words.map(address).collect::<Option<Vec<_>>>() {
                self.found.extend(addresses.into_iter().map(|address| Mailbox { name: String::new(), address }));
            } else if let Some((name, inside)) = item.strip_suffix(')').and_then(|item| item.rsplit_once('('))
                && let Some(address) = address(inside)
            {
                self.found.push(Mailbox { name: name.trim().to_owned(), address });
            } else if let Some((outside, name)) = item.strip_suffix(')').and_then(|item| item.split_once('('))
                && let Some(address) = address(outside)
            {
                self.found.push(Mailbox { name: name.trim().to_owned(), address });
            } else {
                self.rest.push(item.to_owned());
            }
        }
    }
}

const SEPARATORS: [char; 3] = [',', ';', '\n'];

/// Active Directory puts `SMTP:` before an address, and other types before what is none.
fn address(text: &str) -> Option<String> {
    let text = text.trim();
    let text = ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote)).unwrap_or(text);
    let typed = text.split_once(':').filter(|(kind, _)| ["mailto", "smtp"].contains(&kind.to_lowercase().as_str()));
    let text = typed.map_or(text, |(_, address)| address);
    let (local, domain) = text.split_once('@')?;
    let is_foreign = |c: char| c.is_whitespace() || "<>():,;".contains(c);
    (!local.is_empty() && !domain.is_empty() && !domain.contains('@') && !text.contains(is_foreign))
        .then(|| text.to_owned())
}
