//! Opens data directories of earlier releases and checks that all data is there.

use std::path::Path;

use securanet_tests::{
    old_data::{FIXTURES, MAIL_ONLY, check_mail},
    release::Fixture,
    server::Server,
};

#[test]
fn data_of_earlier_releases_is_readable() {
    for name in MAIL_ONLY {
        let fixture = Fixture::read(&Path::new(FIXTURES).join(name)).unwrap();
        check_mail(&mut Server::start_on(&fixture.archive()).unwrap(), &fixture);
    }
}
