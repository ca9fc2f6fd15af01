//! Tests of the authenticator with a directory that has one account.

mod mechanisms;
mod passwords;

use std::{net::IpAddr, sync::Arc, time::Duration};

use securanet_model::{
    AccountId, Address,
    directory::{Account, AccountStatus, DirectoryCommand, Verifiers},
};
use tokio::time::Instant;

use super::*;
use crate::store::test_store::TestStore;

const PEER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));
const ELSEWHERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(198, 51, 100, 1));

/// The domain example.org with ann, whose id is 7 and whose password is `sesame`.
struct Directory {
    store: Arc<TestStore>,
    ann: Account,
}

impl Directory {
    fn new() -> Self {
        let store = Arc::new(TestStore::new());
        store.create_domain("example.org");
        let ann = store.create_account_with_id(7, "ann@example.org", Some(verifiers()));
        Self { store, ann }
    }

    fn set_password(&self, password: Option<Verifiers>) {
        self.store.change_directory(DirectoryCommand::SetPassword { account: self.ann.id, password });
    }

    fn set_status(&self, status: AccountStatus) {
        self.store.set_status(&self.ann, status);
    }
}

fn verifiers() -> Verifiers {
    static ONCE: std::sync::OnceLock<Verifiers> = std::sync::OnceLock::new();
    ONCE.get_or_init(|| make_verifiers("sesame", true).unwrap()).clone()
}

fn authenticator(directory: &Directory) -> Arc<Authenticator> {
    Authenticator::new(directory.store.client(), LoginSettings::default()).unwrap()
}

async fn password(authenticator: &Authenticator, user: &str, password: &str) -> Result<AccountId, LoginError> {
    authenticator.password(user, password.as_bytes(), PEER).await.map(|login| login.account.id)
}

fn private() -> SaslContext {
    SaslContext { peer: PEER, tls: None, trusted: true }
}

fn bound(exporter: [u8; 32]) -> SaslContext {
    let tls = TlsInfo {
        version: "TLSv1.3",
        cipher: String::new(),
        server_name: None,
        exporter: Some(exporter),
        client_certificate: None,
    };
    SaslContext { peer: PEER, tls: Some(Arc::new(tls)), trusted: false }
}

fn challenge(step: Result<SaslStep, LoginError>) -> Vec<u8> {
    match step {
        Ok(SaslStep::Challenge(challenge)) => challenge,
        Ok(SaslStep::Done(_)) => panic!("done too early"),
        Err(error) => panic!("{error}"),
    }
}

fn done(step: Result<SaslStep, LoginError>) -> AccountId {
    match step {
        Ok(SaslStep::Done(login)) => login.account.id,
        Ok(SaslStep::Challenge(_)) => panic!("unexpected challenge"),
        Err(error) => panic!("{error}"),
    }
}

fn refused<T>(outcome: Result<T, LoginError>) -> LoginError {
    outcome.err().expect("authentication fails")
}
