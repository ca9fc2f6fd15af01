//! Password guessing, and mistakes that look like it.

use std::thread;

use anyhow::ensure;
use securanet_tests::{
    real_ports::wait,
    server::{Options, PASSWORD, Server},
    wall_clock::WallClock,
};

use super::cluster::{Login, connect, gateways, login, options};

#[test]
fn limit_of_an_account_holds_across_gateways_addresses_and_a_day() -> anyhow::Result<()> {
    let clock = WallClock::new(0)?;
    let timed = Options { wrapper: clock.wrapper(), ..options("") };
    let mut store = Server::member("store", timed.clone())?;
    store.command("create-cluster")?;
    store.restart()?;
    store.add_accounts(&["ann"])?;
    store.command("policy set protection.account_failures_per_day 30")?;
    let gateways = gateways(&store, &timed);
    ensure!(login(&gateways[0], "198.18.0.1", "ann", PASSWORD) == Login::Accepted);
    let guess = |number: usize| {
        login(
            &gateways[number % 3],
            &format!("11.{}.{}.1", number / 256, number % 256),
            "ann",
            &format!("guess {number}"),
        )
    };
    let checked = thread::scope(|scope| {
        let clients: Vec<_> = (0..300).map(|number| scope.spawn(move || guess(number))).collect();
        clients.into_iter().filter_map(|client| (client.join().unwrap() == Login::Wrong).then_some(())).count()
    });
    let mut later = 0;
    // Twenty hours: a count is kept for 22 to 24.
    for step in 1..=110 {
        clock.set(step * 660)?;
        later += usize::from(guess(300 + usize::try_from(step)?) == Login::Wrong);
    }
    ensure!((30..=33).contains(&(checked + later)), "{checked} and {later} guesses were checked");
    for gateway in &gateways {
        wait("the owner logs in", || Ok(login(gateway, "198.18.0.1", "ann", PASSWORD) == Login::Accepted))?;
        ensure!(login(gateway, "198.18.9.9", "ann", PASSWORD) == Login::Refused);
    }
    clock.set(30 * 3600)?;
    wait("the limit has ended", || Ok(login(&gateways[0], "198.18.9.9", "ann", PASSWORD) == Login::Accepted))
}

/// To the server, an office and a load balancer without the PROXY header are the same: one address of many accounts.
#[test]
fn shared_address_is_never_banned_and_an_old_password_counts_once() -> anyhow::Result<()> {
    let server = Server::start_with(options(""), &[])?;
    let users: Vec<_> = (0..50).map(|number| format!("user{number}")).collect();
    users.iter().try_for_each(|user| server.add_account(user))?;
    server.command("policy set protection.address_failures_per_day 3")?;
    server.command("policy set protection.account_failures_per_day 3")?;
    let office = "198.18.0.1";
    for _ in 0..8 {
        ensure!(login(&server, office, "user0", "the old password") == Login::Wrong);
    }
    for (number, user) in users.iter().enumerate() {
        ensure!(login(&server, office, user, PASSWORD) == Login::Accepted, "{user}");
        if number % 10 == 9 {
            ensure!(login(&server, office, &format!("absent{number}"), "a mistake") == Login::Wrong);
        }
    }
    let status = String::from_utf8(server.try_cli(&["status"], "")?.stdout)?;
    ensure!(status.contains("50 accounts log in from 198.18.0.1"), "{status}");
    server.command("policy set protection.allowed_networks 198.18.2.0/24")?;
    for client in ["198.18.1.1", "198.18.2.1"] {
        (0..3).for_each(|number| {
            assert_eq!(login(&server, client, &format!("a{number}.{client}"), "guess"), Login::Wrong)
        });
    }
    ensure!(connect(&server, "198.18.1.1").is_none() && connect(&server, "198.18.2.1").is_some());
    wait("the ban is listed", || Ok(server.command("ban list")?.contains("3 failed logins in a day")))?;
    ensure!(server.command("ban list")?.lines().count() == 2);
    Ok(())
}
