//! HTTP/1.1 on a connection of a listener.

use std::{convert::Infallible, sync::Arc, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::{
    StatusCode,
    body::{Body, Incoming},
    http::request::Parts,
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::sign::CertifiedKey;
use securanet_gateway::{
    listener::connection::{Connection, LoginNotifier, Protocol, Refusal},
    login::{Authenticator, SaslContext},
    store::BoxFuture,
};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{sleep, timeout},
};

use crate::{Request, Response, Route, Service, basic::Logins, metric};

/// Time for the head of a request; also the idle timeout.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// Size of the head of a request.
const HEAD_BYTES_MAX: usize = 32 * 1024;
/// Time for the body of a request: a megabyte at 70 kbit/s.
const BODY_TIMEOUT: Duration = Duration::from_secs(120);
/// After this time a connection ends with its current request, which gets the same time again. So a client that does not
/// read cannot keep it.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(600);
/// Memory for the large bodies of all requests; further ones wait.
const BODIES_BYTES_MAX: usize = 128 * 1024 * 1024;
/// A body up to this size does not count, so it never waits.
const SMALL_BODY_BYTES: usize = 16 * 1024;

/// The protocol of the listener.
pub struct Web {
    authenticator: Arc<Authenticator>,
    services: Vec<Arc<dyn Service>>,
    bodies: Semaphore,
}

/// What the requests of a connection share.
struct Client {
    logins: Logins,
    notifier: LoginNotifier,
    key: Option<Arc<CertifiedKey>>,
}

impl Web {
    /// A request goes to the first service that has a route for it.
    #[must_use]
    pub fn new(authenticator: Arc<Authenticator>, services: Vec<Arc<dyn Service>>) -> Self {
        Self { authenticator, services, bodies: Semaphore::new(BODIES_BYTES_MAX) }
    }

    async fn respond(&self, client: &Client, request: hyper::Request<Incoming>) -> Response {
        let routed = |service| Some((service, Service::route(service, request.method(), request.uri().path())?));
        let (name, response) = match self.services.iter().map(Arc::as_ref).find_map(routed) {
            Some((service, route)) => {
                (service.name(), self.pass(client, service, route, request).await.unwrap_or_else(|refusal| refusal))
            }
            None => ("none", Response::text(StatusCode::NOT_FOUND, "not found")),
        };
        metric::request(name, response.0.status());
        response
    }

    async fn pass(
        &self,
        client: &Client,
        service: &dyn Service,
        route: Route,
        request: hyper::Request<Incoming>,
    ) -> Result<Response, Response> {
        let (head, body) = request.into_parts();
        let mut login = None;
        if route.needs_login {
            match client.logins.check(&self.authenticator, &head.headers).await {
                Ok(checked) => login = Some(checked),
                Err(refusal) => return Err(discard(body, &head.headers, refusal).await),
            }
            client.notifier.logged_in();
        }
        if body.size_hint().lower() > route.body_bytes_max as u64 {
            return Err(discard(body, &head.headers, service.too_large(&head.method, route.body_bytes_max)).await);
        }
        let read = timeout(BODY_TIMEOUT, self.read(body, route.body_bytes_max)).await;
        let read =
            read.map_err(|_| Response::text(StatusCode::REQUEST_TIMEOUT, "the request did not arrive in time"))?;
        let (body, _memory) = read.map_err(|error| match error.is::<LengthLimitError>() {
            true => service.too_large(&head.method, route.body_bytes_max),
            false => Response::text(StatusCode::BAD_REQUEST, error),
        })?;
        let Parts { method, uri, headers, .. } = head;
        Ok(service.respond(Request { method, uri, headers, body, login, key: client.key.clone() }).await)
    }

    async fn read(
        &self,
        body: Incoming,
        bytes_max: usize,
    ) -> Result<(Bytes, SemaphorePermit<'_>), Box<dyn std::error::Error + Send + Sync>> {
        let size_bytes = body.size_hint().exact().map_or(Ok(bytes_max), usize::try_from)?;
        let memory = self.bodies.acquire_many(size_bytes.saturating_sub(SMALL_BODY_BYTES).try_into()?).await?;
        Ok((Limited::new(body, bytes_max).collect().await?.to_bytes(), memory))
    }
}

/// Reads some of the body of a refused request: most clients read no response before they have sent it.
async fn discard(body: Incoming, headers: &hyper::HeaderMap, refusal: Response) -> Response {
    const BYTES_MAX: usize = 8 * 1024 * 1024;
    if !headers.contains_key(hyper::header::EXPECT) && body.size_hint().lower() <= BYTES_MAX as u64 {
        let mut body = Limited::new(body, BYTES_MAX);
        drop(timeout(HEAD_TIMEOUT, async { while let Some(Ok(_)) = body.frame().await {} }).await);
    }
    refusal
}

impl Protocol for Web {
    fn name(&self) -> &'static str {
        "https"
    }

    fn serve(self: Arc<Self>, connection: Connection) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let logins = Logins::new(SaslContext::of(&connection));
            let Connection { stream, tls, shutdown, login_notifier, .. } = connection;
            let key = tls.zip(stream.tls()).and_then(|(tls, info)| tls.key_for(info.server_name.as_deref()));
            let client = Client { logins, notifier: login_notifier, key };
            let service = service_fn(|request| async { Ok::<_, Infallible>(self.respond(&client, request).await.0) });
            let mut builder = http1::Builder::new();
            builder.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_buf_size(HEAD_BYTES_MAX);
            let mut serving = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
            tokio::select! {
                _ = serving.as_mut() => return,
                () = shutdown.draining() => {}
                () = sleep(CONNECTION_AGE_MAX) => {}
            }
            serving.as_mut().graceful_shutdown();
            drop(timeout(CONNECTION_AGE_MAX, serving).await);
        })
    }

    fn refusal(&self, _why: Refusal) -> &'static str {
        "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nRetry-After: 10\r\nContent-Length: 0\r\n\r\n"
    }
}
