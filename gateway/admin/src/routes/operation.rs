//! An operation of the API: a handler, its `#[utoipa::path]` attribute, and the conditions under which it is served.
//!
//! An [`Operation`] has no path or method of its own. The router and the description both read them from the
//! attribute, and a handler without one does not compile.

use axum::{extract::DefaultBodyLimit, middleware, routing::MethodRouter};
use utoipa::openapi::OpenApi;
use utoipa_axum::router::UtoipaMethodRouter;

use crate::{Api, guard};

/// Bytes of a JSON body: a list with ten thousand members of maximum length takes about three megabytes.
const JSON_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Bytes of a queue operation, which contains a few names.
const QUEUE_BODY_BYTES_MAX: usize = 64 * 1024;

/// Makes the [`Operation`] of a handler, which is named with its module.
///
/// It takes one handler, since `routes!` with several serves all their methods at each of their paths.
macro_rules! operation {
    ($($segment:ident)::+, $class:ident) => {
        $crate::routes::operation::Operation::new(
            &[$(stringify!($segment)),+],
            $crate::routes::operation::Class::$class,
            || utoipa_axum::routes!($($segment)::+),
        )
    };
}
pub(super) use operation;

/// Who may call an operation, and its limits. All classes but [`Class::Public`] are below `/v1` and need the token.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Class {
    /// For probes and scrapes: served to all peers, without a token.
    Public,
    /// Has the [deadline](guard::deadline), and a body of at most [`JSON_BYTES_MAX`].
    Timed,
    /// Has no overall timeout; each of its steps has its own. A JSON body has the default limit of axum, 2 MiB. An
    /// import is streamed, so the limit of the store is the only one that it needs.
    Untimed,
    /// Reads all shards, so it has no overall timeout; a body of at most [`QUEUE_BODY_BYTES_MAX`].
    WholeQueue,
}

/// A row of the [table](super::OPERATIONS).
pub(crate) struct Operation {
    /// Modules and name of the handler.
    handler: &'static [&'static str],
    pub(crate) class: Class,
    /// Whether the last parameter of the path may contain `/`.
    has_wildcard: bool,
    parts: fn() -> UtoipaMethodRouter<Api>,
}

impl Operation {
    /// Only for [`operation!`].
    pub(super) const fn new(
        handler: &'static [&'static str],
        class: Class,
        parts: fn() -> UtoipaMethodRouter<Api>,
    ) -> Self {
        Self { handler, class, has_wildcard: false, parts }
    }

    /// Lets the last parameter of the path contain `/`, as mailbox names do. OpenAPI has no notation for this.
    pub(super) const fn with_wildcard(self) -> Self {
        Self { has_wildcard: true, ..self }
    }

    /// Adds the operation and its schemas to a description. Its tag is the module of the handler.
    pub(crate) fn describe(&self, description: &mut OpenApi) {
        let (schemas, mut paths, _) = (self.parts)();
        let modules = self.handler.split_last().map(|(_, modules)| modules.join("::"));
        for operation in paths.paths.values_mut().flat_map(crate::description::operations) {
            operation.tags = operation.tags.take().or_else(|| modules.clone().map(|tag| vec![tag]));
        }
        description.paths.merge(paths);
        description.components.get_or_insert_default().schemas.extend(schemas);
    }

    /// The described path in the notation of the router, and the handler within the limits of its class.
    pub(super) fn routes(&self) -> impl Iterator<Item = (String, MethodRouter<Api>)> {
        let (_, paths, handler) = (self.parts)();
        let handler = self.class.limit(handler);
        paths.paths.into_keys().map(move |mut path| {
            if let Some(brace) = path.rfind('{').filter(|_| self.has_wildcard) {
                path.insert(brace + 1, '*');
            }
            (path, handler.clone())
        })
    }
}

impl Class {
    fn limit(self, handler: MethodRouter<Api>) -> MethodRouter<Api> {
        match self {
            Self::Public | Self::Untimed => handler,
            Self::Timed => handler.layer((middleware::from_fn(guard::deadline), DefaultBodyLimit::max(JSON_BYTES_MAX))),
            Self::WholeQueue => handler.layer(DefaultBodyLimit::max(QUEUE_BODY_BYTES_MAX)),
        }
    }
}
