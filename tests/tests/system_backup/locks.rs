//! An attacker with a store's credentials or with its admin token cannot destroy the backups in a locked bucket.

use std::fs;

use jiff::Timestamp;
use securanet_tests::{
    backup_site::{ACCOUNT, BackupSite, deliver_many},
    probes::wait_until,
    s3::S3,
    sent_messages::SentMessages,
    server::{Options, Server},
};
use serde_json::{Value, json};

const BUCKET: &str = "locked";

#[test]
fn locked_backup_is_restored_after_all_objects_were_overwritten_and_deleted() {
    let s3 = S3::start().unwrap();
    s3.create_bucket(BUCKET, Some(60)).unwrap();
    let site = BackupSite::new(|folder| s3.node_file_lines(BUCKET, folder)).unwrap();
    let init = site.succeeds("init --yes").unwrap();
    assert!(init.contains("60 days in compliance mode") && !init.contains("warning"), "{init}");
    let mut server = site.start_server(Options::default()).unwrap();
    let sent = SentMessages::default();
    server.command("backup run").unwrap();
    deliver_many(&server, &sent, "before", 8).unwrap();
    server.command("backup run --full").unwrap();
    try_to_redirect_by_api(&server, &site);
    deliver_many(&server, &sent, "after", 8).unwrap();
    server.command("backup run").unwrap();
    server.terminate().unwrap();

    let keys = s3.keys(BUCKET).unwrap();
    let pruned = site.succeeds("prune --keep 1s --yes").unwrap();
    assert!(pruned.contains("stays: locked until"), "{pruned}");
    assert_eq!(s3.keys(BUCKET).unwrap(), keys);

    // The storage's times may have whole seconds.
    let break_in = Timestamp::from_second(Timestamp::now().as_second() + 2).unwrap();
    wait_until("the time of the break-in", || Timestamp::now() > break_in);
    for key in &keys {
        s3.put(BUCKET, key, b"pay to get this back").unwrap();
        s3.delete(BUCKET, key).unwrap();
    }
    assert!(s3.keys(BUCKET).unwrap().is_empty());
    site.succeeds("verify --replay").unwrap();
    sent.check(&site.restore(&[]).unwrap(), &[ACCOUNT]);

    // A further manifest that claims a newer format blocks the newest chain.
    let newest = keys.iter().filter(|key| key.contains("/manifests/")).max().unwrap();
    let (folder, name) = newest.rsplit_once('/').unwrap();
    let (number, time) = name.split_once('-').unwrap();
    let forged = format!("{folder}/{:010}-{time}", number.parse::<u64>().unwrap() + 1);
    s3.put(BUCKET, &forged, &[&b"SNB\x02"[..], &[0; 100]].concat()).unwrap();
    assert!(site.fails("verify").unwrap().contains(&forged));
    site.succeeds(&format!("verify --written-before {break_in}")).unwrap();
    sent.check(&site.restore(&["--written-before", &break_in.to_string()]).unwrap(), &[ACCOUNT]);
}

/// Offers another destination and retention to each operation on backups, and as policies.
fn try_to_redirect_by_api(server: &Server, site: &BackupSite) {
    let api = server.api().unwrap();
    let elsewhere = site.path("elsewhere");
    fs::create_dir(&elsewhere).unwrap();
    let node_file = fs::read(server.config()).unwrap();
    let settings = json!({ "url": elsewhere, "keep": "1s", "full_every": "1s", "key_file": elsewhere.join("key") });
    let description: Value = serde_json::from_str(&api.request("GET", "/openapi.json", None).unwrap().1).unwrap();
    let paths = description["paths"].as_object().unwrap();
    let of_backups: Vec<_> = paths.iter().filter(|(path, _)| path.contains("backup")).collect();
    assert!(!of_backups.is_empty());
    for (path, operations) in of_backups {
        for method in ["put", "patch", "delete"] {
            assert!(operations.get(method).is_none(), "{method} {path}");
        }
        if operations.get("post").is_some() {
            api.request("POST", path, Some(&settings)).unwrap();
        }
    }
    let (status, policies) = api.request("GET", "/v1/policies", None).unwrap();
    assert!(status == 200 && !policies.contains("\"backup."), "{policies}");
    for (key, value) in settings.as_object().unwrap() {
        let set = server.try_cli(&["policy", "set", &format!("backup.{key}"), value.as_str().unwrap()], "").unwrap();
        assert!(!set.status.success(), "backup.{key}");
    }
    server.command("backup run").unwrap();
    assert_eq!(fs::read(server.config()).unwrap(), node_file);
    assert_eq!(fs::read_dir(elsewhere).unwrap().count(), 0);
    assert_eq!(site.cluster().unwrap()["chains"].as_array().unwrap().len(), 2);
}
