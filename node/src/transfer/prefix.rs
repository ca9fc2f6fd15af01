//! The mailbox below which `import --prefix` keeps one person's mail and contacts apart from the account's own.

use securanet_gateway::model::{MailboxName, contacts::TITLE_BYTES_MAX};

/// A name that is too long for a mailbox is shortened to 112 characters, which must include the prefix.
const CHARACTERS_MAX: usize = 100;

/// A valid prefix.
#[derive(Clone, Debug)]
pub(crate) struct Prefix(MailboxName);

impl Prefix {
    /// Reads the name of a mailbox; it may end with `/`.
    pub(crate) fn parse(text: &str) -> anyhow::Result<Self> {
        let name = text.trim_end_matches('/');
        anyhow::ensure!(!name.trim().is_empty(), "name a mailbox, such as Former/Ann");
        anyhow::ensure!(name.chars().count() <= CHARACTERS_MAX, "a prefix has at most {CHARACTERS_MAX} characters");
        Ok(Self(MailboxName::parse(name)?))
    }

    /// The mailbox's name.
    pub(super) fn as_str(&self) -> &str {
        self.0.as_str()
    }

    /// The mailbox and those above it.
    pub(super) fn mailboxes(&self) -> impl Iterator<Item = String> + use<> {
        std::iter::successors(Some(self.0.clone()), MailboxName::parent).map(String::from)
    }

    /// The name in paths for an imported address book; the same in each import.
    pub(super) fn book_name(&self, name: &str) -> String {
        format!("import-{}", &blake3::hash(format!("{}\0{name}", self.0).as_bytes()).to_hex()[..16])
    }

    /// The title for an imported address book.
    pub(super) fn book_title(&self, name: &str, title: &str) -> String {
        let mut title = format!("{}: {}", self.0, if title.is_empty() { name } else { title });
        title.truncate(title.floor_char_boundary(TITLE_BYTES_MAX));
        title
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_is_a_mailbox_name_with_or_without_a_final_slash() {
        let prefix = Prefix::parse("Former/Ann/").expect("valid");
        assert_eq!(prefix.mailboxes().collect::<Vec<_>>(), ["Former/Ann", "Former"]);
        for wrong in ["", "/", " ", "/Ann", "a//b", "50%", &"x".repeat(101)] {
            assert!(Prefix::parse(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn books_of_different_prefixes_stay_apart() {
        let [ann, bob] = ["Ann", "Bob"].map(|name| Prefix::parse(name).expect("valid"));
        assert_ne!(ann.book_name("contacts"), bob.book_name("contacts"));
        assert_ne!(ann.book_name("contacts"), ann.book_name("collected"));
        assert_eq!(ann.book_title("contacts", ""), "Ann: contacts");
        assert_eq!(ann.book_title("x", &"ä".repeat(512)).len(), TITLE_BYTES_MAX - 1);
    }
}
