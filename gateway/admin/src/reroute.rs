//! Destinations to which an operator may reroute mail: a domain or a configured route.
//!
//! Address literals are refused: if the node's settings forbid the host, all rerouted mail would bounce at once. A
//! route can name such a host and permits it explicitly.

use securanet_gateway::model::{
    DomainName,
    outbound::{Action, ROUTE_PREFIX},
};

use crate::ApiError;

/// Parses a destination into the form that the queue uses: a canonical domain name, or `route:NAME` with the name as it
/// is in the node files. `routes` are those of this node, if it delivers mail: mail for a missing route would never be
/// sent.
pub(crate) fn destination_of(text: &str, routes: Option<&[String]>) -> Result<String, ApiError> {
    let wrong = || {
        ApiError::unprocessable(format!("{text:?} is not a valid destination"))
            .remedy("use a domain, or route:NAME with a name from delivery.routing.routes in the node file")
    };
    let Some(name) = text.strip_prefix(ROUTE_PREFIX) else {
        return DomainName::parse(text).map(|domain| domain.as_str().to_owned()).map_err(|_| wrong());
    };
    let named = (1..=64).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    if !named {
        return Err(wrong());
    }
    match routes {
        Some(routes) if !routes.iter().any(|route| route == name) => {
            let known = match routes {
                [] => "it has no route with hosts: add one to delivery.routing.routes".to_owned(),
                routes => format!("it has route:{}", routes.join(", route:")),
            };
            Err(ApiError::unprocessable(format!("this node has no route {name:?} with hosts")).remedy(known))
        }
        _ => Ok(text.to_owned()),
    }
}

/// Warning about a route that this node cannot check.
pub(crate) fn warning(action: &Action, knows_routes: bool) -> Option<String> {
    match action {
        Action::Reroute(to) if to.starts_with(ROUTE_PREFIX) && !knows_routes => Some(format!(
            "this node delivers no mail and cannot check whether {to} exists: if no node has it, the mail stays queued \
             until it is rerouted again"
        )),
        _ => None,
    }
}
