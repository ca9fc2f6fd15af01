//! Reading of node files, and the errors for wrong ones.

use super::*;

fn problem(text: &str) -> String {
    let folder = tempfile::tempdir().expect("folder");
    let path = folder.path().join("node.toml");
    std::fs::write(&path, text).expect("file");
    match Config::load(&path) {
        Ok(_) => "none".to_owned(),
        Err(error) => error.to_string().replace(&format!("{}/", folder.path().display()), ""),
    }
}

#[test]
fn data_directory_is_the_only_required_key() {
    assert_eq!(problem("data_directory = \"data\""), "none");
}

#[test]
fn error_names_key_and_remedy() {
    let cases = [
        ("", "data_directory"),
        ("data_directory = \"d\"\nhostnam = \"x\"", "unknown field `hostnam`"),
        ("data_directory = \"d\"\n[store]\nshards = 65", "store.shards: 65 is out of range; give 1 to 64"),
        ("data_directory = \"d\"\n[store]\nmessage_size_bytes_max = 1", "store.message_size_bytes_max"),
        ("data_directory = \"d\"\n[store]\ncapacity_bytes = 500", "store.capacity_bytes: 500 is too small"),
        ("data_directory = \"d\"\n[store]\ncache_bytes = 128", "store.cache_bytes: 128 is out of range; give 16777216"),
        ("data_directory = \"d\"\n[store]\ntransit_memory_bytes_max = 1", "give at least 69206016"),
        (
            "data_directory = \"d\"\n[delivery.worker]\nconnections_max = 0",
            "delivery.worker.connections_max: 0 is out of range; give 1 to 10000",
        ),
        ("data_directory = \"d\"\n[delivery]\nenable = true", "unknown field `enable`"),
        (
            "data_directory = \"d\"\n[[certificate]]\nname = \"a\"\ncertificate_file = \"no.pem\"\nkey_file = \"no.pem\"",
            "certificate[0].certificate_file: no.pem",
        ),
        (
            "data_directory = \"d\"\n[[listener]]\nname = \"mx\"\nprotocol = \"lmtp\"\naddress = \"127.0.0.1:25\"\ntls = \"none\"",
            "listener[0] (mx).address: LMTP on port 25; use another port",
        ),
        (
            "data_directory = \"d\"\n[[listener]]\nname = \"mx\"\nprotocol = \"smtp\"\naddress = \"127.0.0.1:2525\"",
            "listener[0] (mx).tls: TLS needs a certificate",
        ),
        (
            "data_directory = \"d\"\n[[listener]]\nname = \"mx\"\nprotocol = \"smtps\"\naddress = \"127.0.0.1:2525\"",
            "unknown variant `smtps`, expected one of `smtp`, `lmtp`, `submission`, `imap`, `pop3`",
        ),
        ("data_directory = \"d\"\n[admin]\nhosts = [\"a b\"]", "is not a domain name"),
    ];
    for (text, expected) in cases {
        let problem = problem(text);
        assert!(problem.contains(expected), "{text:?} gave {problem:?}, not {expected:?}");
    }
}

#[test]
fn one_address_gets_at_most_half_of_the_connections_by_default() {
    let listener = |more: &str| -> Listener {
        toml::from_str(&format!("name = \"a\"\naddress = \"127.0.0.1:0\"\n{more}")).expect("a listener")
    };
    let cases = [
        ("protocol = \"smtp\"", 200, usize::MAX),
        ("protocol = \"imap\"", 2000, 200),
        ("protocol = \"submission\"\nconnections_max = 100", 50, 200),
        ("protocol = \"lmtp\"\nconnections_max = 20", 20, usize::MAX),
        ("protocol = \"pop3\"\nconnections_per_address_max = 5000\nunauthenticated_per_address_max = 9", 5000, 9),
    ];
    for (text, per_address, unauthenticated) in cases {
        let listener = listener(text);
        assert_eq!(
            (listener.per_address_max(), listener.unauthenticated_max()),
            (per_address, unauthenticated),
            "{text}"
        );
    }
}

#[test]
fn enumerated_value_is_read_in_any_letter_case() {
    let text = r#"
        data_directory = "data"
        roles = ["Store", " GATEWAY "]
        log = { format = "JSON" }
        [delivery.routing]
        families = "IPv4"
        [[delivery.routing.routes]]
        name = "smarthost"
        tls = "DANE "
        [[listener]]
        name = "mx"
        protocol = "SMTP"
        address = "127.0.0.1:2525"
        tls = " None"
        bare_newline = "Reject"
    "#;
    let config = Config::parse(Path::new("node.toml"), text, Vec::new()).expect("a valid file");
    assert_eq!(config.roles, [Role::Store, Role::Gateway]);
    assert_eq!(config.log.format, LogFormat::Json);
    let listener = &config.listener[0];
    assert_eq!((listener.protocol, listener.tls), (ListenerProtocol::Smtp, Tls::None));
    assert_eq!(listener.bare_newline, BareNewline::Reject);
    let routing = &config.delivery.routing;
    assert_eq!(routing.families, securanet_delivery::route::Families::Ipv4);
    assert_eq!(routing.routes[0].tls, Some(securanet_delivery::route::TlsSetting::Dane));
}

#[test]
fn unknown_enumerated_value_is_refused_with_a_list_of_valid_ones() {
    for (text, expected) in [
        ("roles = [\"shop\"]", "expected `store` or `gateway`"),
        ("log.format = \"xml\"", "expected `human` or `json`"),
        ("delivery.routing.families = \"ipx\"", "expected one of `both`, `ipv4`, `ipv6`"),
        (
            "[[delivery.routing.routes]]\nname = \"a\"\ntls = \"yes\"",
            "expected one of `never`, `opportunistic`, `encrypted`, `verified`, `dane`",
        ),
    ] {
        let problem = problem(&format!("data_directory = \"data\"\n{text}"));
        assert!(problem.contains(expected), "{text}: {problem}");
    }
}

#[test]
fn nodes_with_different_environments_share_one_file() {
    let folder = tempfile::tempdir().expect("folder");
    let path = folder.path().join("node.toml");
    let text = "data_directory = \"data\"\n[cluster]\naddress = \"0.0.0.0:2600\"\nsite = \"south\"";
    std::fs::write(&path, text).expect("file");
    let without = Config::load_with(&path, |_| None).expect_err("no name").to_string();
    assert!(without.contains("missing field `node`") && without.contains("2 | [cluster]"), "{without}");
    for node in ["store-0", "store-1"] {
        let environment = |variable: &str| match variable {
            "SECURANET_NODE" => Some(node.into()),
            "SECURANET_SITE" => Some("north".into()),
            "SECURANET_ADVERTISE" => Some(format!("{node}.stores.mail.svc.cluster.local.:2600").into()),
            "SECURANET_HOSTNAME" => Some(format!("{node}.example.org").into()),
            _ => None,
        };
        let config = Config::load_with(&path, environment).expect("complete");
        assert_eq!(config.hostname.as_str(), format!("{node}.example.org"));
        assert_eq!(config.overrides.len(), 4);
        let cluster = config.cluster.expect("a member");
        assert_eq!((cluster.node.as_str(), cluster.site.as_str()), (node, "north"));
        assert_eq!(cluster.advertised(), Some(format!("{node}.stores.mail.svc.cluster.local.:2600")));
    }
    let error = Config::load_with(&path, |variable| (variable == "SECURANET_NODE").then(|| "_".into()));
    let error = error.expect_err("no name of a node").to_string();
    assert!(error.starts_with("environment variable SECURANET_NODE: \"_\" is not a valid name"), "{error}");
}

#[test]
fn missing_file_is_named_in_the_error() {
    let error = Config::load(Path::new("/nonexistent/node.toml")).expect_err("no file").to_string();
    assert!(error.contains("/nonexistent/node.toml") && error.contains("--config"), "{error}");
}
