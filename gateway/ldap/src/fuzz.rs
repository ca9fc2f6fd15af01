//! Fuzz targets for the parsers of this crate. Each must not panic, and checks what it accepts.

use securanet_gateway::{
    contacts::{Contact, Field, Index},
    model::source::{Mapping, SourceKind},
};

use crate::{
    entry::Entry,
    grammar::{
        ber::Header,
        filter::Filter,
        incoming::{Message, Operation},
        response::{Body, Response},
    },
    schema::Schema,
    server::matching::Matcher,
};

/// A response of a server: it survives a round trip, and its entry can be interpreted.
pub fn fuzz_response(data: &[u8]) {
    let Ok(response) = Response::decode(data) else { return };
    assert_eq!(Response::decode(&response.encode()).as_ref(), Ok(&response));
    if let (Body::Entry(raw), Ok(schema)) =
        (&response.body, Schema::new(SourceKind::ActiveDirectory, &Mapping::default()))
    {
        let names = Entry::read(raw, &schema).map(|entry| entry.login_names).unwrap_or_default();
        assert!(names.iter().all(|name| !name.contains(char::is_control)), "a login name is part of a key");
    }
}

/// The text of a filter: its encoding is one complete element.
pub fn fuzz_filter(data: &[u8]) {
    let Ok(filter) = Filter::parse(&String::from_utf8_lossy(data)) else { return };
    let encoded = filter.encode();
    assert!(matches!(Header::parse(&encoded), Ok(Some(header)) if header.total_bytes == encoded.len()));
}

/// A request of a client: the needles of its filter exclude no card that the filter matches.
pub fn fuzz_request(data: &[u8]) {
    let Ok(Message { operation: Operation::Search(Some(search)), .. }) = Message::decode(data) else { return };
    let matcher = Matcher::new(&search.filter);
    let index = index();
    let is_candidate = matcher.needles().is_none_or(|needles| needles.iter().any(|needle| needle.is_in(&index)));
    assert!(is_candidate || matcher.matches(&index) != Some(true));
}

pub(crate) fn index() -> Index {
    let mut contact = Contact::default();
    for (field, value) in [
        (Field::GivenName, "Péter"),
        (Field::Surname, "Number 2"),
        (Field::Email, "user2@corp.example"),
        (Field::Alias, "info@corp.example"),
        (Field::Mobile, "+49 (30) 5550-123"),
        (Field::Department, "Sales"),
    ] {
        contact.add(field, value);
    }
    Index::of(&contact.named())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grammar::{control::Control, response::Outcome};

    /// Calls a target with each prefix of an input, and with each of its bytes replaced by each of these.
    fn mutate(input: &[u8], replacements: &[u8], target: fn(&[u8])) {
        for at in 0..input.len() {
            target(&input[..at]);
            for byte in replacements {
                target(&[&input[..at], &[*byte], &input[at + 1..]].concat());
            }
        }
    }

    #[test]
    fn changed_responses_are_refused_or_survive_round_trip() {
        let entry = crate::entry::tests::raw(
            "CN=Ann,DC=x",
            "objectGUID: 1234|objectClass: user|proxyAddresses: SMTP:a@x.example|proxyAddresses: X500:/o=a|\
             sAMAccountName: ann|pwdLastSet: 9223372036854775807|mDBOverHardQuotaLimit: 99999999999999999",
        );
        let done = Body::Done(0x65, Outcome { code: 49, text: "data 52e".to_owned() });
        let controls =
            vec![Control::Paging { size: 1, cookie: vec![1] }, Control::DirSync { has_more: true, cookie: vec![2] }];
        for (body, controls) in [(Body::Entry(entry), Vec::new()), (done, controls)] {
            let response = Response { id: 300, body, controls };
            assert_eq!(Response::decode(&response.encode()).as_ref(), Ok(&response));
            mutate(&response.encode(), &[0, 1, 4, b'-', 0x30, 0x7f, 0x80, 0x81, 0x84, 0xff], fuzz_response);
        }
    }

    #[test]
    fn requests_survive_round_trip_and_changed_ones_are_refused_or_read() {
        use crate::grammar::request::{Request, Search};
        let filter = Filter::parse("(&(!(a:dn:1.2:=b))(|(anr=pe nu)(cn=*a*b)(sn>=n)(mail=u*x*))(o=*))").unwrap();
        let search = Search::below("ou=contacts", filter.clone(), &["cn"]);
        let encoded =
            Request::Search(&search, &[Control::Paging { size: 5, cookie: vec![1] }, Control::Notification]).encode(7);
        let message = Message::decode(&encoded).unwrap();
        assert!(message.has_unsupported_control && message.paging == Some((5, vec![1])));
        assert!(matches!(message.operation, Operation::Search(Some(search)) if search.filter == filter));
        for input in [encoded, Request::Bind("a", b"b").encode(1)] {
            mutate(&input, &[0, 1, 4, b' ', 0x30, 0x7f, 0x80, 0x81, 0x84, 0xa0, 0xa1, 0xa2, 0xff], fuzz_request);
        }
    }

    #[test]
    fn changed_filters_are_refused_or_encoded() {
        let filter = r"(&(objectClass=user)(|(cn=a*b\2a*)(sn>=é))(!(userAccountControl:dn:1.2.840:=2)))";
        mutate(filter.as_bytes(), b"()&|!=*\\:<~ \xff", fuzz_filter);
    }
}
