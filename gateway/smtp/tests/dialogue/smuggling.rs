//! SMTP smuggling: sequences that other servers accept as the end of a message, with both settings, over DATA and BDAT,
//! split at any position. A second message follows each variant; it must never be accepted as one.

use securanet_gateway::listener::BareNewline::{self, Normalise, Reject};

use crate::server::{Client, Server};

const SMUGGLED: &str = "MAIL FROM:<evil@example.net>\r\nRCPT TO:<bob@example.org>\r\nDATA\r\nsmuggled\r\n.\r\nNOOP\r\n";

/// Expected result for a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Expected {
    /// One message that contains all of it, with newlines normalised.
    Kept,
    /// 550 5.6.11, and the connection is closed.
    Closed,
    /// The message ends at the variant, and the connection is closed.
    Ended,
}
use Expected::{Closed, Ended, Kept};

/// Variant; result where bare newlines are normalised; result where they are rejected.
const VARIANTS: &[(&str, Expected, Expected)] = &[
    ("\n.\n", Kept, Closed),
    ("\n.\r\n", Kept, Closed),
    ("\r\n.\n", Kept, Closed),
    ("\n\n.\n\n", Kept, Closed),
    ("\n.\n\r\n", Kept, Closed),
    ("\r\n\n.\r\n", Kept, Closed),
    ("\n.\r", Kept, Closed),
    ("\r.\n", Kept, Closed),
    ("\r.\r", Kept, Closed),
    ("\r.\r\n", Kept, Closed),
    ("\r\n.\r", Kept, Closed),
    ("\n\r.\r\n", Kept, Closed),
    ("\n\r.\n\r", Kept, Closed),
    ("\r\r.\r\r", Kept, Closed),
    ("\r\n.\r\r\n", Kept, Closed),
    ("\r\r\n.\r\n", Ended, Closed),
    ("\r\n.\r\r\n.\r\n", Ended, Closed),
    ("\r\r\n.\r\r\n", Kept, Closed),
    ("\r\n\0.\r\n", Kept, Kept),
    ("\r\n.\0\r\n", Kept, Kept),
    ("\r\n.\r\0\n", Kept, Closed),
    ("\r\0\n.\r\n", Kept, Closed),
    ("\0\r\n.\n", Kept, Closed),
    ("\n\0.\n", Kept, Closed),
    ("\n.\0\n", Kept, Closed),
    ("\r\n .\r\n", Kept, Kept),
    ("\r\n. \r\n", Kept, Kept),
    ("\r\n\u{b}.\r\n", Kept, Kept),
    ("\r\n\u{c}.\r\n", Kept, Kept),
    ("\u{85}.\u{85}", Kept, Kept),
    ("\u{2028}.\u{2028}", Kept, Kept),
];

async fn begin(server: &mut Server) -> Client {
    let mut client = server.connect();
    let start = "
        S: 220 *
        C: HELO a
        C: MAIL FROM:<sender@example.net>
        C: RCPT TO:<ann@example.org>
        S: 250 *
        S: 250 *
        S: 250 *";
    client.hold(start).await;
    client
}

/// Sends pieces of this many bytes, each of which the server reads separately.
async fn send_in_pieces(client: &mut Client, bytes: &[u8], piece: usize) {
    for piece in bytes.chunks(piece) {
        client.send(piece).await;
        tokio::task::yield_now().await;
    }
}

/// Checks the server's replies and the stored content.
fn judge(server: &Server, replies: &str, expected: Expected, label: &str) {
    let replies: Vec<&str> = replies.lines().map(|line| &line[..line.len().min(10)]).collect();
    let executed = server.store.records().requests.len();
    let expect: (&[&str], usize) = match expected {
        Kept => (&["250 2.0.0 ", "221 2.0.0 "], 1),
        Closed => (&["550 5.6.11"], 0),
        Ended => (&["250 2.0.0 ", "421 4.7.0 "], 1),
    };
    assert_eq!((replies.as_slice(), executed), expect, "{label}");
    if expected != Closed {
        let content = String::from_utf8(server.store.contents()[0].clone()).unwrap();
        for text in ["MAIL FROM:<evil@example.net>", "smuggled"] {
            assert_eq!(content.contains(text), expected == Kept, "{label}: {content:?}");
        }
        assert!(!content.contains('\0'), "{label}: {content:?}");
        let bytes = content.as_bytes();
        assert!((1..bytes.len()).all(|at| (bytes[at] == b'\n') == (bytes[at - 1] == b'\r')), "{label}: {content:?}");
    }
}

async fn check_data(variant: &str, setting: BareNewline, expected: Expected, piece: usize) {
    let label = format!("{variant:?} {setting:?} in pieces of {piece}");
    let mut server = Server::smtp();
    server.bare_newline = setting;
    let mut client = begin(&mut server).await;
    client.hold("C: DATA\nS: 354 *").await;
    // The smuggled message has its own end, which is the true one. A conforming relay would have stuffed its dot, so it
    // is stuffed here, except in the variant.
    let stuffed = SMUGGLED.replace("\r\n.\r\n", "\r\n..\r\n");
    let wire = format!("first{variant}{stuffed}\r\n.\r\nQUIT\r\n");
    send_in_pieces(&mut client, wire.as_bytes(), piece).await;
    judge(&server, &client.rest().await, expected, &label);
}

#[tokio::test(start_paused = true)]
async fn no_variant_ends_data() {
    for &(variant, normalised, rejected) in VARIANTS {
        for piece in [1, 2, 3, 7, 100_000] {
            check_data(variant, Normalise, normalised, piece).await;
            check_data(variant, Reject, rejected, piece).await;
        }
    }
}

/// Without dot-stuffing, the end of the smuggled message is the true end of the data. What follows would be a command
/// only if the session went on after the invalid line end.
#[tokio::test(start_paused = true)]
async fn no_command_is_executed_after_invalid_line_end() {
    for &(variant, normalised, rejected) in VARIANTS {
        for (setting, expected) in [(Normalise, normalised), (Reject, rejected)] {
            if expected == Kept {
                continue;
            }
            let mut server = Server::smtp();
            server.bare_newline = setting;
            let mut client = begin(&mut server).await;
            client.hold("C: DATA\nS: 354 *").await;
            client.send(format!("first{variant}{SMUGGLED}{SMUGGLED}").as_bytes()).await;
            judge(&server, &client.rest().await, expected, &format!("{variant:?} {setting:?}"));
        }
    }
}

/// In chunks only the size ends a message, so each variant is content or refused there too. The message is split into
/// two chunks at each position.
async fn check_chunks(variant: &str, setting: BareNewline, expected: Expected, cut: usize) {
    let label = format!("{variant:?} {setting:?} cut at {cut}");
    let mut server = Server::smtp();
    server.bare_newline = setting;
    let mut client = begin(&mut server).await;
    let message = format!("first{variant}{SMUGGLED}");
    let (one, two) = message.as_bytes().split_at("first".len() + cut);
    let mut wire = format!("BDAT {}\r\n", one.len()).into_bytes();
    wire.extend_from_slice(one);
    wire.extend_from_slice(format!("BDAT {} LAST\r\n", two.len()).as_bytes());
    wire.extend_from_slice(two);
    wire.extend_from_slice(b"QUIT\r\n");
    client.send(&wire).await;
    let replies = client.rest().await;
    // The reply to the first chunk.
    let (first, rest) = replies.split_once('\n').unwrap();
    match expected {
        Closed if first.starts_with("550") => judge(&server, &replies, expected, &label),
        _ => {
            assert!(first.starts_with("250 2.0.0 "), "{label}: {first}");
            judge(&server, rest, expected, &label);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_variant_ends_a_chunk() {
    for &(variant, normalised, rejected) in VARIANTS {
        for cut in 0..=variant.len() {
            let normalised = if normalised == Ended { Kept } else { normalised };
            check_chunks(variant, Normalise, normalised, cut).await;
            check_chunks(variant, Reject, rejected, cut).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn chunked_message_may_end_with_carriage_return() {
    for (setting, replies) in [(Normalise, "S: 250 2.0.0 *\nS: 250 2.0.0 Ok"), (Reject, "S: 550 5.6.11 *\nS: EOF")] {
        let mut server = Server::smtp();
        server.bare_newline = setting;
        let mut client = begin(&mut server).await;
        client.send(b"BDAT 2 LAST\r\na\rNOOP\r\n").await;
        client.hold(replies).await;
        client.bye().await;
        assert_eq!(server.store.contents(), if setting == Normalise { vec![b"a\r\n"] } else { vec![] });
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_end_of_data_is_refused_at_once() {
    let mut server = Server::smtp();
    server.bare_newline = Reject;
    let mut client = begin(&mut server).await;
    client.hold("C: DATA\nS: 354 *").await;
    let begun = tokio::time::Instant::now();
    client.send(b"text\r\r\n.\r\r\n").await;
    client.expect("550 5.6.11 *", "").await;
    assert_eq!(begun.elapsed().as_secs(), 0);
    client.expect("EOF", "").await;
    client.bye().await;
}

/// Old archives and scripts write such messages; the session goes on.
#[tokio::test(start_paused = true)]
async fn nul_and_bare_carriage_return_are_replaced() {
    let mut server = Server::smtp();
    let mut client = begin(&mut server).await;
    client.hold("C: DATA\nS: 354 *").await;
    client.send(b"Subject: a\0b\r\n\r\none\rtwo\r\r\nthree\r\n.\r\nNOOP\r\n").await;
    client.hold("S: 250 2.0.0 *\nS: 250 2.0.0 Ok").await;
    client.bye().await;
    assert_eq!(server.store.contents(), [b"Subject: a?b\r\n\r\none\r\ntwo\r\n\r\nthree\r\n"]);
}

/// The client gets its replies at once, and nothing that it sends later is a command.
#[tokio::test(start_paused = true)]
async fn session_ends_after_doubtful_end_of_data() {
    let mut server = Server::smtp();
    let mut client = begin(&mut server).await;
    client.hold("C: DATA\nS: 354 *").await;
    let begun = tokio::time::Instant::now();
    client.send(b"text\r\r\n.\r\n").await;
    client.hold("S: 250 2.0.0 Ok: queued *\nS: 421 4.7.0 *").await;
    assert_eq!(begun.elapsed().as_secs(), 0);
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    client.send(SMUGGLED.as_bytes()).await;
    client.expect("EOF", "").await;
    client.bye().await;
    assert_eq!(server.store.contents(), [b"text\r\n\r\n"]);
}

/// The client comes from 192.0.2.7.
#[tokio::test(start_paused = true)]
async fn bare_newline_setting_depends_on_network() {
    for (network, reply) in [("192.0.2.0/24", "550 5.6.11 *"), ("198.51.100.0/24", "250 2.0.0 *")] {
        let mut server = Server::smtp();
        server.bare_newline_networks = vec![(network.parse().unwrap(), Reject)];
        let mut client = begin(&mut server).await;
        client.hold("C: DATA\nS: 354 *").await;
        client.send(b"a\nb\r\n.\r\n").await;
        client.expect(reply, network).await;
    }
}
