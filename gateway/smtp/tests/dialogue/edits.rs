//! Changes of filters to the envelope and the body reach the store.

use std::sync::Arc;

use securanet_gateway::{
    mail::inspection::{Edits, EnvelopeChange, Filtered, Filtering, Filters, Finding, Opening, Stage},
    model::{TenantId, directory::Resolution},
    store::BoxFuture,
};

use crate::{server::Server, store::account};

/// Requests the same for each message.
#[derive(Clone)]
struct Requests(Edits);

impl Filters for Requests {
    fn begin(&self, _: Opening) -> Option<Box<dyn Filtering>> {
        Some(Box::new(self.clone()))
    }
}

impl Filtering for Requests {
    fn stage(&mut self, _: Stage) -> BoxFuture<'_, Option<Finding>> {
        Box::pin(async { None })
    }

    fn pause(&mut self) {}

    fn write<'a>(&'a mut self, _: &'a [u8]) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Filtered> {
        Box::pin(async { Filtered::default() })
    }

    fn finish_with_edits(self: Box<Self>) -> BoxFuture<'static, (Filtered, Edits)> {
        Box::pin(async { (Filtered::default(), self.0) })
    }
}

#[tokio::test(start_paused = true)]
async fn added_recipient_of_another_tenant_gets_the_held_content() {
    for (is_body_replaced, expected) in
        [(false, &[(1, false), (2, true)][..]), (true, &[(1, false), (1, true), (2, true)])]
    {
        let mut edits = Edits::default();
        edits.envelope.push(("f".to_owned(), EnvelopeChange::AddRecipient("<other@example.org>".to_owned())));
        edits.content = Some(vec!["Subject: s\r\n\r\n".into(), "held\r\n".into()]);
        edits.is_body_replaced = is_body_replaced;
        let (mut server, mut other) = (Server::smtp(), account(7, 1));
        other.tenant = TenantId::new(2);
        server.store.script().addresses.insert("other@example.org".to_owned(), Resolution::Local(vec![other].into()));
        server.filters = Some(Arc::new(Requests(edits)));
        let dialogue = "S: 220 *\nC: HELO a\nS: 250 *\nC: MAIL FROM:<>\nS: 250 *\nC: RCPT TO:<ann@example.org>\nS: 250 *\n\
                        C: DATA\nS: 354 *\nC: Subject: s\nC:\nC: text\nC: .\nS: 250 *";
        server.check(dialogue).await;
        assert_eq!(server.store.commands().len(), 2, "a delivery for each tenant");
        let records = server.store.records();
        let puts: Vec<_> =
            records.puts.iter().map(|put| (put.tenant.get(), put.content.ends_with(b"held\r\n"))).collect();
        assert_eq!(puts, expected);
    }
}
