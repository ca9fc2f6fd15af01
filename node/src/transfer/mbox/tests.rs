//! Whole mbox files as mail programs write them.

use std::fs;

use super::*;

const DATE: &str = "Tue Jan  2 03:04:05 2024";

fn read(text: &str) -> io::Result<Vec<Message>> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("mbox");
    fs::write(&file, text)?;
    let mut mbox = Mbox::open(&file)?;
    let mut messages = Vec::new();
    while let Some(message) = mbox.message()? {
        messages.push(message);
    }
    assert_eq!(mbox.offset(), text.len() as u64);
    Ok(messages)
}

fn contents(text: &str) -> Vec<String> {
    let messages = read(text).expect("an mbox file");
    messages.into_iter().map(|message| String::from_utf8(message.content.expect("content")).expect("text")).collect()
}

#[test]
fn messages_are_split_and_unquoted() {
    let text = format!("From a@b {DATE}\nSubject: one\n\n>From here\n>>From there\n\nFrom c {DATE}\n\nbody From \n");
    assert_eq!(contents(&text), ["Subject: one\n\nFrom here\n>From there\n", "\nbody From \n"]);
    assert_eq!(read(&text).expect("messages")[1].received_unix_millis, Some(1_704_164_645_000));
}

#[test]
fn paragraph_that_begins_with_from_is_text() {
    let body = "Subject: x\n\nHello\n\nFrom my side some questions:\n\nFrom wanda@b.example I heard nothing\nNote: x\n";
    let text = format!("From a@b {DATE}\n{body}\nFrom a@b {DATE}\n{body}");
    assert_eq!(contents(&text), [body, body]);
}

#[test]
fn thunderbird_and_eudora_write_separators_without_date_or_empty_line() {
    let thunderbird = "From \r\nSubject: a\r\n\r\nx\r\n\r\nFrom \r\nSubject: b\r\n\r\ny\r\n\r\n";
    assert_eq!(contents(thunderbird), ["Subject: a\r\n\r\nx\r\n", "Subject: b\r\n\r\ny\r\n"]);
    let eudora = format!("From ???@??? {DATE}\nSubject: a\n\nx\nFrom ???@??? {DATE}\nSubject: b\n\ny\n");
    assert_eq!(contents(&eudora), ["Subject: a\n\nx\n", "Subject: b\n\ny\n"]);
}

#[test]
fn valid_content_length_ends_a_message() {
    let body = format!("one\n\nFrom a@b {DATE}\nSubject: inside\n\n>From kept\n");
    for after in ["\n", ""] {
        let text = format!(
            "From a@b {DATE}\nContent-Length: {}\n\n{body}{after}From c@d {DATE}\nSubject: last\nContent-Length: 2\n\nx\n",
            body.len()
        );
        let found = contents(&text);
        assert_eq!(found, [format!("Content-Length: {}\n\n{body}", body.len()), found[1].clone()], "{after:?}");
        assert_eq!(found[1], "Subject: last\nContent-Length: 2\n\nx\n");
    }
}

#[test]
fn wrong_content_length_is_ignored() {
    for length in ["1", "3", "99999", "18446744073709551615", "-4", "x"] {
        let text = format!("From a {DATE}\nContent-Length: {length}\n\none\n\nFrom b {DATE}\nSubject: b\n\ny\n");
        assert_eq!(contents(&text), [format!("Content-Length: {length}\n\none\n"), "Subject: b\n\ny\n".to_owned()]);
    }
}

#[test]
fn time_of_receipt_without_a_date_is_that_of_the_header() {
    let text = "From \nDate: Tue, 2 Jan 2024 03:04:05 +0000\n\nx\n";
    assert_eq!(read(text).expect("messages")[0].received_unix_millis, Some(1_704_164_645_000));
}

#[test]
fn file_of_another_format_is_refused() {
    for text in ["hello\n", "From home\nI write\n", "Subject: x\n\nFrom a\n"] {
        assert!(read(text).is_err(), "{text}");
    }
    assert_eq!(contents(""), Vec::<String>::new());
    assert_eq!(contents("\n\n"), Vec::<String>::new());
}

#[test]
fn long_lines_are_read_in_pieces_without_a_change() {
    // A piece of a line must not be taken for a separator.
    let inside = format!("{}From a@b {DATE}", "x".repeat(64 * 1024));
    let text = format!("From a@b {DATE}\nSubject: x\n\n{inside}\n{inside}\n");
    assert_eq!(contents(&text), [format!("Subject: x\n\n{inside}\n{inside}\n")]);
}

#[test]
fn quoted_messages_survive_any_body() {
    // Each body is a sequence of lines chosen by a seeded generator, quoted as mboxrd.
    let lines = ["", "x", "From a@b Tue Jan  2 03:04:05 2024", ">From x", "From ", "Subject: y", " >From"];
    let mut state = 7_u64;
    let mut pick = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        lines[(state >> 33) as usize % lines.len()]
    };
    for _ in 0..300 {
        let messages: Vec<String> = (0..3)
            .map(|_| format!("Subject: s\n\n{}\n", (0..6).map(|_| pick()).collect::<Vec<_>>().join("\n")))
            .collect();
        let quote =
            |line: &str| if line.trim_start_matches('>').starts_with("From ") { ">" } else { "" }.to_owned() + line;
        let quoted = |message: &String| message.split('\n').map(quote).collect::<Vec<_>>().join("\n");
        let text: String = messages.iter().map(|message| format!("From a@b {DATE}\n{}\n", quoted(message))).collect();
        assert_eq!(contents(&text), messages);
    }
}
