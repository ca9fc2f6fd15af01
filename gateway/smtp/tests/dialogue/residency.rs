//! Mail of restricted placements: the shards for which its content is written, and those that get its commands.

use securanet_gateway::{
    clock,
    mail::srs::Srs,
    model::{
        Address, GroupId,
        account::QuotaUsage,
        directory::{Destinations, ForwardingTarget, Quota, Resolution},
        sending::{RelayGrant, RelayRecipients},
    },
};

use crate::{
    auth::EHLO,
    server::Server,
    store::{account, onward},
};

const HELO: &str = "S: 220 *\nC: HELO a.example\nS: 250 *\n";

/// Shards 3 and 4 are of `europe`, shard 5 is of `asia`. The domain belongs in `europe`.
fn restricted(server: Server) -> Server {
    server.store.add_restricted_shards(&["europe", "europe", "asia"]);
    let far = |group| ForwardingTarget { group: GroupId::new(group), ..onward("away@example.org", "x@remote.example") };
    let cases = [
        ("eva", vec![account(11, 3)], vec![]),
        ("eli", vec![account(12, 4)], vec![]),
        ("aya", vec![account(13, 5)], vec![]),
        ("away", vec![], vec![far(4)]),
        ("early", vec![], vec![far(0)]),
    ];
    for (local, accounts, onward) in cases {
        let found = Resolution::Local(Destinations { accounts, onward });
        server.store.script().addresses.insert(format!("{local}@example.org"), found);
    }
    server.store.script().policies.insert("account.placement", "europe");
    server
}

fn mail(from: &str, to: &[&str], reply: &str) -> String {
    let recipients: Vec<_> = to.iter().map(|to| format!("C: RCPT TO:<{to}>\nS: 250 *\n")).collect();
    let recipients = recipients.concat();
    format!(
        "C: MAIL FROM:<{from}>\nS: 250 *\n{recipients}C: DATA\nS: 354 *\nC: Subject: a\nC:\nC: text\nC: .\nS: {reply}"
    )
}

#[tokio::test(start_paused = true)]
async fn received_mail_is_written_for_a_shard_of_its_recipients() {
    let cases: [(&[&str], u32); 4] = [
        (&["eva@example.org"], 3),
        (&["eli@example.org", "eva@example.org"], 4),
        (&["aya@example.org", "eva@example.org"], 5),
        (&["eva@example.org", "away@example.org"], 4),
    ];
    for (to, shard) in cases {
        let mut server = restricted(Server::smtp());
        server.check(&format!("{HELO}{}", mail("joe@a.example", to, "250 *"))).await;
        assert_eq!(server.store.written_shards(), [shard], "{to:?}");
        assert_eq!(server.store.records().put_groups, [GroupId::new(shard)], "{to:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn mail_for_a_lost_shard_is_queued_only_in_its_placement() {
    let cases: [(&str, u32, &str, &[u32]); 2] =
        [("eva@example.org", 3, "250 *", &[3, 4]), ("aya@example.org", 5, "451 4.3.0 *", &[5])];
    for (to, lost, reply, shards) in cases {
        let mut server = restricted(Server::smtp());
        server.store.script().lost = vec![GroupId::new(lost)];
        server.check(&format!("{HELO}{}", mail("joe@a.example", &[to], reply))).await;
        assert_eq!(server.store.written_shards(), shards, "{to}");
    }
}

#[tokio::test(start_paused = true)]
async fn bounce_of_forwarded_mail_is_queued_in_the_placement_of_the_domain() {
    let mut server = restricted(Server::smtp());
    let [sender, by] = ["joe@a.example", "away@example.org"].map(|text| Address::parse(text).unwrap());
    let back = Srs::new(&[3; 32]).address(&sender, by.domain(), clock::now()).unwrap().to_string();
    server.check(&format!("{HELO}{}", mail("", &[&back], "250 *"))).await;
    let shards = server.store.written_shards();
    assert!(matches!(shards[..], [3 | 4]), "{shards:?}");
}

#[tokio::test(start_paused = true)]
async fn mail_of_a_device_is_queued_in_the_placement_of_its_sender() {
    let mut server = restricted(Server::submission());
    server.store.script().relays = vec![RelayGrant {
        name: "printers".to_owned(),
        networks: vec!["192.0.2.0/24".parse().unwrap()],
        certificates: Vec::new(),
        senders: vec![Address::parse("scan@example.org").unwrap()],
        recipients: RelayRecipients::Domains(vec![Address::parse("x@remote.example").unwrap().domain().clone()]),
        recipients_per_hour: 2,
    }];
    server.check(&format!("{EHLO}{}", mail("scan@example.org", &["x@remote.example"], "250 *"))).await;
    let shards = server.store.written_shards();
    assert!(matches!(shards[..], [3 | 4]), "{shards:?}");
}

#[tokio::test(start_paused = true)]
async fn alias_of_a_placement_without_a_shard_is_deferred() {
    let mut server = restricted(Server::smtp());
    let rest = "C: MAIL FROM:<>\nS: 250 *\nC: RCPT TO:<early@example.org>\n\
                S: 451 4.3.0 Temporary server error: message store unavailable";
    server.check(&format!("{HELO}{rest}")).await;
}

#[tokio::test(start_paused = true)]
async fn quota_of_a_recipient_that_has_just_moved_is_read_in_its_new_shard() {
    for (messages, reply) in [(0, "250 *"), (1, "452 4.2.2 *")] {
        let mut server = Server::smtp();
        // The directory has this account in shard 1.
        let outdated = Resolution::Local(vec![account(1, 2)].into());
        server.store.script().addresses.insert("ann@example.org".to_owned(), outdated);
        server.store.script().left = Some(GroupId::new(2));
        let quota = Quota { bytes_max: None, messages_max: Some(1) };
        server.store.script().usage.insert(1, QuotaUsage { quota, messages, ..QuotaUsage::default() });
        server.check(&format!("{HELO}C: MAIL FROM:<>\nS: 250 *\nC: RCPT TO:<ann@example.org>\nS: {reply}")).await;
    }
}
