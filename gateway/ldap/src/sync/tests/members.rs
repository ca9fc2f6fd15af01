//! Groups, forwardings and delegates lose no member, and restrictions apply to their own entry.

use securanet_gateway::model::level::Level;

use super::*;

const OUTSIDER: &str = "s@x.example";
const REFUSED: &str = "SenderRefused";
const DEFERRED: &str = "Moving";

fn assert_says(lines: &[String], text: &str) {
    assert!(lines.iter().any(|line| line.contains(text)), "{text:?} is not in {lines:?}");
}

#[tokio::test]
async fn members_without_an_account_get_the_mail() {
    let mut company = Company::new(0).await;
    add_account(&company, "own").await;
    company.put("olga", &format!("objectClass: user|proxyAddresses: SMTP:olga@brand.example|{ON_EXCHANGE}"));
    company.put("carl", "objectClass: user|mail: c@x.example|targetAddress: SMTP:carl@x.example");
    company.put("svc", "objectClass: user");
    company.put("plain", "objectClass: group|member: bert|member: svc");
    ["bert", "eve"].into_iter().for_each(|name| company.user(name, ON_EXCHANGE));
    ["bert", "plain"].into_iter().for_each(|name| company.move_out(name));
    company.user("own", "");
    company.group("team", "member: olga|member: carl|member: plain|member: own|member: eve");
    company.sync().await;
    let all = "own, team>bert via ex, team>carl via mx, team>eve via ex, team>olga via mx";
    assert_eq!(company.send("team", OUTSIDER, false).await, all);
    company.put("eve", "objectClass: user");
    company.sync().await;
    assert_eq!(
        [company.send("eve", OUTSIDER, false).await, company.send("team", OUTSIDER, false).await],
        [DEFERRED, all]
    );
}

#[tokio::test]
async fn service_account_among_the_members_defers_nothing() {
    let mut company = Company::new(0).await;
    company.put("manager", "objectClass: organizationalRole|objectClass: simpleSecurityObject");
    company.move_out("manager");
    company.group("team", "member: manager|member: boss");
    company.sync().await;
    assert_eq!(company.send("team", OUTSIDER, false).await, "boss");
}

#[tokio::test]
async fn group_that_cannot_be_expanded_goes_to_exchange_or_is_deferred() {
    for (lines, reason) in [
        ("member: cn=far,dc=child", "cn=far,dc=child is in another domain"),
        ("member: foreign", "foreign has no valid address"),
        ("member: branch", "branch@c.example of branch is in conflict or has no mailbox here"),
        ("member: guarded", "the restrictions of guarded cannot be applied"),
        ("member: boss|msExchEnableModeration: TRUE", "it is moderated"),
        ("member: boss|delivContLength: 100", "it limits the size"),
        ("member: boss|authOrig: cn=far,dc=child", "sender is unresolved"),
        ("hideDLMembership: TRUE", "its members are hidden"),
    ] {
        let mut company = Company::new(0).await;
        company.put("foreign", "objectClass: foreignSecurityPrincipal");
        company.put("guarded", "objectClass: group|member: boss|authOrig: boss");
        company.user("branch", "");
        ["foreign", "guarded", "branch"].into_iter().for_each(|name| company.move_out(name));
        company.group("team", &format!("proxyAddresses: SMTP:team@|{lines}"));
        company.group("all", "proxyAddresses: SMTP:all@|member: team|member: boss");
        let notes = company.sync().await.notes;
        [reason, "list all@c.example is expanded by Exchange"].into_iter().for_each(|text| assert_says(&notes, text));
        assert_eq!(
            [company.resolve("team").await, company.resolve("all").await],
            ["team>team via ex", "all>all via ex"]
        );

        company.source.exchange.route = None;
        company.change(SourceCommand::Put(Box::new(company.source.clone())).into()).await.unwrap();
        assert_says(&company.sync().await.conflicts, "list team@c.example: its mail is deferred");
        let list = List { address: address("own"), owner: None, members: vec![address("boss"), address("team")] };
        company.change(DirectoryCommand::PutListAnywhere(list)).await.unwrap();
        for list in ["team", "all", "own"] {
            assert_eq!(company.send(list, "boss", true).await, DEFERRED, "{list} with {lines}");
        }
        company.group("team", "member: boss");
        assert_eq!(company.sync().await.conflicts, [""; 0]);
        assert_eq!(company.send("own", OUTSIDER, false).await, "boss");
    }
}

#[tokio::test]
async fn groups_that_contain_each_other_reach_all_members() {
    let mut company = Company::new(0).await;
    ["ann", "bob"].into_iter().for_each(|name| company.user(name, ""));
    company.group("one", "member: ann");
    company.group("two", "member: one|member: bob");
    company.group("top", "member: two");
    company.sync().await;
    company.group("one", "member: ann|member: two|member: one");
    assert_eq!(company.sync().await.conflicts, [""; 0]);
    for list in ["one", "two", "top"] {
        assert_eq!(company.resolve(list).await, "ann, bob");
    }
}

#[tokio::test]
async fn restriction_applies_to_its_own_entry_and_not_to_the_parent() {
    let mut company = Company::new(0).await;
    company.user("ann", "altRecipient: boss");
    company.user("bob", "");
    company.user("ceo", "msExchRequireAuthToSendTo: TRUE|unauthOrig: bob|proxyAddresses: smtp:chief@");
    company.user("eve", &format!("{ON_EXCHANGE}|proxyAddresses: smtp:e@"));
    company.put("pat", "objectClass: contact|mail: pat@x.example");
    company.group("team", "member: ann|member: eve");
    company.group("board", "member: bob|authOrig: pat|dLMemSubmitPerms: team|proxyAddresses: smtp:b@");
    company.group("only", "member: board");
    company.group("outer", "member: board|member: boss|member: ceo");
    assert_eq!(company.sync().await.conflicts, [""; 0]);
    for (to, sender, is_authenticated, expected) in [
        ("board", "ann", true, "bob"),
        ("board", "e", true, "bob"),
        ("board", "pat@x.example", false, "bob"),
        ("board", "ann", false, REFUSED),
        ("b+x@here.c.example", "boss", true, REFUSED),
        ("only", OUTSIDER, false, REFUSED),
        ("outer", OUTSIDER, false, "boss"),
        ("outer", "boss", true, "boss, ceo"),
        ("outer", "ann", true, "bob, boss, ceo"),
        ("chief", OUTSIDER, false, REFUSED),
        ("ceo", "bob", true, REFUSED),
        ("ceo", "ann", true, "ceo"),
    ] {
        assert_eq!(company.send(to, sender, is_authenticated).await, expected, "{sender} to {to}");
    }
    company.user("ceo", "");
    company.sync().await;
    assert_eq!(company.send("ceo", OUTSIDER, false).await, "ceo");
}

#[tokio::test]
async fn restrictions_hold_during_an_upgrade() {
    let mut company = Company::of_level(Level::PROTECTION, 0).await;
    company.user("ceo", "msExchRequireAuthToSendTo: TRUE");
    company.group("board", "member: ceo|authOrig: boss");
    company.group("outer", "member: board|member: boss");
    company.group("picky", "member: boss|unauthOrig: ceo");
    assert_says(
        &company.sync().await.conflicts,
        "account ceo@c.example: its restrictions apply only after the upgrade",
    );
    assert_eq!(company.send("outer", OUTSIDER, false).await, REFUSED);
    assert_eq!(company.send("outer", "boss", true).await, "ceo, boss");
    assert_eq!(company.send("picky", "boss", true).await, DEFERRED);
    company.groups.raise_level(Level::NEWEST);
    assert_eq!(company.sync().await.conflicts, [""; 0]);
    assert_eq!(company.send("outer", OUTSIDER, false).await, "boss");
}

#[tokio::test]
async fn forwarding_reaches_its_target_or_is_reported() {
    let mut company = Company::new(0).await;
    company.user("bert", ON_EXCHANGE);
    company.move_out("bert");
    company.group("team", "member: ann|member: boss");
    for (lines, recipients, conflict) in [
        ("altRecipient: bert", "ann>bert via ex", ""),
        ("msExchGenericForwardingAddress: smtp:a@x.example|deliverAndRedirect: TRUE", "ann, ann>a via mx", ""),
        ("msExchGenericForwardingAddress: smtp:a@x.example|altRecipient: boss", "boss", ""),
        ("altRecipient: team", "ann, boss", ""),
        ("altRecipient: cn=far", "ann", "not forwarded and stays in the mailbox: cn=far"),
        ("msExchGenericForwardingAddress: smtp:typo@", "ann", "typo@c.example does not exist"),
    ] {
        company.user("ann", lines);
        let conflicts = company.sync().await.conflicts.concat();
        assert!(conflicts.contains(conflict) && conflicts.is_empty() == conflict.is_empty(), "{lines}: {conflicts}");
        assert_eq!(company.resolve("ann").await, recipients, "{lines}");
    }
}

#[tokio::test]
async fn delegates_and_owners_are_resolved_or_reported() {
    let mut company = Company::new(0).await;
    company.put("office", "objectClass: group|member: boss");
    company.user("bert", ON_EXCHANGE);
    ["office", "bert"].into_iter().for_each(|name| company.move_out(name));
    company.user("ann", "publicDelegates: office|publicDelegates: cn=far");
    company.group("team", "member: ann|managedBy: bert");
    company.group("other", "member: ann|managedBy: cn=far");
    let notes = company.sync().await.notes;
    ["a delegate is unresolved: cn=far", "its owner cn=far"].into_iter().for_each(|text| assert_says(&notes, text));
    let delegate = company.store.sender_right(account(&company, "boss").await.id, &address("ann")).await;
    assert_eq!(delegate, Ok(SenderPermission::OnBehalf));
    let entries = company.store.source_entries(&company.source.name).await.unwrap();
    let is_berts = |entry: &StoredEntry| matches!(&entry.relations, Some(Relations::List { owner, .. }) if *owner == Some(address("bert")));
    assert!(entries.iter().any(is_berts));
}

#[tokio::test]
async fn delegate_group_with_hidden_members_is_reported() {
    let mut company = Company::new(0).await;
    company.put("board", "objectClass: group|hideDLMembership: TRUE");
    company.move_out("board");
    company.user("ann", "publicDelegates: board");
    assert_says(&company.sync().await.notes, "a delegate is unresolved: the members of board are hidden");
}
