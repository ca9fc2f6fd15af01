//! Address books in a cluster whose stores fail.

use anyhow::ensure;
use securanet_tests::{
    contacts::{self, Client, await_listed, card, photo},
    real_ports::wait,
    server::{Server, address},
};

use crate::carddav::{statuses, sync, token};

#[test]
fn books_are_read_and_changed_while_a_store_is_dead() -> anyhow::Result<()> {
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|name| Server::member(name, contacts::options()).unwrap());
    a.cli(&["create-cluster"], "")?;
    a.restart()?;
    [&mut b, &mut c].into_iter().try_for_each(|node| a.add_node(node))?;
    let survives = || {
        anyhow::Ok(
            serde_json::from_str::<serde_json::Value>(&a.cli(&["status", "--json"], "")?)?["survives"]["any_site"]
                == true,
        )
    };
    wait("all three vote", survives)?;
    a.add_accounts(&["ann"])?;
    let gateway = b.start_gateway("gateway", contacts::options())?;
    await_listed(&gateway, "ann@")?;
    wait("the shards have the level", || {
        Ok(Client::new(&a, "ann").request("PROPFIND /dav/addressbooks/1/", &[], "")?.status == 207)
    })?;
    let (book, first) = (format!("{}contacts/", Client::new(&a, "ann").home()?), card("z", "Zoë", &photo(100_000)));
    Client::new(&a, "ann").expect(201, &format!("PUT {book}z"), &[], &first)?;
    let before = token(&sync(&Client::new(&a, "ann"), &book, "", 0)?);

    a.kill();
    let ann = Client::new(&gateway, "ann");
    let get = || ann.request(&format!("GET {book}z"), &[], "");
    wait("another store leads", || Ok(get()?.status != 503))?;
    ensure!(get()?.body == first);
    ann.expect(
        201,
        &format!("PUT {book}y"),
        &[],
        &card("y", "Yan", &format!("EMAIL:y@remote.example|{}", photo(30_000))),
    )?;
    ensure!(statuses(&sync(&Client::new(&c, "ann"), &book, &before, 0)?) == "y=200");
    b.add_account("bob")?;
    await_listed(&gateway, "bob@")?;
    ensure!(ann.search("(mail=*)", "mail")? == [address("ann"), address("bob"), "y@remote.example".to_owned()]);
    Ok(())
}
