//! Checks the dependencies between crates: which of our crates may use which, and which external crates they must not
//! use.

use std::collections::{BTreeMap, BTreeSet};

use cargo_metadata::{DependencyKind, Metadata, MetadataCommand};

/// The store of unit tests: other crates may have it only as a dev-dependency.
const TEST_STORE: &str = "securanet-test-store";

/// The crates of ours that each crate may depend on. Everything else is forbidden.
const ALLOWED: &[(&str, &[&str])] = &[
    ("securanet-model", &[]),
    ("securanet-text", &["securanet-model"]),
    ("securanet-kv", &[]),
    ("securanet-engine", &["securanet-model", "securanet-kv"]),
    ("securanet-blob", &["securanet-model", "securanet-kv", "securanet-text"]),
    ("securanet-wire", &["securanet-model"]),
    ("securanet-backup", &["securanet-model", "securanet-kv", "securanet-engine", "securanet-blob"]),
    ("securanet-raft", &["securanet-model", "securanet-kv", "securanet-engine", "securanet-blob", "securanet-wire"]),
    ("securanet-gateway", &["securanet-model", "securanet-wire"]),
    ("securanet-smtp", &["securanet-gateway", "securanet-text"]),
    ("securanet-imap", &["securanet-gateway", "securanet-text"]),
    ("securanet-pop3", &["securanet-gateway"]),
    ("securanet-dns", &["securanet-gateway"]),
    ("securanet-inspection", &["securanet-gateway", "securanet-dns", "securanet-text"]),
    ("securanet-delivery", &["securanet-gateway", "securanet-dns", "securanet-text"]),
    ("securanet-admin", &["securanet-gateway"]),
    ("securanet-ldap", &["securanet-gateway"]),
    ("securanet-web", &["securanet-gateway"]),
    ("securanet-dav", &["securanet-gateway", "securanet-web"]),
    (
        "securanet-tests",
        &[
            "securanet-backup",
            "securanet-model",
            "securanet-kv",
            "securanet-engine",
            "securanet-blob",
            "securanet-raft",
        ],
    ),
    (
        TEST_STORE,
        &[
            "securanet-gateway",
            "securanet-model",
            "securanet-engine",
            "securanet-kv",
            "securanet-blob",
            "securanet-text",
        ],
    ),
];

/// External crates that only some of our crates may use.
const ONLY_IN: &[(&str, &[&str])] = &[
    ("openraft", &["securanet-raft"]),
    ("rocksdb", &["securanet-kv"]),
    ("hickory-resolver", &["securanet-dns"]),
    ("mail-auth", &["securanet-inspection"]),
    ("quick-xml", &["securanet-backup", "securanet-dav", "securanet-web"]),
    ("object_store", &["securanet-backup"]),
];

/// Crates of pure values and functions: no runtime, no sockets, no randomness, no clock.
const PURE: &[&str] = &["securanet-model", "securanet-text", "securanet-kv", "securanet-engine"];
const IMPURE_CRATES: &[&str] =
    &["tokio", "rand", "getrandom", "jiff", "chrono", "time", "socket2", "mio", "hyper", "tonic"];

type Dependencies = BTreeMap<String, BTreeSet<String>>;

fn metadata() -> Metadata {
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/../Cargo.toml");
    let metadata = MetadataCommand::new().manifest_path(manifest).no_deps().exec();
    metadata.unwrap_or_else(|error| panic!("cargo metadata: {error}"))
}

/// Direct dependencies of each of our crates, without those for tests.
fn direct_dependencies() -> Dependencies {
    let named = |package: &cargo_metadata::Package| {
        let normal = package.dependencies.iter().filter(|d| d.kind != DependencyKind::Development);
        normal.map(|dependency| dependency.name.clone()).collect()
    };
    metadata().packages.iter().map(|package| (package.name.to_string(), named(package))).collect()
}

fn violations(found: &Dependencies) -> Vec<String> {
    let ours: BTreeSet<&String> = found.keys().collect();
    let mut violations = Vec::new();
    for (name, dependencies) in found.iter().filter(|(name, _)| *name != "securanet") {
        let Some((_, allowed)) = ALLOWED.iter().find(|(crate_name, _)| crate_name == name) else {
            violations.push(format!("{name} has no line in ALLOWED"));
            continue;
        };
        let forbidden = dependencies.iter().filter(|d| ours.contains(d) && !allowed.contains(&d.as_str()));
        violations.extend(forbidden.map(|dependency| format!("{name} must not depend on {dependency}")));
    }
    for (name, dependencies) in found {
        let wrong = ONLY_IN
            .iter()
            .filter(|(outside, users)| dependencies.contains(*outside) && !users.contains(&name.as_str()));
        violations.extend(wrong.map(|(outside, users)| format!("only {users:?} may depend on {outside}, not {name}")));
        if dependencies.contains(TEST_STORE) {
            violations.push(format!("{name} may have {TEST_STORE} only as a dev-dependency"));
        }
    }
    for crate_name in PURE {
        let impure = IMPURE_CRATES.iter().filter(|outside| found[*crate_name].contains(**outside));
        violations.extend(impure.map(|outside| format!("{crate_name} is pure and must not depend on {outside}")));
    }
    violations
}

#[test]
fn crates_have_only_allowed_dependencies() {
    let found = direct_dependencies();
    assert!(found.len() >= ALLOWED.len(), "the workspace lists {} crates", found.len());
    assert_eq!(violations(&found), Vec::<String>::new());
}

#[test]
fn forbidden_dependency_is_detected() {
    let mut found = direct_dependencies();
    found.get_mut("securanet-imap").expect("imap").insert("securanet-kv".to_owned());
    found.get_mut("securanet-engine").expect("engine").insert("tokio".to_owned());
    assert_eq!(violations(&found).len(), 2);
    found.get_mut("securanet").expect("node").insert(TEST_STORE.to_owned());
    found.get_mut("securanet-smtp").expect("smtp").insert("quick-xml".to_owned());
    assert_eq!(violations(&found).len(), 4);
}

/// Otherwise each change in a gateway crate compiles all end-to-end tests again.
#[test]
fn end_to_end_tests_depend_on_no_gateway_crate() {
    let metadata = metadata();
    let gateways = metadata.workspace_root.join("gateway");
    assert!(gateways.is_dir(), "{gateways} is missing");
    let tests = metadata.packages.iter().find(|package| package.name.as_str() == "securanet-tests").expect("tests");
    for dependency in &tests.dependencies {
        let is_gateway = dependency.path.as_ref().is_some_and(|path| path.starts_with(&gateways));
        assert!(!is_gateway && dependency.name != TEST_STORE, "securanet-tests depends on {}", dependency.name);
    }
}

/// The engine must give the same result on every replica, so it must not iterate hash maps or read clocks.
#[test]
fn engine_uses_no_hash_map_and_no_clock() {
    let mut found = Vec::new();
    let mut folders = vec![std::path::PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../storage/engine/src"))];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).expect("the engine's sources") {
            let path = entry.expect("entry").path();
            if path.is_dir() {
                folders.push(path);
                continue;
            }
            let source = std::fs::read_to_string(&path).expect("source");
            let words = ["HashMap", "HashSet", "SystemTime", "Instant::now", "thread_rng"];
            let code = source.lines().filter(|line| !line.trim_start().starts_with("//"));
            found.extend(code.filter(|line| words.iter().any(|word| line.contains(word))).map(str::to_owned));
        }
    }
    assert_eq!(found, Vec::<String>::new());
}
