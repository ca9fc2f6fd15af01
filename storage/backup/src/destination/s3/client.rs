//! Sends signed requests to a bucket, with deadlines and retries.
//!
//! It uses only the HTTP client and the signer of `object_store`, whose stores cannot list versions. So nothing here reads
//! `AWS_*` variables or instance metadata.

use std::{
    error::Error,
    fs,
    ops::Range,
    time::{Duration, Instant},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures::StreamExt;
use hyper::{Method, StatusCode};
use md5::{Digest, Md5};
use object_store::{
    Certificate, ClientOptions,
    aws::{AwsAuthorizer, AwsCredential},
    client::{HttpClient, HttpConnector, HttpRequest, HttpRequestBody, ReqwestConnector},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::{
    runtime::{Builder, Handle, Runtime},
    sync::watch,
    time::{sleep, timeout},
};

use super::{
    BucketSettings,
    xml::{self, Fault},
};
use crate::BackupError;

/// No retry begins after this time, except the first: the writer tries again later, and a command has a user waiting.
const RETRY_PERIOD: Duration = Duration::from_secs(20);
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// The longest wait for a response or its next bytes, besides the time for the upload.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The slowest transfer that succeeds: eight requests share 1 Mbit/s.
const BYTES_PER_SECOND_MIN: u64 = 16 << 10;
/// A page of a listing has 1,000 keys of at most 1 KiB.
const XML_BYTES_MAX: u64 = 8 << 20;
/// Of a server's text in a message.
const QUOTED_CHARACTERS_MAX: usize = 200;

/// The characters that a signature needs encoded.
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');

/// A request that may be sent more than once.
#[derive(Default)]
pub(super) struct Request {
    pub(super) method: Method,
    /// Empty for the bucket itself.
    pub(super) key: String,
    pub(super) query: Vec<(&'static str, String)>,
    /// Not empty.
    pub(super) range: Option<Range<u64>>,
    pub(super) only_if_new: bool,
    pub(super) body: Bytes,
}

pub(super) struct Response {
    pub(super) status: StatusCode,
    pub(super) body: Bytes,
    pub(super) fault: Fault,
}

impl Response {
    pub(super) fn is_not_implemented(&self) -> bool {
        self.status == StatusCode::NOT_IMPLEMENTED || self.fault.code == "NotImplemented"
    }

    fn is_temporary(&self) -> bool {
        let codes = ["RequestTimeout", "ConditionalRequestConflict", "OperationAborted", "BadDigest"];
        matches!(self.status.as_u16(), 408 | 429 | 500 | 502..=504) || codes.contains(&self.fault.code.as_str())
    }

    /// The cause of a refusal, and its remedy if there is a usual one.
    pub(super) fn cause(&self) -> String {
        let Fault { code, message, region } = &self.fault;
        let cause = match code.as_str() {
            "" => format!("HTTP status {}", self.status),
            // The server's messages for these can quote the credentials.
            "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "InvalidToken" | "ExpiredToken" => {
                format!("{code}: check credentials_file")
            }
            "RequestTimeTooSkewed" => format!("{code}: correct the clock of this machine"),
            "NoSuchBucket" => format!("{code}: create the bucket, or correct url"),
            // Some servers name their region in every error, so only the code shows that it is the cause.
            "PermanentRedirect" | "AuthorizationHeaderMalformed" | "InvalidRegion" => match region.as_str() {
                "" => format!("{code}: check region and endpoint"),
                region => format!("{code}: set region = \"{region}\""),
            },
            _ => format!("{code}: {message}"),
        };
        printable(&cause)
    }
}

pub(super) struct Client {
    /// Of the bucket.
    pub(super) url: String,
    region: String,
    credential: AwsCredential,
    http: HttpClient,
    is_cancelled: watch::Sender<bool>,
    handle: Handle,
    /// Present until the client is dropped.
    runtime: Option<Runtime>,
}

impl Client {
    pub(super) fn new(settings: &BucketSettings) -> Result<Self, BackupError> {
        let url = settings.url()?;
        let credentials = &settings.credentials;
        credentials.check()?;
        let credential = AwsCredential {
            key_id: credentials.key_id.clone(),
            secret_key: credentials.secret.as_str().to_owned(),
            token: credentials.token.as_ref().map(|token| token.as_str().to_owned()),
        };
        let http = ReqwestConnector::default().connect(&options(settings, &url)?).map_err(|error| {
            BackupError::Settings(format!("TLS cannot be set up: {}; check ca_file", root_cause(&error)))
        })?;
        let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("backup-s3").enable_all().build();
        let runtime = runtime.map_err(|error| BackupError::Local(format!("the S3 client cannot start: {error}")))?;
        Ok(Self {
            url,
            region: settings.region().to_owned(),
            credential,
            http,
            is_cancelled: watch::channel(false).0,
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }

    /// The last response, which may be a refusal.
    pub(super) fn send(&self, request: &Request) -> Result<Response, BackupError> {
        let mut cancelled = self.is_cancelled.subscribe();
        self.handle.block_on(async {
            tokio::select! {
                biased;
                _ = cancelled.wait_for(|is_cancelled| *is_cancelled) => Err(BackupError::Stopped),
                response = self.retry(request) => response,
            }
        })
    }

    pub(super) fn cancel(&self) {
        self.is_cancelled.send_replace(true);
    }

    async fn retry(&self, request: &Request) -> Result<Response, BackupError> {
        let start = Instant::now();
        let mut pause = FIRST_PAUSE;
        loop {
            let result = self.exchange(self.sign(request)?, request).await;
            let is_final = result.as_ref().is_ok_and(|response| !response.is_temporary());
            if is_final || (pause > FIRST_PAUSE && start.elapsed() + pause > RETRY_PERIOD) {
                return result.map_err(|cause| BackupError::Destination(format!("{}: {cause}", self.url)));
            }
            sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    fn sign(&self, request: &Request) -> Result<HttpRequest, BackupError> {
        let mut url = self.url.clone();
        if !request.key.is_empty() {
            url = format!("{url}/{}", utf8_percent_encode(&request.key, IN_PATH));
        }
        for (at, (name, value)) in request.query.iter().enumerate() {
            let separator = if at == 0 { '?' } else { '&' };
            url = format!("{url}{separator}{name}={}", utf8_percent_encode(value, IN_QUERY));
        }
        let mut builder = hyper::Request::builder().method(request.method.clone()).uri(url);
        if request.method == Method::PUT {
            // Object Lock demands a checksum, and this is the only one that all servers know.
            builder = builder.header("content-md5", STANDARD.encode(Md5::digest(&request.body[..])));
            builder = builder.header("content-length", request.body.len());
        }
        if request.only_if_new {
            builder = builder.header("if-none-match", "*");
        }
        if let Some(range) = &request.range {
            builder = builder.header("range", format!("bytes={}-{}", range.start, range.end - 1));
        }
        let invalid = |cause: String| BackupError::Destination(format!("{}: invalid request: {cause}", self.url));
        let body = HttpRequestBody::from(request.body.clone());
        let mut signed = builder.body(body).map_err(|error| invalid(root_cause(&error)))?;
        let authorizer = AwsAuthorizer::new(&self.credential, "s3", &self.region);
        authorizer.try_authorize(&mut signed, None).map_err(|error| invalid(root_cause(&error)))?;
        Ok(signed)
    }

    async fn exchange(&self, signed: HttpRequest, request: &Request) -> Result<Response, String> {
        let response = timeout(time_for(request.body.len() as u64), self.http.execute(signed)).await;
        let response = response.map_err(|_| "no response in time")?.map_err(|error| root_cause(&error))?;
        let status = response.status();
        let bytes_max = XML_BYTES_MAX.max(request.range.as_ref().map_or(0, |range| range.end - range.start));
        let deadline = Instant::now() + time_for(bytes_max);
        let mut stream = response.into_body().bytes_stream();
        let mut body = Vec::new();
        while let Some(part) = timeout(SILENCE_MAX, stream.next()).await.map_err(|_| "the response stalled")? {
            body.extend_from_slice(&part.map_err(|error| root_cause(&error))?);
            if body.len() as u64 > bytes_max {
                return Err(format!("the response has more than {bytes_max} bytes"));
            }
            if Instant::now() > deadline {
                return Err("the response is too slow".to_owned());
            }
        }
        let fault = if status.is_success() { Fault::default() } else { xml::fault(&body) };
        Ok(Response { status, body: body.into(), fault })
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // A plain drop waits for the threads, which panics in an async context.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

fn options(settings: &BucketSettings, url: &str) -> Result<ClientOptions, BackupError> {
    let mut options = ClientOptions::new().with_timeout_disabled();
    if url.starts_with("http:") {
        // Plain HTTP must stay on loopback. Only a proxy of our own turns off that of `http_proxy`; this one is never used.
        options = options.with_proxy_url(url).with_proxy_excludes("localhost,127.0.0.0/8,::1");
        options = options.with_allow_http(true).with_no_system_certificates(true);
    }
    let Some(file) = &settings.ca_file else { return Ok(options) };
    let wrong = |cause: String| BackupError::Settings(format!("ca_file {}: {cause}", file.display()));
    let pem = fs::read(file).map_err(|error| wrong(error.to_string()))?;
    let certificates = Certificate::from_pem_bundle(&pem).map_err(|error| wrong(root_cause(&error)))?;
    if certificates.is_empty() {
        return Err(wrong("it has no PEM certificate".to_owned()));
    }
    Ok(certificates.into_iter().fold(options.with_no_system_certificates(true), ClientOptions::with_root_certificate))
}

fn time_for(bytes: u64) -> Duration {
    SILENCE_MAX + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN)
}

fn root_cause(mut error: &dyn Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    printable(&error.to_string())
}

fn printable(text: &str) -> String {
    let plain = |character: char| if character.is_ascii_graphic() { character } else { ' ' };
    text.chars().take(QUOTED_CHARACTERS_MAX).map(plain).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn region_is_the_remedy_only_if_it_is_the_cause() {
        let cause = |code: &str, region: &str| {
            let fault = Fault { code: code.to_owned(), message: "Refused.".to_owned(), region: region.to_owned() };
            Response { status: StatusCode::BAD_REQUEST, body: Bytes::new(), fault }.cause()
        };
        assert_eq!(cause("AccessDenied", "eu-1"), "AccessDenied: Refused.");
        assert_eq!(cause("InvalidRegion", "eu-1"), "InvalidRegion: set region = \"eu-1\"");
        assert_eq!(cause("PermanentRedirect", ""), "PermanentRedirect: check region and endpoint");
    }
}
