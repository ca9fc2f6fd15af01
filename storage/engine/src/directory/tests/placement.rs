//! Placements: what is refused, how homes and replicas follow the stores, and where new accounts are created.

use securanet_model::{
    GroupId, ReplicaId,
    level::Level,
    nodes::{NodeState, home_site},
    outbound::WorkerId,
    placement::{Layout, Placement, PlacementAnswer, PlacementCommand as P, PlacementQuery, ReplicaState, ShardState},
    policy::{ACCOUNT_PLACEMENT, Scope},
    request::Recover,
    source::{EntryId, EntryKind, EntryValues, Exchange, SourceCommand, SourceKind, SyncChange, User, UserState},
};

use super::{
    nodes::{join, set, store, token},
    *,
};
use crate::harness::START;

const SITES: [&str; 3] = ["a", "b", "c"];

fn label<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

fn placement(name: &str, sites: &[&str], voters: u8, copies: &[&str]) -> Placement {
    let sites = sites.iter().map(|site| label(site)).collect();
    let copies = copies.iter().map(|site| label(site)).collect();
    Placement { name: label(name), sites, voters, copies, is_restricted: name == "europe" }
}

/// A started cluster. The site of a store is the first character of its name.
fn cluster(stores: &[&str]) -> TestDirectory {
    let mut directory = TestDirectory::new();
    assert!(!directory.group.run(Command::RaiseLevel(Level::NEWEST)).is_refusal());
    directory.done(DirectoryCommand::FoundCluster(store(stores[0], &stores[0][..1])));
    stores[1..].iter().for_each(|name| directory.add_store(name));
    directory.place(P::Start);
    directory
}

impl TestDirectory {
    fn add_store(&mut self, name: &str) {
        let secret = u8::try_from(self.group.log.len()).unwrap();
        self.done(token(secret, 60, None));
        self.done(join(secret, store(name, &name[..1])));
    }

    fn place(&mut self, command: P) {
        self.done(DirectoryCommand::Placement(command));
    }

    fn refuses(&mut self, command: P, reason: &str) {
        let refusal = self.refused(DirectoryCommand::Placement(command)).to_string();
        assert!(refusal.contains(reason), "{refusal}");
    }

    fn about_layout(&self, query: PlacementQuery) -> PlacementAnswer {
        let DirectoryAnswer::Placement(answer) = self.query(DirectoryQuery::Placement(query)) else { panic!() };
        answer
    }

    fn layout(&self) -> Layout {
        let PlacementAnswer::Layout(Some(layout)) = self.about_layout(PlacementQuery::Layout(None)) else { panic!() };
        layout
    }

    fn homes(&self) -> String {
        let layout = self.layout();
        (0..5).map(|group| layout.home_of(GroupId::new(group)).map_or("-", |site| site.as_str())).collect()
    }

    /// Opens shard 5 in the placement `europe`; returns the id of its founder.
    fn open_shard(&mut self) -> ReplicaId {
        let group = GroupId::new(5);
        self.place(P::AddShard { version: self.layout().version, placement: label("europe"), node: label("a1") });
        let replica = self.layout().shards[4].listed()[0].id;
        self.refuses(P::SetShardState { group, state: ShardState::Open }, "no member");
        self.place(P::Advance { group, replica, state: ReplicaState::Member });
        self.place(P::SetShardState { group, state: ShardState::Open });
        replica
    }
}

fn with_europe() -> TestDirectory {
    let mut directory = cluster(&["a1", "b1", "c1"]);
    directory.place(P::Add(placement("europe", &SITES, 3, &[])));
    directory
}

fn policy(scope: Scope, name: &str) -> DirectoryCommand {
    DirectoryCommand::SetPolicy { key: ACCOUNT_PLACEMENT.to_owned(), scope, value: Some(name.to_owned()) }
}

#[test]
fn start_changes_neither_shards_nor_the_shard_of_an_account() {
    let (mut before, mut after) = (TestDirectory::new(), cluster(&["a1"]));
    assert_eq!(before.layout(), Layout::initial(4));
    after.place(P::Start);
    assert_eq!(after.layout(), Layout { version: 1, ..Layout::initial(4) });
    assert_eq!(after.about_layout(PlacementQuery::Layout(Some(1))), PlacementAnswer::Layout(None));
    for main in (0..20).map(|number| format!("u{number}@example.org")) {
        assert_eq!(before.account(&main).group, after.account(&main).group);
    }
}

#[test]
fn homes_are_stored_with_three_sites_and_change_only_when_a_site_is_lost() {
    let mut directory = cluster(&["a1", "b1"]);
    assert_eq!(directory.homes(), "-----");
    directory.add_store("c1");
    let rotation: String = (0..5).map(|group| home_site(GroupId::new(group), SITES).unwrap()).collect();
    assert_eq!(directory.homes(), rotation);
    directory.add_store("d1");
    assert_eq!(directory.homes(), rotation);
    let (address, quota) = (address("ann@example.org"), Quota::default());
    let create = DirectoryCommand::CreateAccountIn {
        site: label("c"),
        address,
        display_name: String::new(),
        password: None,
        quota,
    };
    assert!(matches!(directory.run(create), DirectoryReply::Account(account) if account.group.get() == 2));
    directory.done(set("c1", NodeState::Removed));
    assert_eq!(directory.homes(), "abdab");
}

#[test]
fn placement_that_the_stores_cannot_satisfy_is_refused() {
    cluster(&["a1"]).refuses(P::Add(placement("x", &SITES, 3, &[])), "single store");
    let mut directory = cluster(&["a1", "a2", "b1", "c1", "c2", "d1"]);
    for (wrong, reason) in [
        (placement("x", &["a", "b"], 3, &[]), "one or two sites"),
        (placement("x", &["a", "b", "a"], 3, &[]), "named twice"),
        (placement("x", &["a", "b", "z"], 3, &[]), "choose among a, b, c, d"),
        (placement("x", &["a", "b", "c", "d"], 3, &[]), "--copies"),
        (placement("x", &SITES, 3, &["b"]), "needs no copy"),
        (placement("x", &SITES, 4, &[]), "3 or 5 voters"),
        (placement("x", &SITES, 5, &[]), "site b has one"),
        (placement("default", &SITES, 3, &[]), "exists already"),
    ] {
        directory.refuses(P::Add(wrong), reason);
    }
    directory.place(P::Add(placement("x", &["a", "c", "b"], 5, &["d"])));
    directory.refuses(P::Set(Placement { is_restricted: true, ..placement("default", &SITES, 3, &[]) }), "restricted");
    directory.place(P::Set(placement("default", &SITES, 3, &[])));
    directory.refuses(P::Set(placement("default", &[], 3, &[])), "cannot be removed");
}

#[test]
fn listed_store_keeps_its_site_and_its_replicas_leave_with_it() {
    let mut directory = cluster(&["a1", "a2", "b1", "c1"]);
    directory.place(P::Set(placement("default", &SITES, 3, &[])));
    assert!(directory.refused(DirectoryCommand::UpdateNode(store("a2", "b"))).to_string().contains("drain it"));
    directory.done(set("a2", NodeState::Removed));
    let states: Vec<_> = directory.layout().shards[0].listed().iter().map(|replica| replica.state).collect();
    assert_eq!(states, [ReplicaState::Member, ReplicaState::Leaving, ReplicaState::Member, ReplicaState::Member]);
    let (group, replica) = (GroupId::new(1), ReplicaId::new(2));
    directory.refuses(P::Advance { group, replica, state: ReplicaState::Member }, "is Leaving");
    directory.refuses(P::Forget { group, replica }, "not removed");
    directory.refuses(P::SetVoter { version: 1, group, replica, is_voter: false }, "version 1");
    directory.place(P::Advance { group, replica, state: ReplicaState::Removed });
    directory.place(P::Forget { group, replica });
    assert_eq!(directory.layout().shards[0].listed().len(), 3);
}

#[test]
fn recovered_directory_reuses_no_replica_id_and_no_registered_shard() {
    let lost = with_europe().open_shard();
    let mut directory = with_europe();
    assert!(!directory.group.run(Command::Recover(Recover::Directory { lost: Vec::new() })).is_refusal());
    directory.place(P::Register {
        group: GroupId::new(6),
        placement: label("europe"),
        node: label("a1"),
        replica: lost,
    });
    directory.place(P::AddShard { version: directory.layout().version, placement: label("europe"), node: label("a1") });
    let layout = directory.layout();
    assert!(layout.shards[4].is_vacant());
    assert_eq!(layout.shards[5].state, ShardState::Full);
    assert!(layout.shards[6].listed()[0].id.get() > lost.get() + 1_000_000);
}

#[test]
fn policy_places_new_accounts_and_forwarded_mail() {
    let mut directory = with_europe();
    let old = directory.account("old@example.org");
    directory.alias("out@example.org", "x@remote.example");
    directory.alias("in@example.org", "old@example.org");
    assert!(directory.refused(policy(Scope::Cluster, "asia")).to_string().contains("no placement asia"));
    directory.done(policy(Scope::Domain(old.domain), "europe"));
    assert!(directory.refused(create_account("ann@example.org")).to_string().contains("no open shard"));
    assert_eq!(directory.resolve("in@example.org"), "old@example.org");
    let answer = directory.query(DirectoryQuery::Resolve(address("out@example.org")));
    let DirectoryAnswer::Resolution(Resolution::Local(early)) = answer else { panic!("{answer:?}") };
    assert_eq!(early.onward[0].group, GroupId::DIRECTORY, "there is no queue yet");
    directory.open_shard();
    let ann = directory.account("ann@example.org");
    assert_eq!(ann.group.get(), 5);
    let answer = directory.query(DirectoryQuery::Resolve(address("out@example.org")));
    assert!(matches!(answer, DirectoryAnswer::Resolution(Resolution::Local(to)) if to.onward[0].group == ann.group));
    directory.done(policy(Scope::Account(ann.id), "default"));
    let wanted = PlacementAnswer::Wanted(vec![Some(label("europe")), Some(label("default"))]);
    assert_eq!(directory.about_layout(PlacementQuery::Wanted(vec![old.id, ann.id])), wanted);
}

#[test]
fn longest_rule_places_a_synchronised_account() {
    let mut directory = with_europe();
    let by = WorkerId([9; 16]);
    let sync = |change| DirectoryCommand::from(SourceCommand::Sync(label("corp"), by, Box::new(change)));
    let id = |local: &str| EntryId::new(local.as_bytes()).unwrap();
    let put = |local: &str| {
        let state = UserState::Enabled;
        let user = User {
            display_name: String::new(),
            login_names: Vec::new(),
            state,
            is_on_exchange: false,
            password_set: START,
        };
        let addresses = vec![address(&format!("{local}@example.org"))];
        let values = EntryValues {
            addresses,
            former_addresses: Vec::new(),
            legacy_names: Vec::new(),
            kind: EntryKind::User(user),
        };
        sync(SyncChange::PutValues(id(local), values))
    };
    directory.done(crate::frozen::source::source("corp", SourceKind::Ldap, Exchange::default()).into());
    directory.done(SourceCommand::RequestSync { source: label("corp"), allow_removals: false }.into());
    directory.done(SourceCommand::TakeLease(label("corp"), by).into());
    for (under, name) in [("OU=Europe, DC=corp", "europe"), ("ou=guests,ou=europe,dc=corp", "default")] {
        directory.place(P::SetSourceRule {
            source: label("corp"),
            under: under.to_owned(),
            placement: Some(label(name)),
        });
    }
    assert!(directory.refused(put("ann")).to_string().contains("distinguished name"));
    directory.done(sync(SyncChange::Locate(id("ann"), Some("cn=Ann,ou=EUROPE,dc=corp".to_owned()))));
    directory.done(sync(SyncChange::Locate(id("bob"), Some("cn=Bob,OU=Guests,ou=europe,dc=corp".to_owned()))));
    assert!(directory.refused(put("ann")).to_string().contains("no open shard"));
    directory.open_shard();
    for (local, is_in_europe) in [("ann", true), ("bob", false)] {
        directory.done(put(local));
        assert_eq!(directory.account_of(&format!("{local}@example.org")).unwrap().group.get() == 5, is_in_europe);
        directory.done(sync(SyncChange::Remove(id(local))));
    }
    directory.done(SourceCommand::Delete(label("corp")).into());
    assert_eq!(directory.about_layout(PlacementQuery::SourceRules), PlacementAnswer::SourceRules(Vec::new()));
}

#[test]
fn late_step_cannot_remove_a_member_of_an_open_shard() {
    let mut directory = with_europe();
    let (group, replica) = (GroupId::new(5), directory.open_shard());
    directory.refuses(P::Advance { group, replica, state: ReplicaState::Removed }, "must leave");
    directory.refuses(P::Advance { group, replica, state: ReplicaState::Leaving }, "last member");
}
