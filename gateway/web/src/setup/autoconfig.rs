//! Thunderbird's autoconfig (draft-ietf-mailmaint-autoconfig), which Evolution, KMail and many phone apps read too.

use hyper::StatusCode;
use securanet_gateway::model::Address;

use super::{Endpoint, Endpoints, XML};
use crate::{Response, escape};

pub(super) fn respond(endpoints: &Endpoints, address: Option<&Address>) -> Response {
    let user = address.map_or_else(|| "%EMAILADDRESS%".to_owned(), |address| escape(&address.to_string()));
    let domain = address.map_or("%EMAILDOMAIN%", |address| address.domain().as_str());
    let login = format!("<username>{user}</username>");
    let server = |element: &str, kind: &str, endpoint: &Endpoint, more: &str| {
        let Endpoint { host, port, is_implicit_tls } = endpoint;
        let socket = if *is_implicit_tls { "SSL" } else { "STARTTLS" };
        format!(
            "<{element} type=\"{kind}\"><hostname>{host}</hostname><port>{port}</port><socketType>{socket}</socketType>\
             <authentication>password-cleartext</authentication>{login}{more}</{element}>\n"
        )
    };
    let mail = [
        ("incomingServer", "imap", &endpoints.imap),
        ("incomingServer", "pop3", &endpoints.pop3),
        ("outgoingServer", "smtp", &endpoints.submission),
    ];
    let mail: String =
        mail.iter().filter_map(|(element, kind, at)| Some(server(element, kind, at.as_ref()?, ""))).collect();
    let carddav = endpoints.https.iter().map(|https| {
        let url = https.url("/dav/");
        format!("<addressBook type=\"carddav\">{login}<authentication>http-basic</authentication><serverURL>{url}</serverURL></addressBook>\n")
    });
    let ldap = endpoints
        .ldap
        .iter()
        .map(|(ldap, base)| server("addressBook", "ldap", ldap, &format!("<baseDN>{base}</baseDN>")));
    let books: String = carddav.chain(ldap).collect();
    let body = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<clientConfig version=\"1.1\">\n<emailProvider id=\"{domain}\">\n\
         <domain>{domain}</domain><displayName>{domain}</displayName><displayShortName>{domain}</displayShortName>\n\
         {mail}</emailProvider>\n{books}</clientConfig>\n"
    );
    Response::new(StatusCode::OK, XML, body)
}
