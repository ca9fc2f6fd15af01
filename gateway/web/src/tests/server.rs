//! Routing, logins and limits, as a client sees them on a connection.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use securanet_gateway::{
    listener::connection::{Connection, DrainHandle, Protocol},
    login::{Authenticator, LoginSettings, make_verifiers},
    model::directory::{Account, DirectoryCommand},
};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, DuplexStream},
    time::Instant,
};

use super::*;

const PASSWORD: &str = "correct horse";

/// Responds with its path, the account and the body of the request.
struct Echo {
    path: &'static str,
    needs_login: bool,
}

impl Service for Echo {
    fn name(&self) -> &'static str {
        "echo"
    }

    fn route(&self, _method: &Method, path: &str) -> Option<Route> {
        path.starts_with(self.path).then_some(Route { needs_login: self.needs_login, body_bytes_max: 4 })
    }

    fn respond(&self, request: Request) -> BoxFuture<'_, Response> {
        let account = request.login.map(|login| login.account.address.to_string()).unwrap_or_default();
        Box::pin(async move {
            Response::text(StatusCode::OK, format!("{} {account}{}", self.path, request.body.escape_ascii()))
        })
    }
}

struct Client {
    io: BufReader<DuplexStream>,
    drain: DrainHandle,
    /// The head of the last response.
    head: String,
}

impl Client {
    fn connect(store: &Arc<TestStore>, trusted: bool) -> Self {
        let services = [("/open/first", false), ("/open", false), ("/private", true)]
            .map(|(path, needs_login)| Arc::new(Echo { path, needs_login }) as Arc<dyn Service>);
        let web = Web::new(Authenticator::new(store.client(), LoginSettings::default()).unwrap(), services.into());
        let (near, far) = tokio::io::duplex(256 * 1024);
        let (drain, shutdown) = DrainHandle::new();
        tokio::spawn(Arc::new(web).serve(Connection { trusted, ..Connection::over(far, shutdown) }));
        Self { io: BufReader::new(near), drain, head: String::new() }
    }

    /// The status and the body of the response; `closed` if there is none.
    async fn send(&mut self, bytes: &str) -> String {
        self.io.write_all(bytes.as_bytes()).await.unwrap();
        self.head.clear();
        while !self.head.ends_with("\r\n\r\n") {
            if self.io.read_line(&mut self.head).await.unwrap() == 0 {
                return "closed".to_owned();
            }
        }
        let size = self.head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
        let mut body = vec![0; size.parse().unwrap()];
        self.io.read_exact(&mut body).await.unwrap();
        format!("{} {}", &self.head[9..12], String::from_utf8(body).unwrap()).trim_end().to_owned()
    }

    async fn log_in(&mut self, credentials: &str) -> String {
        self.send(&format!(
            "GET /private HTTP/1.1\r\nAuthorization: Basic {}\r\n\r\n",
            BASE64_STANDARD.encode(credentials)
        ))
        .await
    }
}

fn add_account(store: &TestStore, address: &str) -> Account {
    store.create_account(address, Some(make_verifiers(PASSWORD, false).unwrap()))
}

#[tokio::test]
async fn request_goes_to_the_first_service_with_a_route_if_its_body_fits() {
    let store = store();
    let too_large = "413 the request is larger than 4 bytes";
    for (target, rest, expected) in [
        ("/open/first", "\r\n", "200 /open/first"),
        ("/open/other?/private", "\r\n", "200 /open"),
        ("/other", "\r\n", "404 not found"),
        ("/open", "Content-Length: 4\r\n\r\nabcd", "200 /open abcd"),
        ("/open", "Content-Length: 5\r\n\r\nabcde", too_large),
        ("/open", "Content-Length: 5\r\nExpect: 100-continue\r\n\r\n", too_large),
        ("/open", "Content-Length: 9000000000\r\n\r\n", too_large),
        ("/open", "Transfer-Encoding: chunked\r\n\r\n2\r\nab\r\n2\r\ncd\r\n0\r\n\r\n", "200 /open abcd"),
        ("/open", "Transfer-Encoding: chunked\r\n\r\n2\r\nab\r\n3\r\ncde\r\n0\r\n\r\n", too_large),
        ("/open", &format!("Other: {}\r\n\r\n", "a".repeat(31 * 1024)), "200 /open"),
        // hyper checks the limit only between reads, so a somewhat larger head passes if it arrives at once.
        ("/open", &format!("Other: {}\r\n\r\n", "a".repeat(128 * 1024)), "431"),
    ] {
        let response = Client::connect(&store, true).send(&format!("POST {target} HTTP/1.1\r\n{rest}")).await;
        assert_eq!(response, expected, "{target} {rest:.80}");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_client_is_disconnected_after_the_time_for_head_or_body() {
    let store = store();
    for (bytes, expected, seconds) in [
        ("", "closed", 30),
        ("GET /open HTTP/1.1\r\n", "closed", 30),
        ("POST /open HTTP/1.1\r\nContent-Length: 4\r\n\r\nab", "408 the request did not arrive in time", 120),
    ] {
        let began = Instant::now();
        assert_eq!(Client::connect(&store, true).send(bytes).await, expected);
        assert_eq!(began.elapsed().as_secs(), seconds, "{bytes}");
    }
}

#[tokio::test(start_paused = true)]
async fn idle_connection_ends_at_once_when_the_node_drains() {
    let mut client = Client::connect(&store(), true);
    assert_eq!(client.send("GET /open HTTP/1.1\r\n\r\n").await, "200 /open");
    let began = Instant::now();
    client.drain.begin();
    assert_eq!(client.send("").await, "closed");
    assert!(began.elapsed() < Duration::from_secs(1));
}

/// RFC 7617 2.
#[tokio::test]
async fn each_request_of_a_connection_needs_its_own_credentials() {
    let store = store();
    add_account(&store, "ann@example.org");
    add_account(&store, "bob@example.org");
    let mut client = Client::connect(&store, true);
    for (user, password, expected) in [
        ("ann@example.org", PASSWORD, "200 /private ann@example.org"),
        ("ann@example.org", PASSWORD, "200 /private ann@example.org"),
        ("ann@example.org", "wrong horse", "401 authentication failed"),
        ("unknown@example.org", PASSWORD, "401 authentication failed"),
        ("BOB@example.org", PASSWORD, "200 /private bob@example.org"),
    ] {
        assert_eq!(client.log_in(&format!("{user}:{password}")).await, expected);
    }
    for rest in ["\r\n", "Authorization: Bearer a\r\n\r\n", "Content-Length: 5\r\n\r\nabcde"] {
        assert!(client.send(&format!("POST /private HTTP/1.1\r\n{rest}")).await.starts_with("401"), "{rest}");
        assert!(client.head.contains("www-authenticate: Basic realm=\"SecuraNET Mail\", charset=\"UTF-8\""), "{rest}");
    }
}

#[tokio::test]
async fn connection_without_privacy_gets_no_challenge_and_no_login() {
    let store = store();
    add_account(&store, "ann@example.org");
    let mut client = Client::connect(&store, false);
    assert!(client.log_in(&format!("ann@example.org:{PASSWORD}")).await.starts_with("403"));
    assert!(client.send("GET /private HTTP/1.1\r\n\r\n").await.starts_with("403"));
    assert!(!client.head.contains("www-authenticate"));
    assert_eq!(client.send("GET /open HTTP/1.1\r\n\r\n").await, "200 /open");
}

#[tokio::test]
async fn login_of_an_open_connection_ends_with_its_password() {
    let store = store();
    let account = add_account(&store, "ann@example.org");
    let credentials = format!("ann@example.org:{PASSWORD}");
    let mut client = Client::connect(&store, true);
    assert!(client.log_in(&credentials).await.starts_with("200"));
    store.change_directory(DirectoryCommand::SetPassword { account: account.id, password: None });
    let began = Instant::now();
    while client.log_in(&credentials).await.starts_with("200") {
        assert!(began.elapsed() < Duration::from_secs(20), "the old password is still accepted");
    }
    assert!(client.head.starts_with("HTTP/1.1 401"), "{}", client.head);
}
