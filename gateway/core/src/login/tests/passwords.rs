//! Tests of password logins: cost, errors, and when sessions end.

use securanet_model::{AppPasswordId, Freshness, changes::APP_PASSWORDS_POLICY, directory::DirectoryReply};

use super::*;

#[tokio::test]
async fn correct_password_is_accepted_and_wrong_one_refused() {
    let authenticator = authenticator(&Directory::new());
    assert_eq!(password(&authenticator, "ann@example.org", "sesame").await, Ok(AccountId::new(7)));
    assert_eq!(password(&authenticator, " Ann@EXAMPLE.org", "sesame").await, Ok(AccountId::new(7)));
    for wrong in ["Sesame", "", "sesame\u{7}", "\u{1f511}"] {
        assert_eq!(password(&authenticator, "ann@example.org", wrong).await, Err(LoginError::Refused), "{wrong:?}");
    }
}

/// Adds an account of an earlier release, whose name would be normalised now.
fn add(directory: &Directory, name: &str, id: u64) {
    directory.store.create_account_with_id(id, name, Some(verifiers()));
}

fn add_app_password(directory: &Directory, app: &NewAppPassword) -> AppPasswordId {
    let verifiers = app.verifiers.clone();
    let add = DirectoryCommand::AddAppPassword { account: directory.ann.id, label: "phone".to_owned(), verifiers };
    match directory.store.change_directory(add) {
        DirectoryReply::AppPassword(id) => id,
        other => panic!("{other:?}"),
    }
}

/// Lets another cluster answer the queries that accept the nearest replica.
fn make_stale(directory: &Directory, stale: Arc<TestStore>) {
    directory.store.script_answers(move |queried| {
        (queried.freshness != Freshness::Now).then(|| stale.answer(queried.group, &queried.query))
    });
}

#[tokio::test]
async fn exact_login_name_takes_precedence_over_normalised_one() {
    let directory = Directory::new();
    for (name, id) in [
        ("\" ann\"@example.org", 8),
        ("jose\u{301}@example.org", 9),
        ("rené@example.org", 10),
        ("\u{430}nn@example.org", 11),
        ("\u{202e}eve@example.org", 12),
        ("ｅｖｅ@example.org", 13),
    ] {
        add(&directory, name, id);
    }
    let authenticator = authenticator(&directory);
    for (typed, account) in [
        ("ann@example.org", 7),
        ("Ann@Example.org ", 7),
        ("ANN ", 7),
        ("ａｎｎ＠example．org", 7),
        (" ann@example.org", 8),
        ("jose\u{301}@example.org", 9),
        ("Rene\u{301}@example.org ", 10),
        ("rené", 10),
        ("\u{430}nn@example.org", 11),
        ("\u{202e}eve@example.org", 12),
        ("ｅｖｅ@example.org", 13),
        ("ＥＶＥ", 13),
    ] {
        assert_eq!(password(&authenticator, typed, "sesame").await, Ok(AccountId::new(account)), "{typed:?}");
    }
    for unknown in ["josé@example.org", "eve@example.org", " ", "\u{7}", "bob@example.org "] {
        assert_eq!(password(&authenticator, unknown, "sesame").await, Err(LoginError::Refused), "{unknown:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn unknown_user_costs_same_as_wrong_password() {
    let directory = Directory::new();
    let authenticator = authenticator(&directory);
    let mut costs = Vec::new();
    for (user, typed) in [
        ("ann@example.org", "wrong"),
        ("nobody@example.org", "wrong"),
        ("not an address", "wrong"),
        (&"x".repeat(400), "wrong"),
        ("ann@example.org", "a bell \u{7}"),
        ("ann@example.org ", "wrong"),
    ] {
        let before = (authenticator.hasher().runs(), directory.store.records().queries.len());
        assert_eq!(password(&authenticator, user, typed).await, Err(LoginError::Refused));
        let after = (authenticator.hasher().runs(), directory.store.records().queries.len());
        costs.push((after.0 - before.0, after.1 - before.1));
    }
    assert_eq!(costs, [(1, 2); 6], "(argon2id computations, directory queries)");
}

#[tokio::test]
async fn account_without_password_refuses_at_same_cost() {
    let directory = Directory::new();
    directory.set_password(None);
    let authenticator = authenticator(&directory);
    assert_eq!(password(&authenticator, "ann@example.org", "sesame").await, Err(LoginError::Refused));
    assert_eq!(authenticator.hasher().runs(), 1);
}

#[tokio::test]
async fn concurrent_logins_share_one_computation() {
    let authenticator = authenticator(&Directory::new());
    let logins = (0..10).map(|_| password(&authenticator, "ann@example.org", "sesame"));
    for outcome in futures::future::join_all(logins).await {
        assert_eq!(outcome, Ok(AccountId::new(7)));
    }
    assert_eq!(authenticator.hasher().runs(), 1);
    assert_eq!(password(&authenticator, "ann@example.org", "sesame").await, Ok(AccountId::new(7)));
    assert_eq!(authenticator.hasher().runs(), 1, "the next one is answered from the cache");
}

#[tokio::test]
async fn cancelled_computation_is_taken_over() {
    let authenticator = authenticator(&Directory::new());
    {
        let first = password(&authenticator, "ann@example.org", "sesame");
        tokio::pin!(first);
        // Long enough to start the computation.
        while authenticator.hasher().runs() == 0 {
            assert!(futures::poll!(&mut first).is_pending());
            tokio::task::yield_now().await;
        }
    }
    assert_eq!(password(&authenticator, "ann@example.org", "sesame").await, Ok(AccountId::new(7)));
}

#[tokio::test]
async fn wrong_password_is_not_cached() {
    let authenticator = authenticator(&Directory::new());
    for runs in 1..=3 {
        assert_eq!(password(&authenticator, "ann@example.org", "wrong").await, Err(LoginError::Refused));
        assert_eq!(authenticator.hasher().runs(), runs);
    }
    assert!(authenticator.credential_cache().accounts().is_empty());
}

#[tokio::test(start_paused = true)]
async fn new_password_clears_cache_and_ends_sessions_within_a_second() {
    let directory = Directory::new();
    let authenticator = authenticator(&directory);
    let login = authenticator.password("ann@example.org", b"sesame", PEER).await.unwrap();
    assert_eq!(authenticator.credential_cache().accounts(), [AccountId::new(7)]);
    assert!(tokio::time::timeout(Duration::from_millis(200), login.ended()).await.is_err());
    directory.set_password(Some(make_verifiers("open", false).unwrap()));
    assert_eq!(password(&authenticator, "ann@example.org", "sesame").await, Err(LoginError::Refused));
    let began = Instant::now();
    login.ended().await;
    assert!(began.elapsed() < Duration::from_secs(1));
    assert!(authenticator.credential_cache().accounts().is_empty());
    let again = authenticator.password("ann@example.org", b"open", PEER).await.unwrap();
    assert!(
        tokio::time::timeout(Duration::from_millis(300), again.ended()).await.is_err(),
        "the new session continues"
    );
}

#[tokio::test(start_paused = true)]
async fn only_suspension_and_deletion_end_sessions() {
    let directory = Directory::new();
    let authenticator = authenticator(&directory);
    let login = authenticator.password("ann@example.org", b"sesame", PEER).await.unwrap();
    let account = directory.ann.id;
    let display_name = Some("Anna".to_owned());
    directory.store.change_directory(DirectoryCommand::UpdateAccount {
        account,
        display_name,
        status: None,
        quota: None,
    });
    assert!(tokio::time::timeout(Duration::from_millis(400), login.ended()).await.is_err());
    directory.set_status(AccountStatus::Suspended);
    tokio::time::timeout(Duration::from_secs(1), login.ended()).await.unwrap();

    directory.set_status(AccountStatus::Active);
    let login = authenticator.password("ann@example.org", b"sesame", PEER).await.unwrap();
    directory.store.change_directory(DirectoryCommand::DeleteAccount { account });
    tokio::time::timeout(Duration::from_secs(1), login.ended()).await.unwrap();
}

#[tokio::test]
async fn suspension_is_revealed_only_after_correct_password() {
    let directory = Directory::new();
    directory.set_status(AccountStatus::Suspended);
    let authenticator = authenticator(&directory);
    assert_eq!(password(&authenticator, "ann@example.org", "wrong").await, Err(LoginError::Refused));
    assert_eq!(password(&authenticator, "ann@example.org", "sesame").await, Err(LoginError::Disabled));
}

#[tokio::test]
async fn app_password_costs_one_computation() {
    let directory = Directory::new();
    let apps: Vec<_> = (0..3).map(|_| make_app_password().unwrap()).collect();
    let ids: Vec<_> = apps.iter().map(|app| add_app_password(&directory, app)).collect();
    let authenticator = authenticator(&directory);
    let typed = apps[2].password.expose().to_uppercase();
    assert_eq!(password(&authenticator, "ann@example.org", &typed).await, Ok(AccountId::new(7)));
    assert_eq!(authenticator.hasher().runs(), 1);
    let strange = make_app_password().unwrap();
    for wrong in ["wrong", strange.password.expose()] {
        let before = authenticator.hasher().runs();
        assert_eq!(password(&authenticator, "ann@example.org", wrong).await, Err(LoginError::Refused));
        assert_eq!(authenticator.hasher().runs() - before, 1);
    }
    directory.store.change_directory(DirectoryCommand::RemoveAppPassword { account: directory.ann.id, id: ids[2] });
    assert_eq!(password(&authenticator, "ann@example.org", &typed).await, Err(LoginError::Refused));
}

#[tokio::test(start_paused = true)]
async fn policy_against_app_passwords_ends_only_their_sessions() {
    let directory = Directory::new();
    let app = make_app_password().unwrap();
    add_app_password(&directory, &app);
    let authenticator = authenticator(&directory);
    let typed = app.password.expose().as_bytes();
    let phone = authenticator.password("ann@example.org", typed, PEER).await.unwrap();
    let desktop = authenticator.password("ann@example.org", b"sesame", PEER).await.unwrap();
    directory.store.set_policy(APP_PASSWORDS_POLICY, "true");
    assert!(tokio::time::timeout(Duration::from_millis(400), phone.ended()).await.is_err(), "it is still allowed");

    // The credential version does not change.
    directory.store.set_policy(APP_PASSWORDS_POLICY, "false");
    tokio::time::timeout(Duration::from_secs(1), phone.ended()).await.unwrap();
    assert!(tokio::time::timeout(Duration::from_millis(400), desktop.ended()).await.is_err());
    let again = authenticator.password("ann@example.org", typed, PEER).await;
    assert_eq!(refused(again), LoginError::Refused, "the cached verification is not used");

    directory.store.set_policy(APP_PASSWORDS_POLICY, "true");
    assert!(authenticator.password("ann@example.org", typed, PEER).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn failures_delay_next_attempts_for_known_and_unknown_users() {
    for user in ["ann@example.org", "nobody@example.org"] {
        let authenticator = authenticator(&Directory::new());
        let mut waited = Vec::new();
        for guess in ["a", "b", "c", "d", "e", "a", "f", "g", "h"] {
            let began = Instant::now();
            assert_eq!(password(&authenticator, user, guess).await, Err(LoginError::Refused));
            waited.push(began.elapsed().as_millis() / 500);
        }
        assert_eq!(waited, [0, 0, 0, 0, 0, 2, 1, 2, 4], "{user}: the repeated password is delayed, but not counted");
    }
}

#[tokio::test(start_paused = true)]
async fn above_limit_only_known_clients_can_log_in() {
    let authenticator = authenticator(&Directory::new());
    assert!(authenticator.password("ann@example.org", b"sesame", PEER).await.is_ok());
    let mut guesses = 0..;
    let computed = loop {
        match authenticator.password("ann@example.org", format!("{:?}", guesses.next()).as_bytes(), ELSEWHERE).await {
            Err(LoginError::Refused) => {}
            Err(LoginError::TooManyAttempts { retry_after }) => {
                assert!(retry_after > Duration::ZERO);
                break authenticator.hasher().runs();
            }
            other => panic!("{other:?}"),
        }
    };
    assert!(matches!(
        authenticator.password("ann@example.org", b"sesame", ELSEWHERE).await,
        Err(LoginError::TooManyAttempts { .. })
    ));
    assert_eq!(authenticator.hasher().runs(), computed);
    assert!(authenticator.password("ann@example.org", b"sesame", PEER).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn new_password_is_accepted_despite_stale_replica() {
    let directory = Directory::new();
    let authenticator = authenticator(&directory);
    directory.set_password(Some(make_verifiers("open", true).unwrap()));
    make_stale(&directory, Directory::new().store);
    assert_eq!(password(&authenticator, "ann@example.org", "open").await, Ok(AccountId::new(7)));
    assert_eq!(password(&authenticator, "ann@example.org", "neither").await, Err(LoginError::Refused));
    // Neither does it have the account.
    make_stale(&directory, Arc::new(TestStore::new()));
    assert_eq!(password(&authenticator, "ann@example.org", "open").await, Ok(AccountId::new(7)));
}
