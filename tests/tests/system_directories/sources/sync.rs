//! Synchronisation from a real domain controller.

use std::{
    env,
    io::{self, Read},
    net::{Shutdown, TcpListener, TcpStream},
    sync::atomic::{AtomicU64, Ordering},
    thread,
    time::Instant,
};

use anyhow::{Context, ensure};
use securanet_tests::{
    dialogue::Dialogue,
    real_ports::wait,
    server::{Options, Server},
    sources::{Directory, WINDOWS_PASSWORD, user_dn, with_directories},
};

use super::gateway::*;

const COMPANY: &str = "OU=Company,DC=corp,DC=example";
const TEAM: &str = "CN=team,OU=Groups,OU=Company,DC=corp,DC=example";

fn deliver(server: &Server, to: &str) -> anyhow::Result<()> {
    send(&mut Dialogue::smtp(server.address("smtp"), "EHLO")?, "s@remote.example", &[to.to_owned()], to)
}

fn await_address(server: &Server, address: &str) -> anyhow::Result<()> {
    wait(&format!("{address} exists"), || Ok(rcpt(server, address)?.starts_with("250")))
}

fn await_state(server: &Server, address: &str, state: &str) -> anyhow::Result<()> {
    wait(&format!("{address} is {state}"), || Ok(server.cli(&["account", "show", address], "")?.contains(state)))
}

#[test]
fn users_groups_and_contacts_follow_the_controller() {
    with_directories(|| {
        let controller = Directory::controller()?;
        let partner = format!("CN=Partner 1,OU=Contacts,{COMPANY}");
        controller.set(&partner, &[("proxyAddresses", "SMTP:partner1@remote.example|smtp:partner@corp.example")])?;
        controller.set(&format!("CN=everybody,OU=Groups,{COMPANY}"), &[("msExchRequireAuthToSendTo", "TRUE")])?;
        let server = single(&controller, Options::default(), &[])?;
        let plan = server.cli(&["source", "sync", "corp", "--dry-run"], "")?;
        for line in [
            "create account user2@corp.example",
            "user1@corp.example is on Exchange and is skipped",
            "old.corp.example is not a local domain",
        ] {
            ensure!(plan.contains(line), "{plan}");
        }
        ensure!(rcpt(&server, &user(2))?.starts_with("550 5.1.1"));
        let done = server.cli(&["source", "sync", "corp"], "")?;
        ensure!(
            done.contains("27 users here, 25 recipients on Exchange, 3 groups, 3 contacts") && !done.contains("dsacls"),
            "{done}"
        );
        ensure!(server.cli(&["source", "sync", "corp"], "")?.contains("; 0 changes made"));
        // Members on Exchange cannot be reached without a route.
        ensure!(rcpt(&server, "staff@corp.example")?.starts_with("451 4.2.1"));
        ensure!(server.cli(&["source", "show", "corp"], "")?.contains("list team@corp.example: its mail is deferred"));
        controller.set(TEAM, &[("member", &format!("{}|{}", user_dn(2), user_dn(4)))])?;
        server.cli(&["source", "sync", "corp"], "")?;
        for local in ["user2", "p.number2", "team", "staff", "info", "left", "partner"] {
            deliver(&server, &format!("{local}@corp.example"))?;
        }
        ensure!(rcpt(&server, "everybody@corp.example")?.starts_with("550 5.7.1"));
        send(
            &mut submission(&server, &user(4), WINDOWS_PASSWORD)?.0,
            &user(4),
            &["everybody@corp.example".to_owned()],
            "internal",
        )?;
        let mut imap = session(&server, &user(2), WINDOWS_PASSWORD)?;
        wait("all messages have arrived", || Ok(headers(&mut imap)?.len() == 5))?;

        controller.set(&user_dn(2), &[("userAccountControl", "514")])?;
        let disabled = Instant::now();
        ensure!(imap.line()?.starts_with("* BYE"));
        println!("the session ended after {:?}", disabled.elapsed());
        let mut other = session(&server, &user(4), WINDOWS_PASSWORD)?;
        controller.set_password(&user_dn(4), "Next.Pa55")?;
        ensure!(other.line()?.starts_with("* BYE"));

        user_keeps_the_mailbox_when_renamed_deleted_and_restored(&controller, &server)?;
        ensure!(problems(&server)?.is_empty());
        Ok(())
    });
}

/// User 2 is disabled and has five messages.
fn user_keeps_the_mailbox_when_renamed_deleted_and_restored(
    controller: &Directory,
    server: &Server,
) -> anyhow::Result<()> {
    let moved = format!("CN=Petra 2,OU=Groups,{COMPANY}");
    controller.modify(&format!(
        "dn: {}\nchangetype: modrdn\nnewrdn: CN=Petra 2\ndeleteoldrdn: 1\nnewsuperior: OU=Groups,{COMPANY}\n",
        user_dn(2)
    ))?;
    let married =
        [("proxyAddresses", "SMTP:petra@corp.example"), ("mail", "petra@corp.example"), ("userAccountControl", "512")];
    controller.set(&moved, &married)?;
    await_address(server, "petra@corp.example")?;
    ["user2", "team"].into_iter().try_for_each(|local| deliver(server, &format!("{local}@corp.example")))?;
    controller.modify(&format!("dn: {moved}\nchangetype: delete\n"))?;
    await_state(server, "petra@corp.example", "missing")?;
    expect_login(server, "petra@corp.example", WINDOWS_PASSWORD, REFUSED)?;
    restore(controller, &moved)?;
    controller.set_password(&moved, "Back.Pa55")?;
    controller.set(&moved, &married)?;
    await_state(server, "petra@corp.example", "enabled")?;
    let mut imap = session(server, "petra@corp.example", "Back.Pa55")?;
    wait("the mailbox is the same", || Ok(headers(&mut imap)?.len() == 7))?;
    Ok(())
}

#[test]
fn primary_group_counts_and_a_user_who_leaves_the_base_is_only_disabled() {
    with_directories(|| {
        let controller = Directory::controller()?;
        let server = single(&controller, Options::default(), &[])?;
        let (people, users) = (format!("OU=People,{COMPANY}"), format!("CN=Domain Users,CN=Users,{DOMAIN_DN}"));
        server.cli(&["source", "set", "corp", "--base", &people, "--member-of", &users], "")?;
        ensure!(server.cli(&["source", "sync", "corp"], "")?.contains("27 users here"));
        let rename = format!("dn: {}\nchangetype: modrdn\nnewrdn: CN=Out\ndeleteoldrdn: 1\n", user_dn(2));
        controller.modify(&format!("{rename}newsuperior: {COMPANY}\n"))?;
        await_state(&server, &user(2), "disabled")?;
        expect_login(&server, &user(2), WINDOWS_PASSWORD, REFUSED)?;
        controller.modify(&format!("dn: CN=Out,{COMPANY}\nchangetype: delete\n"))?;
        await_state(&server, &user(2), "missing")
    });
}

/// Restores the only deleted user.
fn restore(controller: &Directory, dn: &str) -> anyhow::Result<()> {
    const SHOW_DELETED: &str = "1.2.840.113556.1.4.417";
    let deleted =
        controller.search(&["-E", SHOW_DELETED, "-b", DOMAIN_DN, "(&(isDeleted=TRUE)(objectClass=user))", "dn"])?;
    let deleted = deleted.lines().next().context("no deleted user")?;
    let ldif = format!(
        "{deleted}\nchangetype: modify\ndelete: isDeleted\n-\nreplace: distinguishedName\ndistinguishedName: {dn}\n"
    );
    controller.modify_with(&["-e", SHOW_DELETED], &ldif)
}

/// The bytes that the proxy passes on from the controller in each new connection.
static BYTES_PASSED: AtomicU64 = AtomicU64::new(u64::MAX);

/// Starts a proxy for the first controller; returns its address.
fn start_proxy() -> anyhow::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    let pass = |from: TcpStream, mut to: TcpStream, bytes| {
        thread::spawn(move || (io::copy(&mut from.take(bytes), &mut to), to.shutdown(Shutdown::Both)))
    };
    thread::spawn(move || -> io::Result<()> {
        loop {
            let (client, controller) = (listener.accept()?.0, TcpStream::connect("127.0.0.1:636")?);
            pass(client.try_clone()?, controller.try_clone()?, u64::MAX);
            pass(controller, client, BYTES_PASSED.load(Ordering::SeqCst));
        }
    });
    Ok(address)
}

#[test]
fn faults_of_the_source_change_nothing_and_are_shown() {
    with_directories(|| {
        let controller = Directory::controller()?;
        let server = single(&controller, Options::default(), &[])?;
        server.cli(&["source", "set", "corp", "--base", COMPANY], "")?;
        server.cli(&["source", "sync", "corp"], "")?;
        let state = || {
            anyhow::Ok([
                server.cli(&["alias", "list"], "")?,
                server.cli(&["list", "list"], "")?,
                server.cli(&["account", "show", &user(2)], "")?,
            ])
        };
        let before = state()?;
        let fails_with = |reason: &str| {
            let error = failure(&server, &["source", "sync", "corp"], "")?;
            ensure!(
                error.contains(reason) && problems(&server)?.concat().contains(reason) && state()? == before,
                "{error}"
            );
            Ok(())
        };
        // Enough for the test of the settings, and for a part of the only page.
        BYTES_PASSED.store(20_000, Ordering::SeqCst);
        server.cli(&["source", "set", "corp", "--server", &start_proxy()?], "")?;
        fails_with("connection lost")?;
        server.cli(&["source", "set", "corp", "--server", "127.0.0.1"], "")?;

        let rename = |from: &str, to: &str| {
            controller
                .modify(&format!("dn: OU={from},{DOMAIN_DN}\nchangetype: modrdn\nnewrdn: OU={to}\ndeleteoldrdn: 1\n"))
        };
        rename("Company", "Firm")?;
        fails_with("does not exist or the service account may not read it")?;
        rename("Firm", "Company")?;

        let sid = controller.samba_tool(&["user", "show", "svc-mail", "--attributes=objectSid"])?;
        let sid = sid.lines().find_map(|line| line.strip_prefix("objectSid: ")).context("no SID")?;
        controller.samba_tool(&[
            "dsacl",
            "set",
            &format!("--objectdn=OU=People,{COMPANY}"),
            &format!("--sddl=(D;CI;LCRP;;;{sid})"),
        ])?;
        fails_with("the search found no user")?;
        expect_login(&server, &user(2), WINDOWS_PASSWORD, LATER)?;
        ensure!(server.cli(&["source", "sync", "corp", "--allow-removals"], "")?.contains("deactivate account user2@"));
        Ok(())
    });
}

#[test]
fn another_gateway_continues_without_dirsync_and_applies_nothing_twice() {
    with_directories(|| {
        let controller = Directory::controller()?;
        let mut nodes = three_sites(&Options::default())?;
        add_source(&nodes[0], &controller, "--server 127.0.0.1")?;
        // Any user may read the directory, but not use DirSync.
        nodes[0].cli(&["source", "set", "corp", "--reader", &user(1)], WINDOWS_PASSWORD)?;
        ensure!(nodes[0].cli(&["source", "sync", "corp"], "")?.contains("CA;Replicating Directory Changes"));
        let holder =
            nodes.iter().position(|node| node.log().contains("source synchronised")).context("no gateway has run")?;
        nodes.swap(0, holder);
        let [holder, other, third] = &mut nodes;
        holder.kill();
        let killed = Instant::now();
        controller.set(&user_dn(2), &[("proxyAddresses", "SMTP:user2@corp.example|smtp:one@corp.example")])?;
        await_address(other, "one@corp.example")?;
        println!("another gateway has applied a change after {:?}", killed.elapsed());
        controller.set(&user_dn(4), &[("userAccountControl", "514")])?;
        await_state(other, &user(4), "disabled")?;
        let runs = || {
            anyhow::Ok(
                [other.log(), third.log()]
                    .concat()
                    .lines()
                    .filter_map(|line| Some(line.split_once("source synchronised")?.1.to_owned()))
                    .collect::<Vec<_>>(),
            )
        };
        wait("both runs have ended", || Ok(runs()?.len() == 2))?;
        let mut runs = runs()?;
        runs.sort_unstable();
        // The new alias also changes the user's card in the company address list.
        ensure!(runs == [" source=corp changes=1", " source=corp changes=2"], "{runs:?}");
        Ok(())
    });
}

/// `SECURANET_SOURCE_USERS` sets the size.
#[test]
fn large_group_is_read_in_pages_and_ranges() {
    with_directories(|| {
        let count: usize = env::var("SECURANET_SOURCE_USERS").map_or(Ok(1010), |count| count.parse())?;
        let controller = Directory::controller()?;
        let dn = |number| format!("CN=n{number},OU=People,{COMPANY}");
        let add = |n| {
            format!(
                "dn: {}\nobjectClass: user\nsAMAccountName: n{n}\nproxyAddresses: SMTP:n{n}@corp.example\nproxyAddresses: smtp:m{n}@corp.example\n\n",
                dn(n)
            )
        };
        let members: String = (0..count).map(|number| format!("member: {}\n", dn(number))).collect();
        let ldif = format!(
            "{}dn: CN=large,{COMPANY}\nobjectClass: group\nmail: large@corp.example\n{members}",
            (0..count).map(add).collect::<String>()
        );
        controller.add_quickly(&ldif)?;
        let server = single(&controller, Options::default(), &[])?;
        let began = Instant::now();
        ensure!(server.cli(&["source", "sync", "corp"], "")?.contains(&format!("{} users here", count + 27)));
        println!(
            "{count} users took {:?}, {} searches",
            began.elapsed(),
            metric(&server, "securanet_source_searches_total")?
        );
        let (_, lists) = server.api()?.request("GET", "/v1/lists", None)?;
        ensure!(lists.split('"').filter(|text| text.starts_with('n') && text.contains('@')).count() == count);
        ensure!(rcpt(&server, &format!("m{}@corp.example", count - 1))?.starts_with("250"));
        Ok(())
    });
}

#[test]
fn change_during_a_pause_arrives_after_it() {
    with_directories(|| {
        let controller = Directory::controller()?;
        let server = single(&controller, Options::default(), &[])?;
        server.command("source sync corp")?;
        server.command("policy set cluster.paused true")?;
        let refused = server.command("source sync corp").err().context("a run was accepted during the pause")?;
        ensure!(refused.to_string().contains("backup resume"), "{refused}");
        let partner = format!("CN=Partner 1,OU=Contacts,{COMPANY}");
        controller.set(&partner, &[("proxyAddresses", "SMTP:partner1@remote.example|smtp:later@corp.example")])?;
        wait("the gateway pauses", || Ok(server.log().contains("synchronisation paused")))?;
        ensure!(rcpt(&server, "later@corp.example")?.starts_with("550"));
        server.command("policy set cluster.paused false")?;
        await_address(&server, "later@corp.example")
    });
}
