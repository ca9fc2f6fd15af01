//! Who gets an account, and what becomes of it when its user leaves.

use super::{
    super::scope::{Group, Scope as Members},
    *,
};
use crate::{
    entry::{Dn, tests::raw},
    schema::Schema,
};

#[test]
fn each_kind_of_membership_counts() {
    let members = |kind, groups: &[(&str, &str)]| {
        let schema = Schema::new(kind, &Mapping::default()).unwrap();
        Members::of(Dn::new("mail"), groups.iter().map(|(dn, lines)| Group::read(&raw(dn, lines), &schema)).collect())
    };
    let sid = format!("objectSid: {}\u{1}\u{2}\0\0", "x".repeat(24));
    let nested = members(SourceKind::ActiveDirectory, &[("mail", "member: users|member: ann"), ("users", &sid)]);
    assert!(nested.contains(&entry("ann", "")) && nested.contains(&entry("bob", "primaryGroupID: 513")));
    assert!(!nested.contains(&entry("bob", "primaryGroupID: 514")));
    let all = members(SourceKind::ActiveDirectory, &[("mail", "member: CN=S-1-5-11,CN=ForeignSecurityPrincipals")]);
    assert!(all.contains(&entry("bob", "")));
    let posix = members(SourceKind::Ldap, &[("mail", "uniqueMember: ann#'01'B|memberUid: Bob")]);
    assert!(posix.contains(&entry("ann", "")) && posix.contains(&entry("b", "sAMAccountName: bob")));
}

#[tokio::test]
async fn group_that_chooses_no_user_is_a_conflict() {
    let mut company = Company::new(0).await;
    company.mirror.scope = Some(Members::of(Dn::new("ou=people"), Vec::new()));
    assert!(company.sync().await.conflicts.concat().starts_with("--member-of chooses no user"));
}

#[tokio::test]
async fn user_who_only_left_the_base_or_the_group_is_never_removed() {
    let mut company = Company::new(31 * DAY_MILLIS).await;
    ["moved", "ungrouped", "gone"].into_iter().for_each(|name| company.user(name, ""));
    company.sync().await;
    company.move_out("moved");
    company.delete("gone");
    let schema = Schema::new(SourceKind::ActiveDirectory, &Mapping::default()).unwrap();
    company.mirror.scope = Some(Members::of(Dn::new("mail"), vec![Group::read(&raw("mail", "member: boss"), &schema)]));
    let report = company.run(Some(GATEWAY), false).await;
    assert!(report.changes.contains(&"remove account gone@c.example with its mail".to_owned()), "{report:?}");
    company.sync().await;
    assert_eq!([company.state("moved").await, company.state("ungrouped").await], [UserState::Disabled; 2]);

    company.behind_millis.store(0, Ordering::Relaxed);
    company.delete("moved");
    company.sync().await;
    assert_eq!(company.state("moved").await, UserState::Missing, "the retention begins with the deletion");
}

#[tokio::test]
async fn blocked_run_withdraws_access_and_stays_blocked() {
    let mut company = Company::new(31 * DAY_MILLIS).await;
    (0..8).for_each(|number| company.user(&format!("u{number}"), ""));
    company.sync().await;
    let before = account(&company, "u6").await;
    (0..4).for_each(|number| company.delete(&format!("u{number}")));
    company.move_out("u4");
    company.user("u5", "userAccountControl: 514");
    company.user("u6", "pwdLastSet: 130000000000000000");
    for _ in 0..2 {
        assert!(company.sync().await.failure.unwrap().starts_with("the run would deactivate 5 of 9"));
    }
    for (name, state) in [("u0", UserState::Disabled), ("u4", UserState::Enabled), ("u5", UserState::Disabled)] {
        assert_eq!(company.state(name).await, state, "{name}");
    }
    assert!(account(&company, "u6").await.credential_version > before.credential_version);
    (0..4).for_each(|number| company.user(&format!("u{number}"), ""));
    assert_eq!((company.sync().await.failure, company.state("u0").await), (None, UserState::Enabled));
}

#[tokio::test]
async fn run_that_cannot_read_the_state_of_a_user_fails() {
    let mut company = Company::new(0).await;
    company.user("ann", "userAccountControl: 514");
    company.sync().await;
    let hidden = entry("ann", "objectClass: user|mail: ann@c.example");
    company.mirror.entries.insert(hidden.id.clone(), hidden);
    let failure = company.run(Some(GATEWAY), true).await.failure.unwrap();
    assert!(
        failure.starts_with("userAccountControl of 1 users") && failure.contains("Read all properties"),
        "{failure}"
    );
    assert_eq!(company.state("ann").await, UserState::Disabled);
}
