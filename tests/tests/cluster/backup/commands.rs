//! `backup init`, `list`, `verify` and `prune` on a directory.

use std::{
    fs::{self, File},
    io::{BufRead, BufReader, Write},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Stdio,
    time::{Duration, SystemTime},
};

use securanet_backup::BackupKey;
use securanet_tests::{
    backup_site::{ACCOUNT, BackupSite, SUBJECT, deliver_many},
    sent_messages::SentMessages,
    server::{Options, address},
};

fn site() -> BackupSite {
    BackupSite::new(|folder| format!("url = {:?}\nsnapshot_every = \"2s\"", folder.join("share"))).unwrap()
}

#[track_caller]
fn assert_has(text: &str, expected: &str) {
    assert!(text.contains(expected), "no {expected:?} in:\n{text}");
}

/// All files below a folder, oldest first.
fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<PathBuf> =
        paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect();
    found.sort_by_cached_key(|path| (fs::metadata(path).unwrap().modified().unwrap(), path.clone()));
    found
}

fn name(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}

#[test]
fn init_stores_a_key_only_after_proof_and_never_replaces_it() {
    let site = site();
    let key_file = site.path("backup.key");
    assert_has(&site.fails("list").unwrap(), "securanet backup init");
    assert_has(&site.fails("init --yes").unwrap(), "mount or create it");
    fs::create_dir(site.path("share")).unwrap();
    assert_has(&site.fails("init").unwrap(), "no proof of a copy");
    assert!(!key_file.exists());

    let mut init = site.command("init").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(init.stdout.take().unwrap()).lines().map(Result::unwrap);
    let key = lines.find(|line| line.trim().starts_with("securanet-backup-1-")).unwrap();
    write!(init.stdin.take().unwrap(), "yes\n{}\r\n", key.to_uppercase()).unwrap();
    assert_has(&lines.collect::<String>(), "not immutable");
    assert!(init.wait().unwrap().success());
    assert_eq!(fs::metadata(&key_file).unwrap().permissions().mode() & 0o777, 0o600);
    assert_has(&site.succeeds("init").unwrap(), "not changed");
    assert_eq!(fs::read_to_string(&key_file).unwrap().trim(), key.trim());

    assert_has(&site.succeeds("list").unwrap(), "no backup");
    assert_has(&site.fails("verify").unwrap(), "no backup to verify");
    assert_has(&site.succeeds("prune").unwrap(), "No chain has expired");
    fs::remove_file(site.path("share/securanet-backup.txt")).unwrap();
    for command in ["list", "verify", "prune"] {
        assert_has(&site.fails(command).unwrap(), "not mounted");
    }
}

#[test]
fn unsafe_destination_is_refused_by_all_commands() {
    let site = site();
    for (file, expected) in [
        ("data_directory = 'data'\n[backup]\nurl = 'data/backup'", "inside the data directory"),
        ("[backup]\nurl = 's3://mail'\nendpoint = 'http://s3.invalid'", "plain HTTP"),
        ("", "there is no [backup]"),
    ] {
        fs::write(site.path("backup.toml"), file).unwrap();
        for command in ["init --yes", "list", "verify", "prune --yes"] {
            assert_has(&site.fails(command).unwrap(), expected);
        }
    }
    assert!(!site.path("backup.key").exists());
}

#[test]
fn backup_is_listed_verified_and_pruned_without_a_node() {
    let site = site();
    fs::create_dir(site.path("share")).unwrap();
    site.succeeds("init --yes").unwrap();
    let mut server = site.start_server(Options::default()).unwrap();
    server.command("backup run").unwrap();
    deliver_many(&server, &SentMessages::default(), "mail", 8).unwrap();
    let delivered = jiff::Timestamp::now().as_millisecond();
    server.command("backup run --full").unwrap();
    server.command("backup run").unwrap();
    server.terminate().unwrap();

    let cluster = site.cluster().unwrap();
    assert!(cluster["restorable"][0]["until_unix_millis"].as_i64().unwrap() >= delivered, "{cluster}");
    assert_eq!(["gaps", "behind", "chains"].map(|list| cluster[list].as_array().unwrap().len()), [0, 0, 2]);
    let [old, new] = [0, 1].map(|at| site.path("share").join(cluster["chains"][at]["name"].as_str().unwrap()));
    assert_has(&site.succeeds("list").unwrap(), name(&new));

    let scratch = site.path("scratch");
    fs::create_dir(&scratch).unwrap();
    let replayed = site.succeeds(&format!("verify --replay --scratch {}", scratch.display())).unwrap();
    assert_has(replayed.lines().next().unwrap(), "snapshots equal the replayed log");
    assert!(!replayed.lines().next().unwrap().contains(" 0 snapshots"), "{replayed}");
    assert_eq!(fs::read_dir(&scratch).unwrap().count(), 0);

    for file in files(&site.path("share")) {
        let text = format!("{} {}", file.display(), String::from_utf8_lossy(&fs::read(&file).unwrap()));
        assert!(!text.contains(SUBJECT) && !text.contains(&address(ACCOUNT)), "{}", file.display());
    }
    check_damage_is_named(&site, &old);
    check_other_key_and_release_are_refused(&site, &new);
    check_prune(&site, &old, &new);
}

fn check_damage_is_named(site: &BackupSite, chain: &Path) {
    for kind in ["packs", "manifests"] {
        let objects = files(&chain.join(kind));
        let [first, second] = [&objects[0], &objects[1]];
        let [content, other] = [first, second].map(|path| fs::read(path).unwrap());
        let mut flipped = content.clone();
        flipped[content.len() / 2] ^= 1;
        fs::write(first, flipped).unwrap();
        assert_has(&site.fails("verify").unwrap(), name(first));

        fs::remove_file(first).unwrap();
        // Only the number of a missing manifest is known.
        let missing = name(first).split_once('-').map_or(name(first).to_owned(), |(number, _)| format!("{number}-*"));
        assert_has(&site.fails("verify").unwrap(), &format!("{missing}: it is missing"));

        fs::write(first, &other).unwrap();
        fs::write(second, &content).unwrap();
        let swapped = site.fails("verify").unwrap();
        assert_has(&swapped, name(first));
        assert_has(&swapped, name(second));
        fs::write(first, content).unwrap();
        fs::write(second, other).unwrap();
    }
    site.succeeds("verify").unwrap();
}

fn check_other_key_and_release_are_refused(site: &BackupSite, chain: &Path) {
    let key_file = site.path("backup.key");
    let key = fs::read(&key_file).unwrap();
    fs::remove_file(&key_file).unwrap();
    assert_has(&site.fails("init --yes").unwrap(), "is missing, and the destination has backups");
    assert!(!key_file.exists());
    fs::write(&key_file, BackupKey::generate().unwrap().text().as_bytes()).unwrap();
    assert_has(&site.fails("init --yes").unwrap(), "has another key");
    site.succeeds("init --new-key").unwrap();
    for command in ["list", "verify", "prune --keep 1s --yes"] {
        assert_has(&site.fails(command).unwrap(), "written with key");
    }
    fs::write(&key_file, key).unwrap();

    let mut manifests = files(&chain.join("manifests"));
    manifests.retain(|path| !name(path).starts_with('.'));
    let set_version = |path: &Path, version: u8| {
        let mut content = fs::read(path).unwrap();
        content[3] = version;
        fs::write(path, content).unwrap();
    };
    set_version(manifests.iter().max().unwrap(), 2);
    assert_has(&site.fails("verify").unwrap(), "its header was changed");
    manifests.iter().for_each(|path| set_version(path, 2));
    for command in ["list", "verify"] {
        assert_has(&site.fails(command).unwrap(), "newer release");
    }
    manifests.iter().for_each(|path| set_version(path, 1));
}

fn check_prune(site: &BackupSite, old: &Path, new: &Path) {
    assert_has(&site.succeeds("prune --yes").unwrap(), "No chain has expired");
    let objects = files(old);
    for file in &objects {
        let time = SystemTime::now() - Duration::from_secs(40 * 86_400);
        File::options().write(true).open(file).unwrap().set_modified(time).unwrap();
    }
    assert_has(&site.succeeds("prune --keep 41D --yes").unwrap(), "No chain has expired");
    assert_has(&site.succeeds("prune --dry-run --yes").unwrap(), "would be deleted");
    assert_has(&site.fails("prune").unwrap(), "not confirmed");
    assert_eq!(files(old).len(), objects.len());
    assert_has(&site.succeeds("prune --yes").unwrap(), &format!("{}: deleted", name(old)));
    assert!(!old.exists() && new.exists());
    site.succeeds("verify").unwrap();
}
