//! Stored format of sources, links and synchronised entries.

use securanet_model::{
    AccountId, Command, DomainName, TenantId,
    directory::{DirectoryCommand, Forwarding, Quota, Verifiers},
    level::Level,
    outbound::{Origin, WorkerId},
    record,
    sending::CertificateDigest,
    source::*,
};

use super::{address, check, domain};
use crate::harness::START;

const GATEWAY: WorkerId = WorkerId([9; 16]);

pub(crate) fn source(name: &str, kind: SourceKind, exchange: Exchange) -> SourceCommand {
    SourceCommand::Put(Box::new(Source {
        name: name.parse().unwrap(),
        kind,
        servers: vec![Server { host: "dc1".to_owned(), port: 389, start_tls: true, site: "north".parse().ok() }],
        authority: "PEM".to_owned(),
        reader: "svc".to_owned(),
        reader_password: ReaderPassword::new("secret".to_owned()),
        mapping: Mapping {
            base: "dc=a".to_owned(),
            filter: Some("(a=b)".to_owned()),
            member_of: Some("cn=g".to_owned()),
            attributes: [("login".to_owned(), "cn".to_owned())].into(),
            netbios: Some("A".to_owned()),
        },
        exchange,
    }))
}

fn id(number: u8) -> EntryId {
    EntryId::new(&[number]).unwrap()
}

fn changes() -> Vec<SyncChange> {
    let put = |number, local: &str, kind| {
        let addresses = vec![address(&format!("{local}@a.example")), address(&format!("{local}.2@a.example"))];
        let (former_addresses, legacy_names) =
            (vec![address(&format!("{local}.0@a.example"))], vec![format!("/cn={local}")]);
        SyncChange::PutValues(id(number), EntryValues { addresses, former_addresses, legacy_names, kind })
    };
    let user = |state, is_on_exchange| {
        let login_names = vec!["a\\u".to_owned()];
        EntryKind::User(User { display_name: "U".to_owned(), login_names, state, is_on_exchange, password_set: START })
    };
    let (ann, eve, lines) = (address("ann@a.example"), address("eve@a.example"), vec!["line".to_owned()]);
    let forwarding = Some(Forwarding { to: vec![eve.clone()], keep: true });
    let restrictions = vec![Restriction { senders: Some(vec![ann.clone()]) }];
    let (failure, summary) = (Some("failure".to_owned()), "summary".to_owned());
    vec![
        put(1, "ann", user(UserState::Enabled, false)),
        put(2, "bob", user(UserState::Disabled, true)),
        put(3, "cid", user(UserState::Shared, false)),
        put(4, "dan", user(UserState::Missing, false)),
        put(5, "eve", EntryKind::Elsewhere),
        put(6, "fay", EntryKind::Moving),
        put(7, "all", EntryKind::List),
        put(8, "gus", EntryKind::Contact(address("gus@b.example"))),
        put(9, "hal", EntryKind::Elsewhere),
        SyncChange::Remove(id(9)),
        SyncChange::PutRelations(
            id(1),
            Relations::User { quota_bytes: Some(5), forwarding, delegates: vec![address("cid@a.example")] },
        ),
        SyncChange::PutRelations(
            id(7),
            Relations::List { owner: Some(ann.clone()), members: vec![ann, eve], restrictions },
        ),
        SyncChange::Finish(
            1,
            SyncReport { failure, summary, changed: 2, changes: lines.clone(), conflicts: lines.clone(), notes: lines },
        ),
    ]
}

#[test]
fn source_format_is_unchanged() {
    use SourceCommand as C;
    let (corp, ann): (SourceName, _) = ("corp".parse().unwrap(), AccountId::new(1));
    let exchange = Exchange {
        route: Some("exchange".to_owned()),
        networks: vec!["192.0.2.0/24".parse().unwrap()],
        certificates: vec![CertificateDigest([4; 32])],
        second_names: [(DomainName::parse("here.a.example").unwrap(), domain())].into(),
    };
    let report = |subject| C::Report { source: corp.clone(), subject, problem: Some(("text".to_owned(), 60)) };
    let verifiers = Verifiers { argon2id: "$argon2id$x".to_owned(), scram: None };
    let cached = Some(CachedVerifier { verifiers, stored: START, password_set: START });
    let first = [
        source("corp", SourceKind::ActiveDirectory, exchange),
        source("lib", SourceKind::Ldap, Exchange::default()),
        C::StopSync("lib".parse().unwrap()),
        C::Delete("lib".parse().unwrap()),
        C::Link { account: ann, source: corp.clone(), entry: id(0), login_names: Vec::new() },
        C::Release(corp.clone(), id(0)),
        C::Link { account: ann, source: corp.clone(), entry: id(1), login_names: vec!["ann".to_owned()] },
        C::RequestSync { source: corp.clone(), allow_removals: true },
        C::TakeLease(corp.clone(), GATEWAY),
    ];
    let last = [
        C::CacheVerifier { account: ann, credential_version: 4, cached },
        C::ClaimBind(ann, GATEWAY),
        C::ReleaseBind(ann, GATEWAY),
        C::ClaimBind(ann, GATEWAY),
        report(ProblemSubject::Outage("a".to_owned())),
        report(ProblemSubject::Loop("eve@a.example".to_owned())),
    ];
    let run = changes().into_iter().map(|change| C::Sync(corp.clone(), GATEWAY, Box::new(change)));
    let directory = [
        DirectoryCommand::Initialise { cluster: [1; 16], content_key: [2; 32], login_key: [3; 32], shards: 2 },
        DirectoryCommand::CreateDomain { tenant: TenantId::new(7), name: domain() },
        DirectoryCommand::CreateAccount {
            address: address("ann@a.example"),
            display_name: String::new(),
            password: None,
            quota: Quota::default(),
        },
    ];
    let commands =
        directory.into_iter().chain(first.into_iter().chain(run).chain(last).map(Into::into)).map(Command::Directory);
    check(0, [Command::RaiseLevel(Level::FIFTH)].into_iter().chain(commands).collect(), include_str!("source.txt"));
}

#[test]
fn rules_for_senders_and_trusted_routes_keep_their_format_and_need_their_level() {
    let corp: SourceName = "corp".parse().unwrap();
    let (permitted, refused) = (Some(vec![address("a@b.example")]), vec![address("c@b.example")]);
    let rules = Some(SenderRules { needs_authentication: true, permitted, refused });
    let change = SyncChange::PutSenderRules(id(1), rules);
    let trust = SourceCommand::TrustRoute(corp.clone(), Some("x".to_owned()));
    assert_eq!(record::encode(&change), b"\x01\x04\x01\x01\x01\x01\x01\x01\x0ba@b.example\x01\x0bc@b.example");
    assert_eq!(record::encode(&trust), b"\x01\x0d\x04corp\x01\x01x");
    for command in [trust, SourceCommand::Sync(corp, GATEWAY, Box::new(change))] {
        assert_eq!(Command::Directory(command.into()).level(), Level::SEVENTH);
    }
}

#[test]
fn origin_of_relayed_mail_keeps_its_number() {
    assert_eq!(record::encode(&Origin::Elsewhere).last(), Some(&6));
}
