//! Controls (RFC 4511 4.1.11): paging (RFC 2696), and those of Active Directory (MS-ADTS 3.1.1.3.4.1).

use super::{
    Malformed,
    ber::{self, BOOLEAN, INTEGER, Reader, SEQUENCE, STRING},
};

pub(crate) const PAGING: &str = "1.2.840.113556.1.4.319";
const SHOW_DELETED: &str = "1.2.840.113556.1.4.417";
const NOTIFICATION: &str = "1.2.840.113556.1.4.528";
const DIRSYNC: &str = "1.2.840.113556.1.4.841";
/// The size that a DirSync response should have; Active Directory raises smaller values to this.
const DIRSYNC_BYTES: i64 = 1024 * 1024;

/// A control of a request or a response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Control {
    /// A page of a search; the cookie of the last one is empty.
    Paging {
        /// Entries in the page.
        size: i64,
        /// The position after the page.
        cookie: Vec<u8>,
    },
    /// The entries that have changed since a cookie.
    DirSync {
        /// In a response: whether more changes follow.
        has_more: bool,
        /// The position; empty: the beginning.
        cookie: Vec<u8>,
    },
    /// The search also finds deleted entries, where the account may read them.
    ShowDeleted,
    /// The search never ends, and returns each entry that changes.
    Notification,
}

impl Control {
    /// Its encoding.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let number = |value| ber::number(INTEGER, value);
        let (oid, is_critical, fields) = match self {
            Self::Paging { size, cookie } => (PAGING, false, vec![number(*size), ber::string(cookie)]),
            Self::DirSync { has_more, cookie } => {
                (DIRSYNC, true, vec![number(i64::from(*has_more)), number(DIRSYNC_BYTES), ber::string(cookie)])
            }
            Self::ShowDeleted => (SHOW_DELETED, false, Vec::new()),
            Self::Notification => (NOTIFICATION, true, Vec::new()),
        };
        let mut elements = vec![ber::string(oid)];
        elements.extend(is_critical.then(|| ber::boolean(true)));
        elements.extend((!fields.is_empty()).then(|| ber::string(ber::container(SEQUENCE, &fields))));
        ber::container(SEQUENCE, &elements)
    }

    /// Reads the next control; `None` for an unknown one.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn decode(controls: &mut Reader<'_>) -> Result<Option<Self>, Malformed> {
        let mut control = controls.inside(SEQUENCE)?;
        let oid = control.text()?;
        if control.peek() == Some(BOOLEAN) {
            control.bytes(BOOLEAN)?;
        }
        let mut fields = || control.inside(STRING)?.inside(SEQUENCE);
        Ok(Some(match oid.as_str() {
            PAGING => {
                let mut fields = fields()?;
                Self::Paging { size: fields.number(INTEGER)?, cookie: fields.bytes(STRING)?.to_vec() }
            }
            DIRSYNC => {
                let mut fields = fields()?;
                let has_more = fields.number(INTEGER)? != 0;
                let _size = fields.number(INTEGER)?;
                Self::DirSync { has_more, cookie: fields.bytes(STRING)?.to_vec() }
            }
            SHOW_DELETED => Self::ShowDeleted,
            NOTIFICATION => Self::Notification,
            _ => return Ok(None),
        }))
    }
}
