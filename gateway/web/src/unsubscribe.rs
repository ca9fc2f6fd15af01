//! The link with which a member leaves a distribution list (RFC 8058). Only POST changes something, because scanners follow
//! links.

use securanet_gateway::{
    mail::unsubscribe::{PATH, Tokens},
    model::{StoreError, directory::DirectoryReply, protection::ProtectionCommand},
    store::{BoxFuture, client::StoreClient},
};

use crate::{Method, Request, Response, Route, Service, StatusCode, escape};

/// The service.
pub struct Unsubscribe(pub StoreClient);

impl Unsubscribe {
    async fn answer(&self, request: &Request) -> Result<Response, StoreError> {
        let token = request.uri.path().strip_prefix(PATH).unwrap_or_default();
        let Some((list, member)) = Tokens::of(&self.0).await?.read(token) else {
            return Ok(Response::text(
                StatusCode::NOT_FOUND,
                "this link is not valid; use the whole link of the message",
            ));
        };
        let shown_list = escape(&list.to_string());
        let shown_member = escape(&member.to_string());
        if request.method != Method::POST {
            return Ok(page(&format!(
                "<p>Remove {shown_member} from the list {shown_list}?</p>\n<form method=\"post\">\
                 <button name=\"List-Unsubscribe\" value=\"One-Click\">Unsubscribe</button></form>"
            )));
        }
        let command = ProtectionCommand::Unsubscribe { list: list.clone(), member: member.clone() };
        if let DirectoryReply::Refused(refusal) = self.0.directory(command.into()).await? {
            tracing::info!(%list, %member, %refusal, "member not unsubscribed");
            return Ok(Response::text(StatusCode::CONFLICT, "this list is managed elsewhere: write to its postmaster"));
        }
        tracing::info!(%list, %member, "member unsubscribed");
        Ok(page(&format!("<p>{shown_member} gets no more mail from the list {shown_list}.</p>")))
    }
}

impl Service for Unsubscribe {
    fn name(&self) -> &'static str {
        "unsubscribe"
    }

    fn route(&self, method: &Method, path: &str) -> Option<Route> {
        let is_own = path.starts_with(PATH) && [Method::GET, Method::HEAD, Method::POST].contains(method);
        is_own.then_some(Route { needs_login: false, body_bytes_max: 4096 })
    }

    fn respond(&self, request: Request) -> BoxFuture<'_, Response> {
        Box::pin(async move { self.answer(&request).await.unwrap_or_else(|error| Response::unavailable(&error)) })
    }
}

fn page(content: &str) -> Response {
    let page = format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta name=\"viewport\" content=\"width=device-width\">\n\
         <title>Unsubscribe</title>\n{content}\n</html>\n"
    );
    Response::new(StatusCode::OK, "text/html; charset=utf-8", page)
}
