//! Logins while domain controllers hang or are down.

use anyhow::{Context, ensure};
use securanet_tests::{
    real_ports::{program, wait},
    server::{Options, PASSWORD, Server, must},
    sources::{Directory, WINDOWS_PASSWORD, user_dn, with_directories},
    wall_clock::WallClock,
};

use super::gateway::*;

const DAY_SECONDS: i64 = 86_400;

/// Connections that wait for a stopped controller to accept them.
fn backlog(controller: &Directory) -> anyhow::Result<usize> {
    let listening = must(program("ss", &["-Hltn", &format!("src {}:636", controller.address)]), "")?;
    Ok(listening.split_whitespace().nth(1).context("no listener")?.parse()?)
}

#[test]
fn second_controller_and_then_the_cached_verifier_decide() {
    with_directories(|| {
        let pdc = Directory::controller_with_old_passwords(60)?;
        pdc.set_password(&user_dn(5), "New.Pa55")?;
        let (other, clock) = (pdc.join()?, WallClock::new(0)?);
        let mut server = Server::start_with(Options { wrapper: clock.wrapper(), ..Options::default() }, &["local"])?;
        add_source(&server, &pdc, "--server 127.0.0.14 --server 127.0.0.1")?;
        (1..=6).try_for_each(|number| link(&server, number))?;
        let app = server.cli(&["password", "app-add", &user(6), "phone"], "")?;

        other.signal("STOP")?;
        expect_login(&server, &user(1), WINDOWS_PASSWORD, "OK")?;
        let waiting = backlog(&other)?;
        expect_login(&server, &user(2), WINDOWS_PASSWORD, "OK")?;
        ensure!(waiting == 1 && backlog(&other)? == 1, "the hung controller is skipped");
        other.signal("KILL")?;
        server.restart()?;
        expect_login(&server, &user(3), WINDOWS_PASSWORD, "OK")?;
        expect_login(&server, &user(5), "New.Pa55", "OK")?;
        expect_login(&server, &user(5), WINDOWS_PASSWORD, "OK")?;
        ensure!(problems(&server)?.is_empty());

        pdc.signal("STOP")?;
        clock.set(DAY_SECONDS)?;
        server.restart()?;
        for (name, password, expected) in [
            (user(1), WINDOWS_PASSWORD, "OK"),
            (user(6), app.split_whitespace().last().context("no password")?, "OK"),
            (user(1), "wrong", LATER),
            (user(4), WINDOWS_PASSWORD, LATER),
            // The controller has accepted the previous password too, so neither was cached.
            (user(5), "New.Pa55", LATER),
            (user(5), WINDOWS_PASSWORD, LATER),
            (user(99), "wrong", LATER),
            ("local@test.example".to_owned(), "wrong", REFUSED),
            ("local@test.example".to_owned(), PASSWORD, "OK"),
        ] {
            expect_login(&server, &name, password, expected)?;
        }
        ensure!(submission(&server, &user(4), WINDOWS_PASSWORD)?.1.starts_with("454 4.7.0"));
        wait("the outage is shown", || {
            Ok(matches!(&problems(&server)?[..], [only] if only.starts_with("source corp: unavailable since 20")))
        })?;
        ensure!(
            server.log().matches("source unavailable").count() == 1
                && metric(&server, "securanet_source_failing")? == 1.0
        );
        clock.set(3 * DAY_SECONDS + 60)?;
        expect_login(&server, &user(2), WINDOWS_PASSWORD, LATER)?;
        pdc.signal("CONT")?;
        wait("the outage has ended without a login", || {
            Ok(server.log().contains("source available again") && problems(&server)?.is_empty())
        })?;
        expect_login(&server, &user(4), WINDOWS_PASSWORD, "OK")
    });
}

#[test]
fn failed_attempts_are_counted_at_the_pdc_emulator_that_dns_names() {
    with_directories(|| {
        let pdc = Directory::controller()?;
        pdc.set(DOMAIN_DN, &[("lockoutDuration", "-36000000000"), ("lockOutObservationWindow", "-36000000000")])?;
        pdc.samba_tool(&[
            "domain",
            "passwordsettings",
            "pso",
            "create",
            "strict",
            "1",
            "--account-lockout-threshold=3",
        ])?;
        pdc.samba_tool(&["domain", "passwordsettings", "pso", "apply", "strict", "user4"])?;
        // Samba registers no loopback address.
        pdc.add_address_record("dc1")?;
        let other = pdc.join()?;
        let config = "[delivery.dns]\nservers = [\"127.0.0.1:53\"]\ndnssec = false\n".to_owned();
        let mut server = Server::start_with(Options { config, ..Options::default() }, &[])?;
        add_source(&server, &pdc, "--server 127.0.0.14")?;
        (1..=4).try_for_each(|number| link(&server, number))?;
        expect_login(&server, &user(1), WINDOWS_PASSWORD, "OK")?;
        (0..4).try_for_each(|number| pdc.accepts(&user(2), &format!("wrong {number}")).map(drop))?;
        expect_login(&server, &user(2), "another", LATER)?;
        ensure!(other.failures(2)? == 0, "the last attempt was used");
        // A fine-grained policy has a lower threshold than the domain.
        (0..2).try_for_each(|number| pdc.accepts(&user(4), &format!("wrong {number}")).map(drop))?;
        expect_login(&server, &user(4), "another", LATER)?;
        ensure!(other.failures(4)? == 0, "the last attempt was used");

        pdc.signal("KILL")?;
        server.restart()?;
        expect_login(&server, &user(1), WINDOWS_PASSWORD, "OK")?;
        expect_login(&server, &user(3), "wrong", LATER)?;
        expect_login(&server, &user(99), "wrong", LATER)?;
        ensure!(
            other.failures(3)? == 0 && metric(&server, "securanet_source_logins_total{outcome=\"accepted\"}")? == 1.0
        );
        wait("the fault is shown", || Ok(problems(&server)?.concat().contains("the PDC emulator does not respond")))
    });
}

#[test]
fn changes_that_have_not_replicated_refuse_no_correct_password() {
    with_directories(|| {
        let pdc = Directory::controller()?;
        let (other, server) = (pdc.join()?, Server::start(&[])?);
        add_source(&server, &pdc, "--server 127.0.0.14 --server 127.0.0.1")?;
        (1..=3).try_for_each(|number| link(&server, number))?;
        for (controller, number) in [(&pdc, 1), (&other, 2)] {
            controller.modify(&format!(
                "dn: {}\nchangetype: modrdn\nnewrdn: CN=Moved {number}\ndeleteoldrdn: 1\nnewsuperior: OU=Company,{DOMAIN_DN}\n",
                user_dn(number)
            ))?;
            expect_login(&server, &user(number), WINDOWS_PASSWORD, "OK")?;
        }
        pdc.set_password(&user_dn(3), "Next.Pa55")?;
        expect_login(&server, &user(3), "Next.Pa55", "OK")?;
        ensure!(other.failures(3)? == 0 && other.accepts(&user_dn(1), WINDOWS_PASSWORD)?, "nothing has replicated");
        Ok(())
    });
}
