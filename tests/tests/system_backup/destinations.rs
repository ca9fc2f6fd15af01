//! A directory, a plain bucket and a locked bucket keep the same contract.

use std::{net::TcpListener, thread};

use securanet_backup::{
    BackupError,
    destination::{Bucket, BucketSettings, Credentials, Destination, Directory, MARKER, Protection},
};
use securanet_tests::s3::{KEY_ID, S3, SECRET};

fn bucket(endpoint: String, name: &str, secret: &str) -> Bucket {
    let settings = BucketSettings {
        bucket: name.to_owned(),
        prefix: "our mail".to_owned(),
        endpoint: Some(endpoint),
        credentials: Credentials::parse(&format!("{KEY_ID}:{secret}")).unwrap(),
        ..BucketSettings::default()
    };
    Bucket::new(settings).unwrap()
}

fn names(destination: &dyn Destination, prefix: &str) -> Vec<String> {
    destination.list(prefix).unwrap().into_iter().map(|object| object.name).collect()
}

fn content(destination: &dyn Destination, name: &str) -> Vec<u8> {
    let object = destination.find(name).unwrap().expect(name);
    destination.read(&object, 0..object.size_bytes).unwrap().to_vec()
}

fn check_contract(destination: &dyn Destination, protection: &Protection) {
    destination.prepare().unwrap();
    destination.prepare().unwrap();
    assert_eq!(destination.protection().unwrap(), *protection);
    for name in ["c/packs/01", "c/packs/001", "c/packs/00", "c/manifests/1", "c-2/x"] {
        destination.create(name, name.as_bytes().to_vec().into()).unwrap();
    }
    destination.create("c/packs/00", b"again".to_vec().into()).unwrap();
    assert_eq!(content(destination, "c/packs/00"), b"c/packs/00");

    assert_eq!(names(destination, ""), [MARKER]);
    assert_eq!(names(destination, "c/packs/"), ["c/packs/00", "c/packs/001", "c/packs/01"]);
    assert_eq!(names(destination, "c/packs/00"), ["c/packs/00", "c/packs/001"]);
    assert!(names(destination, "c/").is_empty() && names(destination, "none/").is_empty());
    assert_eq!(destination.folders("").unwrap(), ["c", "c-2"]);
    assert_eq!(destination.folders("c/").unwrap(), ["manifests", "packs"]);
    assert_eq!(destination.find("c/packs/0").unwrap(), None);
    assert_eq!(destination.find("c/packs").unwrap(), None);

    let pack: Vec<u8> = (0..=250).cycle().take(16 << 20).collect();
    destination.create("c/packs/ff", pack.clone().into()).unwrap();
    assert!(content(destination, "c/packs/ff") == pack);
    let object = destination.find("c/packs/ff").unwrap().unwrap();
    assert_eq!(destination.read(&object, 1000..1010).unwrap()[..], pack[1000..1010]);
    assert!(destination.read(&object, 5..5).unwrap().is_empty());
    assert!(object.stored.seconds().abs_diff(jiff::Timestamp::now().as_second().unsigned_abs()) < 600);

    destination.delete("c/packs/0").unwrap();
    if matches!(protection, Protection::Compliance { .. }) {
        assert!(matches!(destination.delete("c/packs/ff"), Err(BackupError::Protected { .. })));
        assert_eq!(destination.find("c/packs/ff").unwrap(), Some(object));
    } else {
        destination.delete("c/packs/ff").unwrap();
        destination.delete("c/packs/00").unwrap();
        assert!(matches!(destination.read(&object, 0..1), Err(BackupError::Damaged { .. })));
        destination.delete_folder("c/").unwrap();
        assert_eq!(names(destination, "c/packs/"), ["c/packs/001", "c/packs/01"]);
    }
    destination.cancel();
    assert_eq!(destination.list(""), Err(BackupError::Stopped));
}

#[test]
fn directory_keeps_the_contract() {
    let folder = tempfile::tempdir().unwrap();
    check_contract(&Directory::new(folder.path().to_owned()), &Protection::Directory);
}

#[test]
fn plain_bucket_keeps_the_contract() {
    let s3 = S3::start().unwrap();
    s3.create_bucket("plain", None).unwrap();
    check_contract(&bucket(s3.endpoint(), "plain", SECRET), &Protection::Unlocked);
    for (name, secret, cause) in [("none", SECRET, "create the bucket"), ("plain", "mistyped", "credentials_file")] {
        let error = bucket(s3.endpoint(), name, secret).prepare().unwrap_err().to_string();
        assert!(error.contains(cause) && !error.contains(secret), "{error}");
    }

    // More than one page.
    let plain = bucket(s3.endpoint(), "plain", SECRET);
    let many: Vec<String> = (0..1040).map(|number| format!("many/{number:04}")).collect();
    let create = |share: &[String]| share.iter().for_each(|name| plain.create(name, vec![1].into()).unwrap());
    thread::scope(|scope| {
        for share in many.chunks(130) {
            scope.spawn(move || create(share));
        }
    });
    assert_eq!(names(&plain, "many/"), many);
}

#[test]
fn locked_bucket_keeps_the_contract_and_shows_hidden_objects() {
    let mut s3 = S3::start().unwrap();
    s3.create_bucket("locked", Some(2)).unwrap();
    check_contract(&bucket(s3.endpoint(), "locked", SECRET), &Protection::Compliance { days: 2 });
    s3.put("locked", "our%20mail/c-2/x", b"newer").unwrap();
    s3.delete("locked", "our%20mail/c-2/x").unwrap();
    let keys = s3.keys("locked").unwrap();
    assert!(keys.contains(&"our mail/c/packs/00".to_owned()) && !keys.contains(&"our mail/c-2/x".to_owned()));
    s3.restart().unwrap();
    let locked = bucket(s3.endpoint(), "locked", SECRET);
    assert_eq!(locked.folders("").unwrap(), ["c", "c-2"]);
    assert_eq!(content(&locked, "c-2/x"), b"c-2/x");
}

#[test]
fn cancel_ends_a_running_request() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let bucket = bucket(format!("http://{}", silent.local_addr().unwrap()), "mail", SECRET);
    thread::scope(|scope| {
        let request = scope.spawn(|| bucket.list(""));
        let _connection = silent.accept().unwrap();
        bucket.cancel();
        assert_eq!(request.join().unwrap(), Err(BackupError::Stopped));
    });
}
