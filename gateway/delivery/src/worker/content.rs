//! Content of an outbound message, converted and signed for the receiving host.
//!
//! An item is read once to find what may need conversion, and once more for each kind of host to be signed. Both
//! results are stored with the item, so a message to a thousand destinations is not read again for each.

use std::{io, sync::Arc};

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use securanet_gateway::{
    model::{StoreError, outbound::Origin},
    store::Content,
};

use super::job::DeliveryJob;
use crate::{
    client::ByteStream,
    outgoing::{self, Outgoing, Path, Plan, Scan, Unsendable},
};

/// The scan of an item's content, and its converted forms by kind of host.
pub(crate) struct Prepared {
    scan: Scan,
    forms: Mutex<Vec<(Path, Form)>>,
}

/// The content for one kind of host.
#[derive(Clone)]
struct Form {
    plan: Arc<Plan>,
    /// Header fields to put before the message, with their CRLFs.
    front: Arc<[u8]>,
    /// Those among them that depend on the recipient.
    unsubscribe: String,
}

/// Why content cannot be sent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ContentFault {
    /// The host does not support it.
    #[error(transparent)]
    Unsendable(#[from] Unsendable),
    /// The content cannot be read: a local error.
    #[error("message unreadable: {0}")]
    Store(#[from] StoreError),
}

/// Content ready to be sent, with the properties that the envelope needs.
pub(crate) struct Source {
    outgoing: Outgoing,
}

impl Source {
    pub(crate) fn size_bytes(&self) -> u64 {
        self.outgoing.size_bytes()
    }

    pub(crate) fn is_eight_bit(&self) -> bool {
        self.outgoing.plan().is_eight_bit()
    }

    /// Whether the content for this host has a UTF-8 header.
    pub(crate) fn has_utf8_header(&self) -> bool {
        self.outgoing.plan().needs_utf8()
    }
}

impl ByteStream for Source {
    fn next(&mut self) -> BoxFuture<'_, io::Result<Option<Bytes>>> {
        Box::pin(async { self.outgoing.next().await.map_err(io::Error::other) })
    }
}

/// Opens an item's content for a host.
///
/// # Errors
/// [`ContentFault`].
pub(crate) async fn open(job: &DeliveryJob, path: Path) -> Result<Source, ContentFault> {
    let core = &job.core;
    let head = &job.head;
    let content: Arc<dyn Content> =
        Arc::from(core.client.store().open_outbound(job.handle.group, head.view.item).await?);
    let prepared = head.prepared.get_or_try_init(|| prepare(&content)).await?;
    let unsubscribe =
        head.unsubscribe.as_ref().zip(job.recipients.first()).map(|(list, to)| list.fields(to)).unwrap_or_default();
    let known = prepared.forms.lock().iter().find(|(of, _)| *of == path).map(|(_, form)| form.clone());
    let form = match known {
        Some(form) if form.unsubscribe == unsubscribe => form,
        _ => {
            let plan =
                known.as_ref().map_or_else(|| prepared.scan.plan(path).map(Arc::new), |form| Ok(form.plan.clone()))?;
            let mut front = (delivered_to(&head.view.origin, path) + &head.fields).into_bytes();
            front.extend(core.signer.front(&head.view, &content, &plan, &head.fields, &unsubscribe).await?);
            let form = Form { plan, front: front.into(), unsubscribe };
            prepared.forms.lock().extend(known.is_none().then(|| (path, form.clone())));
            form
        }
    };
    Ok(Source { outgoing: Outgoing::new(content, form.plan, form.front.to_vec()) })
}

/// The Delivered-To field of a forwarded message. It names the local address that forwards, so that the same address
/// does not forward the message again if it comes back. A host without SMTPUTF8 cannot get a non-ASCII address; then
/// only the limit of Received fields ends a loop.
fn delivered_to(origin: &Origin, path: Path) -> String {
    match origin {
        Origin::Forward(by) if path.smtp_utf8 || !by.needs_utf8() => format!("Delivered-To: {by}\r\n"),
        _ => String::new(),
    }
}

async fn prepare(content: &Arc<dyn Content>) -> Result<Prepared, StoreError> {
    Ok(Prepared { scan: outgoing::scan(&**content).await?, forms: Mutex::default() })
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::{AccountId, Address};

    use super::*;

    #[test]
    fn forwarded_message_names_the_forwarding_address() {
        let utf8 = |smtp_utf8| Path { eight_bit_mime: true, smtp_utf8 };
        let by = |text: &str| Origin::Forward(Address::parse(text).unwrap());
        assert_eq!(delivered_to(&by("Ann@example.org"), utf8(false)), "Delivered-To: Ann@example.org\r\n");
        assert_eq!(delivered_to(&by("jörg@example.org"), utf8(true)), "Delivered-To: jörg@example.org\r\n");
        assert_eq!(delivered_to(&by("jörg@example.org"), utf8(false)), "");
        for origin in [Origin::Account(AccountId::new(1)), Origin::Report, Origin::Relay("x".to_owned())] {
            assert_eq!(delivered_to(&origin, utf8(true)), "");
        }
    }
}
