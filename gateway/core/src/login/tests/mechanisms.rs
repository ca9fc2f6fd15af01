//! Tests of complete SASL exchanges.

use aws_lc_rs::{hmac, pbkdf2};
use base64::{Engine, prelude::BASE64_STANDARD};
use securanet_model::directory::Alias;

use super::*;

#[tokio::test]
async fn rfc_4616_plain_with_and_without_initial_response() {
    let authenticator = authenticator(&Directory::new());
    let mut exchange = authenticator.start(Mechanism::Plain, private());
    assert_eq!(done(exchange.step(b"\0ann@example.org\0sesame").await), AccountId::new(7));
    let mut exchange = authenticator.start(Mechanism::Plain, private());
    assert_eq!(challenge(exchange.step(b"").await), b"");
    assert_eq!(done(exchange.step(b"Ann@Example.org\0ann@example.org\0sesame").await), AccountId::new(7));
    assert!(matches!(refused(exchange.step(b"").await), LoginError::Malformed(_)));
}

#[tokio::test]
async fn rfc_4616_section_2_acting_as_other_user_is_refused() {
    let authenticator = authenticator(&Directory::new());
    let mut exchange = authenticator.start(Mechanism::Plain, private());
    assert_eq!(refused(exchange.step(b"bob@example.org\0ann@example.org\0sesame").await), LoginError::Refused);
}

#[tokio::test]
async fn account_can_act_as_itself_in_any_spelling() {
    let directory = Directory::new();
    directory.store.create_account("\" ann\"@example.org", Some(verifiers()));
    let authenticator = authenticator(&directory);
    for (message, allowed) in [
        ("ANN@example.org \0ann@example.org\0sesame", true),
        ("ann\0ann\0sesame", true),
        (" ann@example.org\0 ann@example.org\0sesame", true),
        ("ann@example.org\0 ann@example.org\0sesame", false),
    ] {
        let mut exchange = authenticator.start(Mechanism::Plain, private());
        let outcome = exchange.step(message.as_bytes()).await;
        assert_eq!(matches!(outcome, Ok(SaslStep::Done(_))), allowed, "{message:?}");
    }
}

#[tokio::test]
async fn login_requests_user_and_password() {
    let authenticator = authenticator(&Directory::new());
    let mut exchange = authenticator.start(Mechanism::Login, private());
    assert_eq!(challenge(exchange.step(b"").await), b"Username:");
    assert_eq!(challenge(exchange.step(b"ann@example.org").await), b"Password:");
    assert_eq!(done(exchange.step(b"sesame").await), AccountId::new(7));
    let mut exchange = authenticator.start(Mechanism::Login, private());
    assert_eq!(challenge(exchange.step(b"ann@example.org").await), b"Password:");
    assert_eq!(refused(exchange.step(b"wrong").await), LoginError::Refused);
}

#[tokio::test]
async fn mechanisms_require_tls_or_trusted_network() {
    let authenticator = authenticator(&Directory::new());
    let open = SaslContext { peer: PEER, tls: None, trusted: false };
    assert!(authenticator.mechanisms(&open).is_empty());
    for mechanism in [Mechanism::Plain, Mechanism::Login, Mechanism::ScramSha256] {
        let mut exchange = authenticator.start(mechanism, open.clone());
        assert_eq!(refused(exchange.step(b"\0ann@example.org\0sesame").await), LoginError::PrivacyRequired);
    }
    use Mechanism::{Login, Plain, ScramSha256, ScramSha256Plus};
    assert_eq!(authenticator.mechanisms(&private()), [ScramSha256, Plain, Login]);
    assert_eq!(authenticator.mechanisms(&bound([1; 32])), [ScramSha256Plus, ScramSha256, Plain, Login]);
    let mut exchange = authenticator.start(ScramSha256Plus, private());
    assert!(matches!(
        refused(exchange.step(b"p=tls-exporter,,n=ann@example.org,r=abc").await),
        LoginError::Malformed(_)
    ));
}

/// The client's second message.
fn scram_final(server_first: &[u8], bare: &str, binding_input: &[u8], password: &str) -> Vec<u8> {
    let server_first = std::str::from_utf8(server_first).unwrap();
    let fields: Vec<&str> = server_first.split(',').collect();
    let salt = BASE64_STANDARD.decode(&fields[1][2..]).unwrap();
    let mut salted = [0; 32];
    let rounds = fields[2][2..].parse().unwrap();
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, rounds, &salt, password.as_bytes(), &mut salted);
    let sign = |key: &[u8], message: &[u8]| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), message);
    let client_key = sign(&salted, b"Client Key");
    let stored_key = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, client_key.as_ref());
    let without_proof = format!("c={},{}", BASE64_STANDARD.encode(binding_input), fields[0]);
    let signature = sign(stored_key.as_ref(), format!("{bare},{server_first},{without_proof}").as_bytes());
    let proof: Vec<u8> = client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
    format!("{without_proof},p={}", BASE64_STANDARD.encode(proof)).into_bytes()
}

/// A complete exchange; the client uses this channel binding.
async fn scram(
    authenticator: &Arc<Authenticator>,
    context: SaslContext,
    user: &str,
    password: &str,
    exporter: Option<[u8; 32]>,
) -> Result<AccountId, LoginError> {
    let (mechanism, header) = match exporter {
        Some(_) => (Mechanism::ScramSha256Plus, "p=tls-exporter,,"),
        None => (Mechanism::ScramSha256, "n,,"),
    };
    let bare = format!("n={user},r=fyko");
    let mut exchange = authenticator.start(mechanism, context);
    let server_first = challenge(exchange.step(format!("{header}{bare}").as_bytes()).await);
    let bound = exporter.map(|exporter| exporter.to_vec()).unwrap_or_default();
    let last = scram_final(&server_first, &bare, &[header.as_bytes(), &bound].concat(), password);
    match exchange.step(&last).await? {
        SaslStep::Challenge(proof) => assert!(proof.starts_with(b"v="), "the server sends its signature"),
        SaslStep::Done(_) => panic!("the server signature is missing"),
    }
    Ok(done(exchange.step(b"").await))
}

#[tokio::test]
async fn rfc_7677_scram_does_not_compute_argon2() {
    let authenticator = authenticator(&Directory::new());
    let ann = "ann@example.org";
    assert_eq!(scram(&authenticator, private(), ann, "sesame", None).await, Ok(AccountId::new(7)));
    assert_eq!(scram(&authenticator, private(), ann, "wrong", None).await, Err(LoginError::Refused));
    assert_eq!(authenticator.hasher().runs(), 0);
}

#[tokio::test]
async fn rfc_9266_scram_plus_is_bound_to_connection() {
    let authenticator = authenticator(&Directory::new());
    let (ann, seen) = ("ann@example.org", Some([1; 32]));
    assert_eq!(scram(&authenticator, bound([1; 32]), ann, "sesame", seen).await, Ok(AccountId::new(7)));
    assert_eq!(scram(&authenticator, bound([2; 32]), ann, "sesame", seen).await, Err(LoginError::Refused));
}

/// The salt and the iterations that the server sends for a name.
async fn salt(authenticator: &Arc<Authenticator>, user: &str) -> String {
    let mut exchange = authenticator.start(Mechanism::ScramSha256, private());
    let server_first = challenge(exchange.step(format!("n,,n={user},r=x").as_bytes()).await);
    String::from_utf8(server_first).unwrap().split_once(",s=").unwrap().1.to_owned()
}

#[tokio::test]
async fn name_with_and_without_domain_has_same_salt() {
    let directory = Directory::new();
    let authenticator = authenticator(&directory);
    for user in ["ann", "nobody"] {
        let short = salt(&authenticator, user).await;
        assert_eq!(short, salt(&authenticator, &format!("{user}@example.org")).await, "{user}");
        for spelling in [user.to_uppercase(), format!("{user} "), format!(" {user}@example.org")] {
            assert_eq!(short, salt(&authenticator, &spelling).await, "{spelling:?}");
        }
    }
    assert_eq!(scram(&authenticator, private(), "Ann@example.org ", "sesame", None).await, Ok(AccountId::new(7)));
    assert_eq!(scram(&authenticator, private(), "ann", "sesame", None).await, Ok(AccountId::new(7)));
}

#[tokio::test]
async fn alias_has_stable_salt_like_unknown_user() {
    let directory = Directory::new();
    let info = Alias { address: Address::parse("info@example.org").unwrap(), target: directory.ann.address.clone() };
    directory.store.change_directory(DirectoryCommand::CreateAlias(info));
    let (one, other) = (authenticator(&directory), authenticator(&directory));
    let alias = salt(&one, "info@example.org").await;
    assert_eq!(alias, salt(&one, "Info@EXAMPLE.org").await);
    assert_eq!(alias, salt(&other, "info").await, "on another gateway and without its domain too");
    let unknown = salt(&one, "nobody@example.org").await;
    let shape = |salt: &str| (salt.len(), salt.split_once(",i=").map(|(_, iterations)| iterations.to_owned()));
    assert_eq!(shape(&alias), shape(&unknown));
    assert_eq!(scram(&one, private(), "info@example.org", "sesame", None).await, Ok(AccountId::new(7)));
}

#[tokio::test]
async fn unknown_user_has_stable_salt() {
    let directory = Directory::new();
    let (one, other) = (authenticator(&directory), authenticator(&directory));
    let unknown = salt(&one, "nobody@example.org").await;
    assert_eq!(unknown, salt(&one, "Nobody@EXAMPLE.org").await);
    assert_eq!(unknown, salt(&other, "nobody@example.org").await, "on another gateway too");
    assert_ne!(unknown, salt(&one, "other@example.org").await);
    let real = salt(&one, "ann@example.org").await;
    assert_eq!(
        (real.len(), &real[real.len() - 8..]),
        (unknown.len(), &unknown[unknown.len() - 8..]),
        "salt and iterations"
    );
    assert_eq!(scram(&one, private(), "nobody@example.org", "x", None).await, Err(LoginError::Refused));
}

#[tokio::test]
async fn policy_without_scram_ignores_existing_verifiers() {
    let directory = Directory::new();
    directory.store.set_policy("login.scram", "false");
    let authenticator = authenticator(&directory);
    let outcome = scram(&authenticator, private(), "ann@example.org", "sesame", None).await;
    assert_eq!(outcome, Err(LoginError::Refused));
}

#[tokio::test(start_paused = true)]
async fn scram_failures_delay_next_attempts() {
    let authenticator = authenticator(&Directory::new());
    for _ in 0..6 {
        let outcome = scram(&authenticator, private(), "ann@example.org", "wrong", None).await;
        assert_eq!(outcome, Err(LoginError::Refused));
    }
    let began = Instant::now();
    assert!(scram(&authenticator, private(), "ann@example.org", "sesame", None).await.is_ok());
    assert_eq!(began.elapsed().as_secs(), 1, "six failures");
}

#[tokio::test(start_paused = true)]
async fn change_between_lookup_and_login_is_detected() {
    let directory = Directory::new();
    let authenticator = authenticator(&directory);
    let mut exchange = authenticator.start(Mechanism::ScramSha256, private());
    let server_first = challenge(exchange.step(b"n,,n=ann@example.org,r=abc").await);
    directory.set_password(Some(verifiers()));
    tokio::time::sleep(Duration::from_millis(400)).await;
    let last = scram_final(&server_first, "n=ann@example.org,r=abc", b"n,,", "sesame");
    challenge(exchange.step(&last).await);
    let Ok(SaslStep::Done(login)) = exchange.step(b"").await else { panic!("the proof was correct") };
    tokio::time::timeout(Duration::from_secs(1), login.ended()).await.unwrap();
}
