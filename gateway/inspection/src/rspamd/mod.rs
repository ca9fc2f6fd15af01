//! The client for rspamd: `/checkv2` for messages, and the controller for training. Bodies are sent in chunks.

use std::{collections::BTreeMap, convert::Infallible};

use bytes::Bytes;
use futures::{SinkExt, StreamExt, channel::mpsc};
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::{Request, StatusCode, body::Frame, client::conn::http1, header::HeaderValue};
use hyper_util::rt::TokioIo;
use securanet_gateway::{
    inspection::{Finding, Rule, Stage, one_line},
    model::screening::Action,
    store::Content,
};
use serde::{Deserialize, de::IgnoredAny};
use tokio::task::JoinSet;

use crate::filter::{
    Outcome, Transaction,
    link::{Failure, Link, REPLY_BYTES_MAX, connect},
};

/// The server checks authentication itself.
const SETTINGS: &str = r#"{"groups_disabled":["spf","dkim","dmarc","arc","policies"]}"#;
const GTUBE: &str = concat!("XJS*C4JDBQADN1.NSBN3*2IDNEN*", "GTUBE-STANDARD-ANTI-UBE-TEST-EMAIL*C.34X");
/// Recipients in a request; rspamd limits the size of its head.
const RECIPIENTS_MAX: usize = 100;
/// The scores, in hundredths, from which the default policies use Junk and reject.
const JUNK_SCORE: i32 = 600;
const REJECT_SCORE: i32 = 1500;

/// One request. Dropping it closes the connection.
struct Post {
    body: mpsc::Sender<Bytes>,
    exchange: JoinSet<Result<(StatusCode, Bytes), Failure>>,
}

impl Post {
    async fn begin(link: Link, path: &str, fields: &[(&'static str, &str)]) -> Result<Self, Failure> {
        let failed = |error: &dyn std::fmt::Display| Failure::Filter(format!("HTTP: {error}"));
        let (body, chunks) = mpsc::channel(1);
        let mut request = Request::post(path).header("Host", "rspamd");
        for (name, value) in fields {
            if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
                request = request.header(*name, value);
            }
        }
        let frames = StreamBody::new(chunks.map(|chunk| Ok::<_, Infallible>(Frame::data(chunk))));
        let request = request.body(frames).map_err(|error| failed(&error))?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(link)).await.map_err(|error| failed(&error))?;
        let mut exchange = JoinSet::new();
        exchange.spawn(async move {
            let response = async move {
                let (head, body) = sender.send_request(request).await.map_err(|error| failed(&error))?.into_parts();
                let body = Limited::new(body, REPLY_BYTES_MAX).collect().await.map_err(|error| failed(&error))?;
                Ok((head.status, body.to_bytes()))
            };
            let driving = async {
                drop(connection.await);
                std::future::pending().await
            };
            tokio::select! {
                response = response => response,
                never = driving => never,
            }
        });
        Ok(Self { body, exchange })
    }

    async fn write(&mut self, bytes: Bytes) -> Result<(), Failure> {
        if bytes.is_empty() || self.body.send(bytes).await.is_ok() {
            return Ok(());
        }
        self.finish().await.and(Err(Failure::Message("rspamd has replied before the end of the message".to_owned())))
    }

    async fn finish(&mut self) -> Result<(StatusCode, Bytes), Failure> {
        self.body.close_channel();
        self.exchange.join_next().await.and_then(Result::ok).unwrap_or_else(|| Err(Failure::invalid("none")))
    }
}

/// The scores of rspamd's actions for ordinary mail.
#[derive(Default)]
pub(crate) struct UsualThresholds;

/// The scan of one message.
pub(crate) struct Rspamd {
    post: Post,
    name: String,
}

impl Rspamd {
    pub(crate) async fn begin(
        link: Link,
        name: &str,
        transaction: &Transaction,
        _usual: &std::sync::Arc<UsualThresholds>,
    ) -> Result<Self, Failure> {
        let client = &transaction.client;
        let (address, sender) = (client.address.to_string(), transaction.opening.sender.to_string());
        let mut fields = vec![("Settings", SETTINGS), ("IP", &address), ("Helo", &client.helo), ("From", &sender)];
        fields.extend(transaction.client_name().await.map(|name| ("Hostname", name)));
        fields.extend(client.user.as_ref().map(|user| ("User", user.as_str())));
        fields.extend(client.tls.as_ref().map(|(version, _)| ("TLS-Version", version.as_str())));
        fields.extend(transaction.stages.iter().rev().take(RECIPIENTS_MAX).filter_map(|stage| match stage {
            Stage::Mail => None,
            Stage::Recipient(address, _) => Some(("Rcpt", address.as_str())),
            Stage::Data(id) => Some(("Queue-Id", id.as_str())),
        }));
        Ok(Self { post: Post::begin(link, "/checkv2", &fields).await?, name: name.to_owned() })
    }

    /// Returns the outcome after the last bytes.
    pub(crate) async fn write(&mut self, bytes: &[u8], is_last: bool) -> Result<Option<Outcome>, Failure> {
        self.post.write(Bytes::copy_from_slice(bytes)).await?;
        if !is_last {
            return Ok(None);
        }
        let (status, body) = self.post.finish().await?;
        if !status.is_success() {
            return Err(Failure::Filter(format!("HTTP status {status}")));
        }
        parse(&body, &self.name).map(Some)
    }
}

/// Checks that rspamd detects a text, and that it scans another message, which needs its redis too.
pub(crate) async fn test(
    address: &str,
    text: Option<&str>,
    _usual: &std::sync::Arc<UsualThresholds>,
) -> Result<(), Failure> {
    let scan = async |text: &str| {
        let post =
            Post::begin(connect(address).await?, "/checkv2", &[("Settings", SETTINGS), ("IP", "127.0.0.1")]).await?;
        let message = format!("From: test@filter.invalid\r\nSubject: Test of the filter\r\n\r\n{text}\r\n");
        Rspamd { post, name: String::new() }.write(message.as_bytes(), true).await
    };
    let found =
        scan(text.unwrap_or(GTUBE)).await?.is_some_and(|outcome| outcome.findings.iter().any(|one| one.is_abuse));
    if !found {
        return Err(Failure::Filter("the test text is not detected as spam".to_owned()));
    }
    scan("This message has enough different words for the statistics that rspamd keeps in its database.")
        .await
        .map(drop)
}

/// Trains the classifier. A message that it knows already, or cannot use, is no failure.
pub(crate) async fn learn(
    (address, password): (&str, &str),
    is_spam: bool,
    content: &dyn Content,
) -> Result<(), Failure> {
    let path = if is_spam { "/learnspam" } else { "/learnham" };
    let (mut post, mut at) = (Post::begin(connect(address).await?, path, &[("Password", password)]).await?, 0);
    while at < content.size_bytes() {
        let piece =
            content.read(at..content.size_bytes()).await.map_err(|error| Failure::Message(error.to_string()))?;
        at += piece.len().max(1) as u64;
        post.write(piece).await?;
    }
    match post.finish().await? {
        (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) => {
            Err(Failure::Filter("the password is refused".to_owned()))
        }
        (status, body) if status.is_server_error() => {
            Err(Failure::Filter(format!("HTTP status {status}: {}", one_line(&String::from_utf8_lossy(&body)))))
        }
        _ => Ok(()),
    }
}

#[derive(Deserialize)]
struct Scan {
    action: String,
    score: f64,
    #[serde(default)]
    symbols: BTreeMap<String, IgnoredAny>,
    /// The scores of rspamd's own actions.
    #[serde(default)]
    thresholds: BTreeMap<String, Option<f64>>,
}

pub(crate) fn parse(body: &[u8], name: &str) -> Result<Outcome, Failure> {
    let scan: Scan = serde_json::from_slice(body).map_err(|error| Failure::invalid(&one_line(&error.to_string())))?;
    #[allow(clippy::cast_possible_truncation, reason = "it is clamped")]
    let score = (scan.score * 100.0).round().clamp(-1e6, 1e6) as i32;
    // A rule can set an action regardless of the score.
    let threshold = scan.thresholds.get(&scan.action).copied().flatten();
    let is_forced = scan.symbols.contains_key("GTUBE") || threshold.is_none_or(|threshold| scan.score < threshold);
    let forced = |least| Rule::Score(if is_forced { score.max(least) } else { score });
    let rule = match scan.action.as_str() {
        "soft reject" => Rule::Fixed(Action::Defer, "soft reject of the filter"),
        _ if scan.symbols.is_empty() => return Err(Failure::Filter("the reply has no symbols".to_owned())),
        "no action" | "greylist" => Rule::Score(score),
        "add header" | "rewrite subject" => forced(JUNK_SCORE + 100),
        "reject" => forced(REJECT_SCORE + 100),
        other => return Err(Failure::invalid(&format!("unknown action {}", one_line(other)))),
    };
    let symbols: Vec<_> = scan.symbols.keys().map(String::as_str).collect();
    let finding = Finding::new(name, &format!("score {:.1} ({})", scan.score, symbols.join(" ")), rule);
    let is_abuse = matches!(rule, Rule::Score(score) if score >= JUNK_SCORE);
    Ok(Outcome { findings: vec![Finding { is_abuse, ..finding }], changes: Vec::new() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reply_without_symbols_or_with_an_unknown_action_is_no_result() {
        for (action, score, symbols, expected) in [
            ("no action", "-1.5", r#""A":{}"#, "Score(-150)"),
            ("add header", "7", r#""A":{}"#, "Score(700)"),
            ("add header", "6.2", r#""A":{}"#, "Score(620)"),
            ("add header", "0", r#""A":{}"#, "Score(700)"),
            ("reject", "15", r#""GTUBE":{}"#, "Score(1600)"),
            ("reject", "1e300", r#""A":{}"#, "Score(1000000)"),
            ("soft reject", "0", "", "Fixed(Defer"),
            ("no action", "0", "", "Filter"),
            ("no action", "null", r#""A":{}"#, "Filter"),
            ("explode", "0", r#""A":{}"#, "Filter"),
        ] {
            let thresholds = r#""thresholds":{"reject":15.0,"add header":6.0,"greylist":null}"#;
            let reply = format!(r#"{{"action":"{action}","score":{score},{thresholds},"symbols":{{{symbols}}}}}"#);
            let found = parse(reply.as_bytes(), "r").map(|outcome| outcome.findings[0].rule);
            assert!(format!("{found:?}").contains(expected), "{reply}: {found:?}");
        }
        assert!(parse(&b"[".repeat(100_000), "r").is_err());
    }
}
