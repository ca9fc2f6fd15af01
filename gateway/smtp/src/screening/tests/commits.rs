//! A screened message from its findings to the store: replies, copies, quarantine and records.

use securanet_gateway::model::{
    Command, Freshness, Reply as StoreReply, StoreError,
    delivery::DeliverTo,
    directory::DirectoryCommand,
    outbound::{Acceptance, OutboundCommand},
    policy::{Scope, filter::*},
    queries,
    screening::{GROUP, Quarantined, ScreeningCommand, ScreeningReply},
};
use securanet_test_store::Call;

use super::*;
use crate::{Service, Smtp, SmtpSettings};

const SPAM: Rule = Rule::Score(1500);
const VIRUS: Rule = Rule::Content(&MALWARE);
const DOCUMENT: Rule = Rule::Content(&MACROS);

/// A message that is received.
struct Mail {
    id: &'static str,
    service: Service,
    recipients: &'static str,
    header: &'static str,
    report: Report,
    refusals: Vec<(String, Finding)>,
}

fn mail(service: Service, recipients: &'static str, rules: &[Rule]) -> Mail {
    Mail { id: "id1", service, recipients, header: "Message-ID: <a@x>", report: report(rules), refusals: Vec::new() }
}

impl Site {
    fn set(&self, policy: &Policy, scope: Scope, value: &str) {
        let value = Some(value.to_owned());
        self.store.change_directory(DirectoryCommand::SetPolicy { key: policy.key.to_owned(), scope, value });
    }

    /// The codes of the replies.
    async fn receive(&self, mail: &Mail) -> String {
        let settings = SmtpSettings { service: mail.service, ..SmtpSettings::new(domain("mail.example.org")) };
        let smtp = Smtp::new(self.store.client(), settings);
        let envelope = self.envelope(mail.recipients, mail.service == Service::Submission);
        let tenant = self.account("ann").tenant;
        let mut sink = smtp.store.store().put(tenant, Vec::new(), None).await.unwrap();
        sink.write(format!("{}\r\n\r\nText\r\n", mail.header).as_bytes()).await.unwrap();
        let screening = Screening {
            commit: &Commit::new(&smtp, mail.id),
            protection: &self.protection,
            envelope: &envelope,
            peer: CLIENT,
            report: &mail.report,
            refusals: &mail.refusals,
        };
        let stored = Stored { sinks: vec![(tenant, sink)], ..Stored::default() };
        let committed = screening.run(stored, MessageInfo { id: mail.id, ..MessageInfo::default() }).await;
        Vec::from_iter(committed.replies.iter().map(|reply| reply.code().to_string())).join(" ")
    }

    /// The copies in the commands that the store has got, in order.
    fn copies(&self) -> String {
        let flag = |fields: &str| if fields.contains(SPAM_FIELD) { " marked" } else { "" };
        let local = |to: &DeliverTo| {
            let name = self.accounts.iter().find(|account| account.id == to.account.id).unwrap().address.local();
            let folder = if to.folder.as_deref() == Some(JUNK_FOLDER) { " in Junk" } else { "" };
            format!("{name}{}{folder}", flag(&String::from_utf8_lossy(&to.prefix.bytes)))
        };
        let queued = |acceptance: &Acceptance, fields: &str| {
            let targets = acceptance.fan_out.iter().flat_map(|fan_out| &fan_out.targets);
            let remote = acceptance.outbound.iter().flat_map(|outbound| &outbound.recipients);
            let remote = remote.map(|to| format!("{}{}", to.address, flag(fields)));
            Vec::from_iter(targets.flat_map(|target| &target.to).map(local).chain(remote))
        };
        let of_command = |command| match command {
            Command::Deliver(deliver) => deliver.to.iter().map(local).collect(),
            Command::Outbound(OutboundCommand::Accept(acceptance)) => queued(&acceptance, ""),
            Command::Outbound(OutboundCommand::AcceptWithFields(acceptance, fields)) => queued(&acceptance, &fields),
            Command::Screening(ScreeningCommand::Quarantine(held)) => held
                .1
                .acceptances
                .iter()
                .flat_map(|one| queued(one, ""))
                .map(|name| format!("{name} quarantined"))
                .collect(),
            other => panic!("unexpected command: {other:?}"),
        };
        Vec::from_iter(self.store.commands().into_iter().flat_map(of_command)).join(", ")
    }

    async fn quarantine(&self) -> Vec<Quarantined> {
        self.store.client().read_group(GROUP, queries::quarantine_page(0), Freshness::Now).await.unwrap().0
    }

    /// The decisions in the records of `id1`. Records are stored in order, so all have arrived when a later one has.
    async fn decisions(&self) -> Vec<Decision> {
        self.receive(&Mail { id: "last", ..mail(Service::Exchange, "ann", &[Rule::Fixed(Action::Reject, "milter")]) })
            .await;
        let client = self.store.client();
        let records = async |id: &str| {
            client.read_group(GROUP, queries::screening_records(id.to_owned()), Freshness::Now).await.unwrap()
        };
        let arrival = async {
            while records("last").await.is_empty() {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            () = self.protection.run() => unreachable!(),
            arrived = tokio::time::timeout(Duration::from_secs(20), arrival) => arrived.unwrap(),
        }
        records("id1").await.into_iter().flat_map(|record| record.decisions).collect()
    }

    async fn recorded_actions(&self) -> String {
        Vec::from_iter(self.decisions().await.iter().map(|decision| decision.action.name())).join(" ")
    }
}

/// A site at which `bob` gets spam and documents with macros in INBOX, and `other.example` gets spam in Junk.
fn tolerant_site() -> Site {
    let site = Site::new();
    let bob = Scope::Account(site.account("bob").id);
    site.set(&SPAM_REJECT_SCORE, bob, "0");
    site.set(&SPAM_JUNK_SCORE, bob, "0");
    site.set(&MACROS, bob, "deliver");
    site.set(&SPAM_REJECT_SCORE, Scope::Domain(site.account("cid").domain), "0");
    site
}

#[tokio::test]
async fn each_copy_follows_the_policies_of_its_account_or_its_submitter() {
    use Service::{Exchange as Mx, Lmtp, Submission};
    for (service, recipients, rule, replies, copies, recorded) in [
        (Mx, "ann bob", Rule::Score(599), "250", "ann, bob", ""),
        (Mx, "ann", SPAM, "550", "", "reject"),
        (Mx, "bob", SPAM, "250", "bob", ""),
        (Mx, "cid", SPAM, "250", "cid marked in Junk", "junk"),
        (Mx, "ann bob", SPAM, "250", "ann marked in Junk, bob", "junk"),
        (Mx, "team=ann,bob", SPAM, "250", "ann marked in Junk, bob", "junk"),
        (Mx, "postmaster", SPAM, "250", "postmaster marked in Junk", "junk"),
        (Mx, "postmaster bob", VIRUS, "550", "", "reject"),
        (Mx, "ann bob", DOCUMENT, "250", "ann quarantined, bob", "quarantine"),
        (Mx, "ann bob", Rule::Fixed(Action::Defer, "when_unavailable"), "451", "", "defer"),
        (Mx, "alias=>far", SPAM, "550", "", "reject"),
        (Mx, "alias=>far", Rule::Score(600), "250", "far@remote.example marked", "junk"),
        (Mx, "team=bob,>far", DOCUMENT, "250", "far@remote.example quarantined, bob", "quarantine"),
        (Lmtp, "bob ann cid", SPAM, "250 550 250", "bob, cid marked in Junk", "reject junk"),
        (Lmtp, "ann bob", DOCUMENT, "250 250", "ann quarantined, bob", "quarantine"),
        (Submission, "bob", SPAM, "550", "", "reject"),
        (Submission, "far@remote.example", DOCUMENT, "550", "", "reject"),
        (Submission, "cid far@remote.example", Rule::Score(600), "250", "cid, far@remote.example", ""),
    ] {
        let site = tolerant_site();
        let found =
            [site.receive(&mail(service, recipients, &[rule])).await, site.copies(), site.recorded_actions().await];
        assert_eq!(found, [replies, copies, recorded], "{service:?} to {recipients}, {rule:?}");
    }
}

#[tokio::test]
async fn late_refusal_of_a_milter_affects_only_its_recipient() {
    for (service, recipients, replies, copies) in [
        (Service::Exchange, "ann", "550", ""),
        (Service::Exchange, "ann bob", "250", "ann quarantined, bob"),
        (Service::Lmtp, "ann bob", "550 250", "bob"),
    ] {
        let site = Site::new();
        let refusals = vec![("ann@example.org".to_owned(), finding(Rule::Fixed(Action::Reject, "milter")))];
        let found = [site.receive(&Mail { refusals, ..mail(service, recipients, &[]) }).await, site.copies()];
        assert_eq!(found, [replies, copies], "{service:?} to {recipients}");
    }
}

#[tokio::test]
async fn record_names_check_policy_recipients_and_quarantine_id() {
    let site = tolerant_site();
    site.receive(&mail(Service::Exchange, "team=ann,bob,cid", &[DOCUMENT])).await;
    let [held] = &site.quarantine().await[..] else { panic!("not one message is in the quarantine") };
    assert_eq!((held.record.client, held.record.sender.to_string().as_str()), (CLIENT, "<news@sender.example>"));
    let expected = Decision {
        action: Action::Quarantine,
        check: "check".to_owned(),
        result: format!("found; quarantine id {:016x}", held.id),
        policy: "filter.macros".to_owned(),
        recipients: vec!["ann@example.org".to_owned(), "cid@other.example".to_owned()],
        count: 2,
    };
    assert_eq!(site.decisions().await, [expected]);
}

#[tokio::test]
async fn only_a_duplicate_submission_is_quarantined_once() {
    for (first_header, header, recipients, expected) in [
        ("Message-ID: <a@x>", "Message-ID: <a@x>", "ann", 1),
        ("Message-ID: <a@x>", "Message-ID: <a@x>", "bob", 2),
        ("Message-ID: <a@x>", "Message-ID: <b@x>", "ann", 2),
        ("Subject: a", "Subject: a", "ann", 2),
    ] {
        let site = Site::new();
        let first = Mail { header: first_header, ..mail(Service::Exchange, "ann", &[DOCUMENT]) };
        let second = Mail { id: "id2", header, ..mail(Service::Exchange, recipients, &[DOCUMENT]) };
        assert_eq!([site.receive(&first).await, site.receive(&second).await], ["250"; 2]);
        assert_eq!(site.quarantine().await.len(), expected, "{header} to {recipients}");
    }
}

#[tokio::test]
async fn full_quarantine_rejects_malware_and_defers_other_mail() {
    for (service, rule, replies, is_delivered, recorded) in [
        (Service::Exchange, VIRUS, "550", false, "reject"),
        (Service::Exchange, DOCUMENT, "451", false, "defer"),
        (Service::Lmtp, DOCUMENT, "451 250", true, "defer"),
    ] {
        let site = tolerant_site();
        site.set(&MALWARE, Scope::Cluster, "quarantine");
        site.store.script_replies(|_, command| {
            matches!(command, Command::Screening(ScreeningCommand::Quarantine(_)))
                .then_some(StoreReply::Screening(ScreeningReply::Full))
        });
        assert_eq!(site.receive(&mail(service, "ann bob", &[rule])).await, replies, "{service:?} {rule:?}");
        assert_eq!(site.copies().ends_with("bob"), is_delivered, "{service:?} {rule:?}");
        assert_eq!(site.recorded_actions().await, recorded, "{service:?} {rule:?}");
    }
}

#[tokio::test]
async fn failed_part_is_deferred_and_not_recorded() {
    type Step = fn(Call<'_>) -> bool;
    let content: Step = |call| matches!(call, Call::Finish);
    let quarantine: Step = |call| matches!(call, Call::Execute(request) if matches!(request.commands[0], Command::Screening(ScreeningCommand::Quarantine(_))));
    let delivery: Step =
        |call| matches!(call, Call::Execute(request) if matches!(request.commands[0], Command::Deliver(_)));
    for (service, recipients, failing, replies, recorded) in [
        (Service::Exchange, "ann bob", content, "451", ""),
        (Service::Exchange, "ann bob", quarantine, "451", ""),
        (Service::Exchange, "ann bob", delivery, "451", "quarantine"),
        (Service::Lmtp, "ann bob", content, "451 451", ""),
        (Service::Lmtp, "ann bob", quarantine, "451 250", "junk"),
        (Service::Lmtp, "ann bob", delivery, "250 451", "quarantine"),
        (Service::Lmtp, "team=ann,bob", quarantine, "451", "junk"),
        (Service::Lmtp, "team=ann,bob", delivery, "451", "quarantine"),
    ] {
        let site = Site::new();
        site.set(&MACROS, Scope::Account(site.account("bob").id), "junk");
        site.store.fail(move |call| failing(call).then(|| StoreError::Internal("failure".to_owned())));
        let found = [site.receive(&mail(service, recipients, &[DOCUMENT])).await, site.recorded_actions().await];
        assert_eq!(found, [replies, recorded], "{service:?} to {recipients}");
    }
}

#[tokio::test]
async fn submitted_malware_causes_a_notice_with_account_and_address() {
    let site = Site::new();
    assert_eq!(site.receive(&mail(Service::Submission, "bob", &[VIRUS])).await, "550");
    assert_eq!(site.copies(), "postmaster");
    let notice = String::from_utf8(site.store.contents().concat()).unwrap();
    assert!(notice.contains("Submitted by: ann@example.org\r\nFrom address: 192.0.2.7\r\n"), "{notice}");
}

#[tokio::test]
async fn quarantine_of_restricted_recipients_is_in_the_first_shard_of_their_placement() {
    let held = Rule::Fixed(Action::Quarantine, securanet_gateway::mail::inspection::Edits::NOT_MADE);
    for (recipients, shard) in [("bob", 2_u32), ("cid bob", 4), ("bob ann", 1)] {
        let mut site = Site::new();
        site.store.add_restricted_shards(&["europe", "europe", "asia"]);
        site.accounts[1].group = GroupId::new(3);
        site.accounts[2].group = GroupId::new(4);
        assert_eq!(site.receive(&mail(Service::Exchange, recipients, &[held])).await, "250");
        assert_eq!(site.store.written_shards(), [shard], "{recipients}");
    }
}
