//! The format of archives, their ends, and the place of the Maildir in them.

use std::io::{Cursor, Write};

use flate2::{Compression, write::GzEncoder};

use super::{
    export::Output,
    input::{Input, is_archive},
    layout::{Control, Layout, Role, levels},
};

/// Path, time and content of each member.
fn read(bytes: &[u8]) -> anyhow::Result<Vec<(String, u64, Vec<u8>)>> {
    let mut input = Input::open(Box::new(Cursor::new(bytes.to_vec())))?;
    let mut layout = Layout::default();
    let mut found = Vec::new();
    for member in input.members()? {
        let mut member = member?;
        layout.role(&member.path, false)?;
        found.push((String::from_utf8_lossy(&member.path).into_owned(), member.modified_unix_millis, member.read()?));
    }
    input.finish()?;
    Ok(found)
}

fn messages() -> Vec<(String, u64, Vec<u8>)> {
    vec![
        ("cur/1:2,S".to_owned(), 1_700_000_000_007, b"Subject: a\r\n\r\n".to_vec()),
        (format!(".{}/cur/2:2,", "x".repeat(250)), 0, vec![0; 1024]),
        ("cur/3:2,".to_owned(), 253_402_300_799_000, Vec::new()),
    ]
}

fn archive() -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut output = Output::new(&mut bytes);
    for (path, time, content) in messages() {
        output.message(&path, time, &content).expect("written");
    }
    output.finish().expect("written");
    bytes
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).expect("written");
    encoder.finish().expect("written")
}

fn error(bytes: &[u8]) -> String {
    format!("{:#}", read(bytes).expect_err("refused"))
}

#[test]
fn long_paths_and_exact_times_are_read_back_with_and_without_gzip() {
    assert_eq!(read(&archive()).expect("read"), messages());
    assert_eq!(read(&gzip(&archive())).expect("read"), messages());
}

#[test]
fn gzip_may_have_several_parts_and_be_padded_with_zeros() {
    let plain = archive();
    let padded = [gzip(&plain[..700]), gzip(&plain[700..]), vec![0; 10_000]].concat();
    assert_eq!(read(&padded).expect("read"), messages());
    assert!(error(&[padded, vec![b'x'; 20]].concat()).contains("damaged"));
}

#[test]
fn archive_that_is_cut_off_anywhere_is_an_error() {
    for whole in [archive(), gzip(&archive())] {
        for length in 2..whole.len() {
            let error = error(&whole[..length]);
            assert!(error.contains("cut off"), "{length} of {}: {error}", whole.len());
        }
    }
}

#[test]
fn export_that_is_not_finished_has_no_end() {
    let mut bytes = Vec::new();
    Output::new(&mut bytes).file("subscriptions", b"x").expect("written");
    assert!(error(&bytes).contains("cut off"));
}

#[test]
fn other_input_is_refused_with_its_cause() {
    let mut damaged = archive();
    damaged[1030] ^= 1;
    let mut long_name = Vec::new();
    let mut output = Output::new(&mut long_name);
    output.file(&"x".repeat(2 << 20), b"").expect("written");
    for (input, cause) in [
        (Vec::new(), "empty"),
        (b"\x28\xb5\x2f\xfd....".to_vec(), "zstd"),
        (b"PK\x03\x04".to_vec(), "zip"),
        (gzip(b"From ann@example.org"), "mbox"),
        (gzip(&gzip(&archive())), "twice"),
        (b"\xff\xfes\0e\0".to_vec(), "PowerShell"),
        (vec![b'x'; 2000], "not a tar archive"),
        ([archive(), archive()].concat(), "one archive at a time"),
        (damaged, "damaged"),
        (long_name, "larger than 1 MiB"),
    ] {
        assert!(error(&input).contains(cause), "{cause}: {}", error(&input));
    }
}

#[test]
fn file_in_another_packed_format_is_not_read_as_an_mbox_file() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    for (content, expected) in [(b"\xfd7zXZ".to_vec(), true), (gzip(b"x"), true), (b"From ann".to_vec(), false)] {
        std::fs::write(file.path(), &content).expect("written");
        assert_eq!(is_archive(file.path()).expect("read"), expected, "{content:?}");
    }
}

#[test]
fn changed_bytes_of_a_compressed_archive_never_give_other_messages() {
    let mut random = blake3::Hasher::new().update(b"seed").finalize_xof();
    let mut below = |limit: usize| {
        let mut bytes = [0; 2];
        random.fill(&mut bytes);
        usize::from(u16::from_le_bytes(bytes)) % limit
    };
    let plain = archive();
    let compressed = gzip(&plain);
    for _ in 0..2000 {
        let [plain, compressed] = [&plain, &compressed].map(|whole| {
            let mut changed = whole.clone();
            changed[below(whole.len())] ^= 1 << below(8);
            read(&changed)
        });
        // tar has no checksum of contents, but no member may get lost.
        assert!(plain.ok().is_none_or(|found| found.len() == messages().len()));
        assert!(compressed.ok().is_none_or(|found| found == messages()));
    }
}

/// The role of the last of these members; a directory ends with `/`.
fn last_role(paths: &[&str]) -> anyhow::Result<Role> {
    let mut layout = Layout::default();
    paths.iter().try_fold(Role::Other, |_, path| layout.role(path.as_bytes(), path.ends_with('/')))
}

fn path(text: &str) -> Vec<String> {
    text.split_terminator('/').map(str::to_owned).collect()
}

#[test]
fn maildir_is_found_wherever_tar_was_started() {
    let cases: [(&[&str], &str); 13] = [
        (&["./", "./cur/1"], ""),
        (&["./", "./Work/Old/cur/1"], "Work/Old"),
        (&["export/", "export/.Work/cur/1"], ".Work"),
        (&["/home/ann/Maildir/", "/home/ann/Maildir/Work/cur/1"], "Work"),
        (&["ann/", "ann/.profile", "ann/Maildir/", "ann/Maildir/.Sent/cur/1"], ".Sent"),
        (&["ann/", "ann/Documents/new/a", "ann/Maildir/", "ann/Maildir/cur/1"], ""),
        (&["home/ann/.maildir/", "home/ann/.maildir/cur/1"], ""),
        (&["._export", "export/", "export/cur/1"], ""),
        (&[".Work/", ".Work/cur/", "cur/1"], ""),
        (&["cur/", ".Work/cur/1"], ".Work"),
        (&["a/.Work/cur/2", "a/cur/1"], ""),
        (&["securanet-folders.json", "./", "./.Work/cur/1"], ".Work"),
        (&["./", "./cur/", "./Maildir/cur/1"], "Maildir"),
    ];
    for (paths, folder) in cases {
        let expected = Role::Message { folder: path(folder), file: "1".to_owned(), is_new: false };
        assert_eq!(last_role(paths).expect("a role"), expected, "{paths:?}");
    }
}

#[test]
fn only_files_of_a_maildir_have_a_role() {
    for (member, role) in [
        (".a/cur/", Role::Folder(path(".a"))),
        (".a/dovecot-keywords", Role::Control(Control::DovecotKeywords(path(".a")))),
        ("securanet-address-books/2.3.vcf", Role::Control(Control::Cards(1))),
        ("securanet-address-books/0.vcf", Role::Other),
        (".a/subscriptions", Role::Other),
        ("tmp/1", Role::Other),
        ("cur/.hidden", Role::Other),
    ] {
        assert_eq!(last_role(&["./", member]).expect("a role"), role, "{member}");
    }
    assert_eq!(levels(&path(".Work.Old")), Some(path("Work/Old")));
    assert_eq!(levels(&path("ann/.Work")), None);
}

#[test]
fn path_that_leaves_the_maildir_is_refused() {
    for (paths, cause) in
        [(["./", "../cur/1"], "`..`"), (["./", "cur/../../etc/passwd"], "`..`"), (["ann/", "bob/cur/1"], "outside ann")]
    {
        let error = last_role(&paths).expect_err("refused").to_string();
        assert!(error.contains(cause), "{error}");
    }
}
