//! The client for rspamd: `/checkv2` for messages, and the controller for training. Bodies are sent in chunks.

mod scan;

use std::convert::Infallible;

use bytes::Bytes;
use futures::{SinkExt, StreamExt, channel::mpsc};
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::{Request, StatusCode, body::Frame, client::conn::http1, header::HeaderValue};
use hyper_util::rt::TokioIo;
use securanet_gateway::{
    mail::inspection::{Finding, Rule, Stage, one_line},
    model::screening::Action,
    store::Content,
};
use tokio::task::JoinSet;

pub(crate) use self::scan::Scan;
use crate::filter::{
    Outcome, Transaction,
    link::{Failure, Link, REPLY_BYTES_MAX, connect},
};

const GTUBE: &str = concat!("XJS*C4JDBQADN1.NSBN3*2IDNEN*", "GTUBE-STANDARD-ANTI-UBE-TEST-EMAIL*C.34X");
/// Recipients in a request; rspamd limits the size of its head.
const RECIPIENTS_MAX: usize = 100;
/// A failure for a smaller message is not taken for `max_message`.
const LIMITED_BYTES_MIN: usize = 64 * 1024;

/// One request. Dropping it closes the connection.
struct Post {
    body: mpsc::Sender<Bytes>,
    exchange: JoinSet<Result<(StatusCode, Bytes), Failure>>,
    has_response: bool,
}

impl Post {
    async fn begin(link: Link, path: &str, fields: &[(&'static str, &str)]) -> Result<Self, Failure> {
        let failed = |error: &dyn std::fmt::Display| Failure::Filter(format!("HTTP: {error}"));
        let (body, chunks) = mpsc::channel(1);
        let mut request = Request::post(path).header("Host", "rspamd");
        for (name, value) in fields {
            let value = HeaderValue::from_bytes(value.as_bytes());
            request = request.header(*name, value.map_err(|_| Failure::Message(format!("invalid {name}")))?);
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
        Ok(Self { body, exchange, has_response: false })
    }

    async fn write(&mut self, bytes: Bytes) -> Result<(), Failure> {
        if bytes.is_empty() || self.body.send(bytes).await.is_ok() {
            return Ok(());
        }
        Err(match self.finish().await?.0 {
            StatusCode::PAYLOAD_TOO_LARGE => too_large(),
            _ => Failure::Message("rspamd has replied before the end of the message".to_owned()),
        })
    }

    /// Ends a request to `/checkv2`.
    async fn scan(&mut self) -> Result<Scan, Failure> {
        let (status, body) = self.finish().await?;
        let cause = || format!("HTTP status {status}: {}", one_line(&String::from_utf8_lossy(&body)));
        match status {
            _ if status.is_success() => Scan::parse(&body),
            StatusCode::PAYLOAD_TOO_LARGE => Err(too_large()),
            _ => Err(Failure::Filter(cause())),
        }
    }

    async fn finish(&mut self) -> Result<(StatusCode, Bytes), Failure> {
        self.body.close_channel();
        let ended = self.exchange.join_next().await.and_then(Result::ok);
        let response = ended.unwrap_or_else(|| Err(Failure::invalid("none")));
        self.has_response |= response.is_ok();
        response
    }
}

fn too_large() -> Failure {
    Failure::Limit("the message is larger than rspamd's max_message".to_owned())
}

/// The scan of one message.
pub(crate) struct Rspamd {
    post: Post,
    name: String,
    address: String,
    /// The queue ID; `None` in a test.
    mail: Option<String>,
    sent_bytes: usize,
    is_client_unknown: bool,
}

impl Rspamd {
    /// `address`: that of `link`. No `Settings` field is sent, because it would replace the administrator's rules.
    pub(crate) async fn begin(
        link: Link,
        name: &str,
        transaction: &Transaction,
        address: &str,
    ) -> Result<Self, Failure> {
        let client = &transaction.client;
        let client_address = client.address.to_string();
        let sender = transaction.opening.sender.to_string();
        let mut fields = vec![("IP", client_address.as_str()), ("Helo", &client.helo), ("From", &sender)];
        fields.extend(transaction.client_name().await.map(|name| ("Hostname", name)));
        fields.extend(client.user.as_ref().map(|user| ("User", user.as_str())));
        fields.extend(client.tls.as_ref().map(|(version, _)| ("TLS-Version", version.as_str())));
        // rspamd cannot parse `Postmaster` without a domain, and adds 8 points for a broken header.
        let postmaster = format!("postmaster@{}", transaction.hostname);
        let mut mail = None;
        let mut recipients = Vec::new();
        for stage in &transaction.stages {
            match stage {
                Stage::Mail => {}
                Stage::Recipient(address, _) if !address.contains('@') => {
                    recipients.push(("Rcpt", postmaster.as_str()))
                }
                Stage::Recipient(address, _) => recipients.push(("Rcpt", address.as_str())),
                Stage::Data(id) => mail = Some(id.clone()),
            }
        }
        fields.extend(recipients.into_iter().take(RECIPIENTS_MAX));
        fields.extend(mail.as_deref().map(|id| ("Queue-Id", id)));
        let post = Post::begin(link, "/checkv2", &fields).await?;
        Ok(Self {
            post,
            name: name.to_owned(),
            address: address.to_owned(),
            mail,
            sent_bytes: 0,
            is_client_unknown: client.is_unknown(),
        })
    }

    /// Returns the outcome after the last bytes.
    pub(crate) async fn write(&mut self, bytes: &[u8], is_last: bool) -> Result<Option<Outcome>, Failure> {
        let scan = match self.pass_on(bytes, is_last).await {
            Ok(Some(scan)) => scan.with_unknown_client(self.is_client_unknown),
            Ok(None) => return Ok(None),
            Err(failure) => return Err(self.cause_of(failure).await),
        };
        let usual = if scan.is_unusual() { self.usual_action(scan.score).await } else { None };
        let finding = scan.finding(&self.name, usual)?;
        if let Some(mail) = &self.mail {
            let is_by_rule = matches!(finding.rule, Rule::Fixed(..));
            let action = one_line(&scan.action);
            let symbols = scan.deciding_symbols(is_by_rule);
            tracing::info!(
                mail,
                filter = self.name,
                action,
                is_by_rule,
                score = scan.score,
                symbols,
                "message scanned"
            );
        }
        Ok(Some(Outcome { findings: vec![finding], ..Outcome::default() }))
    }

    async fn pass_on(&mut self, bytes: &[u8], is_last: bool) -> Result<Option<Scan>, Failure> {
        self.sent_bytes += bytes.len();
        self.post.write(Bytes::copy_from_slice(bytes)).await?;
        if is_last { self.post.scan().await.map(Some) } else { Ok(None) }
    }

    /// Above `max_message`, rspamd closes the connection without a reply. Only another scan tells that from an outage.
    async fn cause_of(&self, failure: Failure) -> Failure {
        let may_be_limit =
            matches!(failure, Failure::Filter(_)) && !self.post.has_response && self.sent_bytes >= LIMITED_BYTES_MIN;
        if may_be_limit && self.scan_with_score(0.0).await.is_ok() {
            return Failure::Limit(format!("rspamd refuses this message, see its max_message ({failure})"));
        }
        failure
    }

    /// The action that rspamd's thresholds give for a score; version 3.4 does not send its thresholds.
    async fn usual_action(&self, score: f64) -> Option<Action> {
        let requested = self.scan_with_score(score).await.and_then(|scan| {
            let is_given = (scan.score - score).abs() < 0.01;
            is_given.then(|| scan.requested()).ok_or_else(|| Failure::invalid("another score than the given one"))
        });
        let report =
            |error: &Failure| tracing::warn!(filter = self.name, %error, "thresholds unknown, its action holds");
        requested.inspect_err(report).ok()
    }

    /// Scans an empty message with one symbol of this score.
    async fn scan_with_score(&self, score: f64) -> Result<Scan, Failure> {
        let settings =
            format!(r#"{{"symbols_enabled":["GIVEN_SCORE"],"symbols":["GIVEN_SCORE"],"GIVEN_SCORE":{score:?}}}"#);
        let fields = [("Settings", settings.as_str()), ("Flags", "no_log,no_stat")];
        let mut post = Post::begin(connect(&self.address).await?, "/checkv2", &fields).await?;
        post.write(Bytes::from_static(b"Subject: Thresholds\r\n\r\n")).await?;
        post.scan().await
    }
}

/// Checks that rspamd detects a text, and that it scans another message, which needs its redis too.
pub(crate) async fn test(address: &str, text: Option<&str>) -> Result<(), Failure> {
    let scan = async |text: &str| {
        let post = Post::begin(connect(address).await?, "/checkv2", &[("IP", "127.0.0.1")]).await?;
        // The header is complete, so that only the text can make the message spam.
        let date = jiff::Timestamp::now().strftime("%a, %d %b %Y %H:%M:%S +0000");
        let message = format!(
            "From: test@filter.invalid\r\nTo: test@filter.invalid\r\nDate: {date}\r\n\
             Message-ID: <test@filter.invalid>\r\nSubject: Test of the filter\r\n\r\n{text}\r\n"
        );
        let mut rspamd = Rspamd {
            post,
            name: String::new(),
            address: address.to_owned(),
            mail: None,
            sent_bytes: 0,
            is_client_unknown: false,
        };
        rspamd.write(message.as_bytes(), true).await
    };
    let is_found = |one: &Finding| one.is_abuse || matches!(one.rule, Rule::Fixed(Action::Quarantine, _));
    if !scan(text.unwrap_or(GTUBE)).await?.is_some_and(|outcome| outcome.findings.iter().any(is_found)) {
        return Err(Failure::Filter("the test text is not detected as spam".to_owned()));
    }
    scan("This message has enough different words for the statistics that rspamd keeps in its database.")
        .await
        .map(drop)
        // A slow lookup in DNS has ended the scan; other messages are still checked.
        .or_else(|failure| if matches!(failure, Failure::Message(_)) { Ok(()) } else { Err(failure) })
}

/// Trains the classifier. A message that it knows already, or cannot use, is no failure.
pub(crate) async fn learn(address: &str, password: &str, is_spam: bool, content: &dyn Content) -> Result<(), Failure> {
    let path = if is_spam { "/learnspam" } else { "/learnham" };
    let mut post = Post::begin(connect(address).await?, path, &[("Password", password)]).await?;
    let mut at = 0;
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

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    /// Sends one response for each connection, after the end of the request.
    async fn serve(listener: TcpListener, responses: [(&str, &str); 2]) {
        for (status, body) in responses {
            let mut tcp = listener.accept().await.unwrap().0;
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n0\r\n\r\n") {
                assert_ne!(tcp.read_buf(&mut request).await.unwrap(), 0);
            }
            let response = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            tcp.write_all(response.as_bytes()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn error_status_for_a_large_message_is_no_limit() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let scanned = r#"{"action":"no action","score":0.0,"required_score":15.0,"symbols":{}}"#;
        let server = tokio::spawn(serve(listener, [("500 Error", "{}"), ("200 OK", scanned)]));
        let post = Post::begin(connect(&address).await.unwrap(), "/checkv2", &[]).await.unwrap();
        let mut rspamd =
            Rspamd { post, name: String::new(), address, mail: None, sent_bytes: 0, is_client_unknown: false };
        let failure = rspamd.write(&vec![b'a'; LIMITED_BYTES_MIN], true).await.err();
        assert!(matches!(failure, Some(Failure::Filter(_))), "{failure:?}");
        assert!(rspamd.scan_with_score(0.0).await.is_ok(), "another scan succeeds");
        server.await.unwrap();
    }
}
