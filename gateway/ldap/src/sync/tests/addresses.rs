//! Which entry gets an address or a login name that several have.

use securanet_gateway::model::directory::Alias;

use super::*;

#[tokio::test]
async fn proxy_address_outranks_mail_and_target() {
    let mut company = Company::new(0).await;
    company.put("adm", "objectClass: user|sAMAccountName: adm|mail: ann@");
    company.sync().await;
    company.user("ann", "proxyAddresses: SMTP:ann@");
    company.user("bob", "targetAddress: SMTP:ann@here.c.example");
    company.put("eve", &format!("objectClass: user|proxyAddresses: SMTP:eve@|{ON_EXCHANGE}"));
    company.put("adm2", "objectClass: user|mail: eve@");
    assert_eq!(company.sync().await.conflicts, [""; 0]);
    assert_eq!(account(&company, "ann@c.example").await.id, account(&company, "corp\\ann").await.id);
    assert!(account(&company, "corp\\adm").await.address.local().starts_with("former-"));
    assert_eq!([company.resolve("bob").await, company.resolve("eve").await], ["bob", "eve>eve via ex"]);
    company.source.exchange.route = None;
    company.sync().await;
    assert_eq!(company.resolve("eve").await, "Unknown", "the address of a skipped user is not given away");
}

#[tokio::test]
async fn new_user_outranks_a_retained_one_with_the_same_names() {
    let mut company = Company::new(0).await;
    company.user("ann", "proxyAddresses: SMTP:ann@|proxyAddresses: smtp:old@");
    company.user("bob", "userPrincipalName: bob@");
    company.sync().await;
    let retained = [account(&company, "ann").await.id, account(&company, "bob").await.id];
    ["ann", "bob"].into_iter().for_each(|name| company.delete(name));
    company.put("new ann", "objectClass: user|sAMAccountName: ann|mail: ann@");
    company.put("new bob", "objectClass: user|sAMAccountName: bob|userPrincipalName: bob@|mail: robert@");
    assert_eq!(company.sync().await.conflicts, [""; 0]);
    for name in ["ann", "corp\\ann", "ann@c.example", "bob", "corp\\bob", "bob@c.example"] {
        assert!(!retained.contains(&account(&company, name).await.id), "{name}");
    }
    assert_eq!(account(&company, "old@c.example").await.id, retained[0]);
}

#[tokio::test]
async fn address_in_conflict_stays_with_its_owner_or_is_deferred() {
    let mut company = Company::new(0).await;
    company.user("ann", "proxyAddresses: smtp:desk@");
    company.sync().await;
    company.user("ann", "proxyAddresses: smtp:desk@|proxyAddresses: smtp:both@|userAccountControl: 514");
    company.user("bob", "proxyAddresses: smtp:desk@|proxyAddresses: smtp:both@|proxyAddresses: smtp:b@");
    company.group("team", "member: bob");
    let conflicts = company.sync().await.conflicts.join("\n");
    for expected in
        ["desk@c.example belongs to several entries and stays", "both@c.example belongs to several entries, so"]
    {
        assert!(conflicts.contains(expected), "{conflicts}");
    }
    for (recipient, expected) in [("desk", "ann"), ("both", "Moving"), ("b", "bob"), ("team", "bob")] {
        assert_eq!(company.send(recipient, "boss", true).await, expected);
    }
    assert_eq!(company.state("ann").await, UserState::Disabled);
    company.user("ann", "");
    assert_eq!(company.sync().await.conflicts, [""; 0]);
    assert_eq!([company.resolve("desk").await, company.resolve("both").await], ["bob", "bob"]);
}

#[tokio::test]
async fn user_with_the_address_of_an_unlinked_account_waits_for_the_link() {
    let mut company = Company::new(0).await;
    let own = add_account(&company, "own").await;
    company.user("own", "proxyAddresses: smtp:o@");
    assert!(company.sync().await.conflicts.concat().contains("own@c.example belongs to an account that is not linked"));
    assert_eq!((company.rule("o", None).await, company.login("own").await.link), (RecipientRule::Moving, None));
    let (source, entry) = (company.source.name.clone(), EntryId::new(b"own").unwrap());
    let link = SourceCommand::Link { account: own.id, source, entry, login_names: Vec::new() };
    company.change(link.into()).await.unwrap();
    let alias = Alias { address: address("o"), target: address("own") };
    company.change(DirectoryCommand::CreateAlias(alias)).await.unwrap();
    assert_eq!(company.sync().await.conflicts, [""; 0]);
    let refusal = company.change(DirectoryCommand::DeleteAlias { address: address("o") }).await.unwrap_err();
    assert_eq!(refusal, "o@c.example comes from source corp: change it there");
}
