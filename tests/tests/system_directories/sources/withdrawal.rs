//! Users who are disabled or deleted in a source lose their access without a synchronisation.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use securanet_tests::{
    dialogue::Dialogue,
    real_ports::wait,
    server::{Options, Server},
    sources::{Directory, WINDOWS_PASSWORD, user_dn, with_directories},
};

use super::gateway::*;

const MINUTE: Duration = Duration::from_secs(60);

/// An account with an app password.
struct Phone {
    name: String,
    password: String,
}

impl Phone {
    fn new(server: &Server, name: String) -> anyhow::Result<Self> {
        let printed = server.cli(&["password", "app-add", &name, "phone"], "")?;
        Ok(Self { name, password: printed.split_whitespace().last().context("no password")?.to_owned() })
    }

    fn session(&self, server: &Server) -> anyhow::Result<Dialogue> {
        session(server, &self.name, &self.password)
    }

    fn expect(&self, server: &Server, expected: &str) -> anyhow::Result<()> {
        expect_login(server, &self.name, &self.password, expected)
    }
}

fn reader_dn(number: u32) -> String {
    format!("uid=reader{number},ou=people,dc=lib,dc=example")
}

/// Adds OpenLDAP as the source `lib`, and links these of its users.
fn add_library(server: &Server, ldap: &Directory, numbers: [u32; 2]) -> anyhow::Result<[Phone; 2]> {
    server.cli(&["domain", "add", "lib.example"], "")?;
    let line = format!(
        "source add lib --kind ldap --server {} --reader cn=svc-mail,dc=lib,dc=example --authority {}",
        ldap.address,
        ldap.authority().display()
    );
    server.cli(&line.split(' ').collect::<Vec<_>>(), WINDOWS_PASSWORD)?;
    Ok(numbers.map(|number| {
        let name = format!("reader{number}@lib.example");
        server.cli(&["account", "add", &name, "--source", "lib"], "").unwrap();
        Phone::new(server, name).unwrap()
    }))
}

#[test]
fn leavers_lose_sessions_and_app_passwords_without_a_synchronisation() {
    with_directories(|| {
        let (controller, ldap) = (Directory::controller()?, Directory::openldap(5)?);
        controller.set(DOMAIN_DN, &[("lockoutDuration", "-36000000000")])?;
        let mut server = single(&controller, Options::default(), &[1, 2, 3, 4, 5, 6])?;
        // An ordinary user sees no deleted entries.
        server.cli(&["source", "set", "corp", "--reader", &user(9)], WINDOWS_PASSWORD)?;
        let [disabled, deleted, expired, locked_out, idle, unnoticed] =
            [1, 2, 3, 4, 5, 6].map(|number| Phone::new(&server, user(number)).unwrap());
        let [barred, guessed] = add_library(&server, &ldap, [1, 2])?;
        let leavers = [&disabled, &deleted, &expired, &barred];
        let mut ending = Vec::from(leavers.map(|phone| phone.session(&server).unwrap()));
        ending.push(session(&server, &user(1), WINDOWS_PASSWORD)?);
        let mut staying = [locked_out.session(&server)?, guessed.session(&server)?];
        expect_login(&server, &idle.name, WINDOWS_PASSWORD, "OK")?;

        for number in 0..5 {
            controller.accepts(&user(4), &format!("wrong {number}"))?;
            ldap.accepts(&reader_dn(2), &format!("wrong {number}"))?;
        }
        ensure!(!controller.accepts(&user(4), WINDOWS_PASSWORD)? && !ldap.accepts(&reader_dn(2), WINDOWS_PASSWORD)?);
        let began = Instant::now();
        [5, 1].into_iter().try_for_each(|number| controller.set(&user_dn(number), &[("userAccountControl", "514")]))?;
        controller.modify(&format!("dn: {}\nchangetype: delete\n", user_dn(2)))?;
        controller.set(&user_dn(3), &[("accountExpires", "130000000000000000")])?;
        ldap.set(&reader_dn(1), &[("pwdAccountLockedTime", "000001010000Z")])?;
        let searches = metric(&server, "securanet_source_searches_total")?;
        for imap in &mut ending {
            ensure!(imap.receives_within(MINUTE)? && imap.line()?.starts_with("* BYE"), "{}", server.log());
        }
        ensure!(began.elapsed() < MINUTE, "the sessions ended after {:?}", began.elapsed());
        ensure!(metric(&server, "securanet_source_searches_total")? - searches <= 6.0, "users are searched together");
        leavers.iter().try_for_each(|phone| phone.expect(&server, DISABLED))?;
        expect_login(&server, &user(1), WINDOWS_PASSWORD, DISABLED)?;
        [&locked_out, &guessed].iter().try_for_each(|phone| phone.expect(&server, "OK"))?;
        controller.set(&user_dn(3), &[("accountExpires", "0")])?;
        expired.expect(&server, "OK")?;

        // An outage ends no session and lets no leaver in, also in a process that has not seen the withdrawal.
        controller.signal("STOP")?;
        unnoticed.expect(&server, "OK")?;
        staying.iter_mut().try_for_each(|imap| imap.imap_ok("NOOP").map(drop))?;
        server.restart()?;
        [&disabled, &deleted, &idle].iter().try_for_each(|phone| phone.expect(&server, DISABLED))?;
        expect_login(&server, &idle.name, WINDOWS_PASSWORD, LATER)?;
        expired.expect(&server, "OK")?;
        controller.signal("CONT")?;

        controller.set(&user_dn(6), &[("userAccountControl", "514")])?;
        server.restart()?;
        server.cli(&["source", "unlink", &barred.name], "")?;
        server.cli(&["source", "remove", "corp", "--yes"], "")?;
        [&disabled, &deleted, &unnoticed, &barred].iter().try_for_each(|phone| phone.expect(&server, REFUSED))?;
        expired.expect(&server, "OK")
    });
}

#[test]
fn app_passwords_are_refused_while_the_limit_on_removals_blocks_runs() {
    with_directories(|| {
        let ldap = Directory::openldap(12)?;
        let server = Server::start(&[])?;
        wait("the level is raised", || Ok(server.log().contains("all groups have the newest level")))?;
        let [deleted, barred] = add_library(&server, &ldap, [6, 12])?;
        server.cli(&["source", "sync", "lib"], "")?;
        (6..=11).try_for_each(|number| ldap.modify(&format!("dn: {}\nchangetype: delete\n", reader_dn(number))))?;
        ldap.set(&reader_dn(12), &[("pwdAccountLockedTime", "000001010000Z")])?;
        ensure!(failure(&server, &["source", "sync", "lib"], "")?.contains("--allow-removals"));
        [deleted, barred].iter().try_for_each(|phone| phone.expect(&server, DISABLED))?;
        ensure!(server.cli(&["source", "sync", "lib", "--allow-removals"], "").is_ok());
        ensure!(server.cli(&["account", "show", "reader12@lib.example"], "")?.contains("disabled"));
        Ok(())
    });
}

#[test]
fn expired_user_is_refused_although_the_server_accepts_the_password() {
    with_directories(|| {
        let ldap = Directory::openldap(2)?;
        let mut server = Server::start(&[])?;
        wait("the level is raised", || Ok(server.log().contains("all groups have the newest level")))?;
        let [staying, leaver] = add_library(&server, &ldap, [1, 2])?;
        server.cli(&["source", "set", "lib", "--attribute", "expires=shadowExpire"], "")?;
        ldap.set(&reader_dn(2), &[("objectClass", "inetOrgPerson|shadowAccount"), ("shadowExpire", "1")])?;
        ensure!(ldap.accepts(&reader_dn(2), WINDOWS_PASSWORD)?);
        // A new process has no recent response of the source.
        server.restart()?;
        expect_login(&server, &leaver.name, WINDOWS_PASSWORD, DISABLED)?;
        leaver.expect(&server, DISABLED)?;
        expect_login(&server, &staying.name, WINDOWS_PASSWORD, "OK")
    });
}

#[test]
fn hidden_attributes_are_a_fault_and_lock_no_account() {
    with_directories(|| {
        let controller = Directory::controller()?;
        let server = single(&controller, Options::default(), &[1, 2, 3])?;
        let phone = Phone::new(&server, user(2))?;
        let catalog = failure(&server, &["source", "set", "corp", "--server", "127.0.0.1:3269"], "")?;
        ensure!(catalog.contains("global catalog") && catalog.contains("port 636"), "{catalog}");
        let mut imap = session(&server, &user(1), WINDOWS_PASSWORD)?;

        let group = format!("CN=Pre-Windows 2000 Compatible Access,CN=Builtin,{DOMAIN_DN}");
        controller.set(&group, &[("member", "")])?;
        controller.set(&user_dn(2), &[("userAccountControl", "514")])?;
        // New settings replace the connections, whose permissions date from their bind.
        server.cli(&["source", "set", "corp", "--second-name", "here.corp.example"], "")?;
        let is_named = |text: &str| text.contains("userAccountControl") && text.contains("Read all properties");
        let authority = controller.authority().display().to_string();
        let add =
            format!("source add b --kind ad --server 127.0.0.1 --reader svc-mail@corp.example --authority {authority}");
        for line in [&add, "source test corp", "source test corp user3@corp.example"] {
            let error = failure(&server, &line.split(' ').collect::<Vec<_>>(), WINDOWS_PASSWORD)?;
            ensure!(is_named(&error), "{line}: {error}");
        }
        phone.expect(&server, LATER)?;
        (0..2).try_for_each(|number| expect_login(&server, &user(3), &format!("wrong {number}"), LATER))?;
        ensure!(controller.failures(3)? == 0);
        wait("the fault is shown", || Ok(is_named(&problems(&server)?.concat())))?;
        imap.imap_ok("NOOP")?;

        let sid = controller.samba_tool(&["user", "show", "svc-mail", "--attributes=objectSid"])?;
        let sid = sid.lines().find_map(|line| line.strip_prefix("objectSid: ")).context("no SID")?;
        let (unit, rule) = (format!("--objectdn=OU=Company,{DOMAIN_DN}"), format!("--sddl=(A;CI;RP;;;{sid})"));
        controller.samba_tool(&["dsacl", "set", &unit, &rule])?;
        wait("the fault has ended without a login", || Ok(problems(&server)?.is_empty()))?;
        server.cli(&["source", "test", "corp"], "")?;
        phone.expect(&server, DISABLED)
    });
}
