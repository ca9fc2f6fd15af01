//! Files in the forms in which programs save them.

mod exports;
mod programs;

use encoding_rs::WINDOWS_1252;

use super::*;
use crate::contacts::{Contact, Field, vcard::VCard};

/// The unfolded lines of a card's content, one in each line.
fn content(card: &str) -> String {
    let unfolded = card.replace("\r\n ", "").replace(";CHARSET=UTF-8", "");
    let is_content = |line: &&str| !["BEGIN:", "VERSION:", "UID:", "END:"].iter().any(|start| line.starts_with(start));
    unfolded.lines().filter(is_content).collect::<Vec<_>>().join("\n")
}

/// Checks the cards of a file, and the remarks on it.
#[track_caller]
fn check(file: &str, cards: &[&str], remarks: &[&str]) {
    let read = read(file.as_bytes()).unwrap();
    assert_eq!(read.cards.iter().map(|card| content(card)).collect::<Vec<_>>(), cards, "{file}");
    assert_eq!(read.notes, remarks, "{file}");
}

fn lost(file: &str) -> Vec<usize> {
    let remarks = import(file.as_bytes(), None).unwrap().remarks;
    remarks.iter().filter(|remark| remark.is_lost_contact).map(|remark| remark.line).collect()
}

fn contacts(bytes: &[u8]) -> Vec<Contact> {
    read(bytes).unwrap().cards.iter().map(|card| VCard::parse(card).unwrap().contact()).collect()
}

fn summary(bytes: &[u8]) -> Vec<String> {
    let fields = [Field::Name, Field::Email, Field::Mobile, Field::Company];
    contacts(bytes).iter().map(|contact| fields.map(|field| contact.get(field)).join("|")).collect()
}

const FILES: [&str; 14] = [
    "Title,First Name,Last Name,Company,Mobile Phone,E-mail Address,E-mail Type\nDr.,Jörg,Weiß,\"A, B\",+1 2,j@x.example,SMTP\n",
    "\"Vorname\";\"Nachname\";\"Firma\";\"Mobiltelefon\";\"E-Mail-Adresse\"\n\"Jörg\";\"Weiß\";\"A, B\";\"+1 2\";\"j@x.example\"\n;;;;\n",
    "First Name,Last Name,Organization Name,E-mail 1 - Label,E-mail 1 - Value,Phone 1 - Label,Phone 1 - Value\n\
     Jörg,Weiß,\"A, B\",* Work,j@x.example ::: k@x.example,Mobile,+1 2",
    "DISPLAY NAME\tPrimary Email\tMobile Number\tOrganization\n\n Jörg Weiß \tj@x.example\t+1 2\tA, B\n",
    "sep=;\nname;email;mobile;company\nJörg Weiß;j@x.example;'+1 2;A, B\n",
    "version: 1\n\n# A comment\ndn: cn=x\nobjectclass: person\ncn:: SsO2cmcg\n V2Vpw58=\nmail: j@x.example\nMobile: +1 2\no: A, B\n\n\
     dn: cn=list\ncn: list\nmember: cn=x\n",
    "BEGIN:VCARD\nVERSION:2.1\nFN;CHARSET=Windows-1252;ENCODING=QUOTED-PRINTABLE:J=F6rg Wei=DF\nORG:A\\, B\nTEL;CELL;VOICE:+1 2\n\
     EMAIL;PREF;INTERNET:j@x.example\nEND:VCARD\n",
    "begin:vcard\nversion:3.0\nn:Weiß;Jörg;;;\norg:A\\, B;\ntel;type=cell:+1 2\nitem1.email:j@x.exa\n mple\nend:vcard",
    "BEGIN:VCARD\nVERSION:4.0\nFN:Jörg Weiß\nORG:A\\, B\nTEL;VALUE=uri;TYPE=cell:tel:+1 2\nEMAIL:j@x.example\nEND:VCARD\n\n",
    "Lieferanten, Stand: 1. Mai;;;\n\"Liste;;;\n;;;\nName;Vorname;E-Mail;Handy;Firma\nWeiß;Jörg;j@x.example;=\"+1 2\";A, B\n",
    "#TYPE Selected.Microsoft.ActiveDirectory.Management.ADUser\n\"Name\",\"mail\",\"MobilePhone\",\"Company\"\n\
     \"Jörg Weiß\",\"j@x.example\",\"+1 2\",\"A, B\"\n",
    "E-Mail|Mobil|Firma\nJörg Weiß <j@x.example>|+1 2|A, B\nE-Mail|Mobil|Firma\n",
    "Name, Mobile, Company\n\"Jörg Weiß\" <j@x.example>, +1 2, \"A, B\" \n",
    "PHONE 1 - VALUE,phone 1 - type,e-mail 1 - value,Name,Organization 1 - Name\n+1 2,MOBILE,j@x.example,Jörg Weiß,\"A, B\"",
];

#[test]
fn each_format_gives_the_same_contact_in_each_encoding() {
    for file in FILES {
        for text in [file.to_owned(), format!("\r\n{}", file.replace('\n', "\r\n")), file.replace('\n', "\r")] {
            let utf16 = |text: &str, order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect::<Vec<_>>();
            for bytes in [
                text.clone().into_bytes(),
                format!("\u{feff}{text}").into_bytes(),
                WINDOWS_1252.encode(&text).0.into_owned(),
                utf16(&format!("\u{feff}{text}"), u16::to_le_bytes),
                utf16(&text, u16::to_be_bytes),
                format!("\u{feff}{text}").chars().flat_map(|c| u32::from(c).to_le_bytes()).collect(),
            ] {
                assert_eq!(summary(&bytes), ["Jörg Weiß|j@x.example|+1 2|A, B"], "{text}");
            }
        }
    }
}

#[test]
fn problem_is_reported_with_its_column_or_line() {
    for (file, cause) in [
        ("Nimi,Osoite\na,b\n", "\"Nimi\", \"Osoite\""),
        ("Name,Email\nDoe, John,j@x.example\n", "line 2 has values after the last column \"Email\""),
        ("dn: a\ncn:: !\n", "line 2: the value is not base64"),
        ("PK\x03\x04\0\0", "not text"),
        (" \n", "empty"),
        ("Name,Email\nAnn,a@x.example\n\"Bob,b@x.example\nEve,e@x.example\n", "line 3: a quote is not closed"),
        ("Name,Notes\nAnn,\"a\nb\"\nBob,\"c\n\"Eve\",d\n", "line 4: a quote is not closed"),
        ("Name,Email\n\"Ann,\"a@x.example\"\n", "line 2: a quote is not closed"),
        ("\"Name,Email\nAnn,a@x.example\n", "line 1: a quote is not closed"),
        (format!("Name,Email\nAnn{}x", ",".repeat(500)).as_str(), "line 2 has more than 500 columns"),
    ] {
        assert!(read(file.as_bytes()).unwrap_err().0.contains(cause), "{file}");
    }
}

#[test]
fn each_row_and_value_that_is_left_out_is_named_with_its_line() {
    let file =
        "Staff\nName,Email,Shoe size,Empty,Birthday,Phone,Notes\nAnn,ann,38,,1980-02-30,4.91511E+11,\"a\nb\"\n,,40,\n";
    let remarks = [
        r#"line 1: "Staff" is above the header in line 2, and is skipped"#,
        r#"line 3: the values of unknown columns are left out: "Shoe size""#,
        r#"line 3: column "Email": "ann" is left out: it is not a mail address"#,
        r#"line 3: column "Birthday": "1980-02-30" is left out: it is not a date such as 1980-04-12"#,
        r#"line 3: column "Phone": "4.91511E+11" is left out: a spreadsheet has rounded this number"#,
        r#"line 5: the values of unknown columns are left out: "Shoe size""#,
        "line 5: the contact is left out: it has no name, no company, no address and no telephone number",
    ];
    check(file, &["FN:Ann\nN:Ann;;;;\nNOTE:a\\nb"], &remarks);
    assert_eq!(lost(file), [5]);
    assert_eq!(lost(&format!("{}BEGIN:VCARD\nFN:cut", FILES[8])), [9]);
    assert_eq!(lost("dn: cn=a\ncn: a\n\ncn: b\n"), [4]);
    assert_eq!(lost("Ann,ann@x.example\nName,Email\nBob,bob@x.example\n"), [1]);
    assert_eq!(
        lost("dn: cn=a\nchangetype: modify\nreplace: sn\nsn: A\n-\n\nsearch: 2\nresult: 4 Size limit exceeded\n"),
        [1, 8]
    );
    assert_eq!(lost(&format!("dn: cn=a\ncn: a\n{}", "mobile: 1\n".repeat(1000))), [1]);
}

#[test]
fn namesakes_and_people_with_one_address_get_different_uids_in_any_order() {
    let rows =
        ["Jan Meier,,+49 1,", "Jan Meier,,+49 2,", "Ida,o@x.example,,", "Otto,o@x.example,,", "Otto,o@x.example,,son"];
    let uids = |rows: &[&str]| {
        let cards = read(format!("Name,Email,Phone,Notes\n{}", rows.join("\n")).as_bytes()).unwrap().cards;
        let uids = cards.iter().map(|card| VCard::parse(card).unwrap().uid().unwrap().to_owned());
        uids.collect::<std::collections::BTreeSet<_>>()
    };
    assert_eq!(uids(&rows).len(), 5);
    assert_eq!(uids(&rows), uids(&rows.into_iter().rev().chain(rows).collect::<Vec<_>>()));
    assert!(uids(&["Jan Meier,,+49 (2),new", "IDA,O@x.example,+49 3,"]).is_subset(&uids(&rows)));
    check(
        "Name\nAnn\nAnn\n",
        &["FN:Ann\nN:Ann;;;;"],
        &["line 3: the contact is the same as in line 2, and is imported once"],
    );
}

#[test]
fn uid_of_a_row_is_that_of_the_person_in_its_card() {
    let file = "Name,First Name,Last Name,E-mail 1 - Value,E-mail 2 - Label,E-mail 2 - Value,Phone\n\
        \"B; I\\\",,,a@x.example,,,\n,Ida,Weiß,a@x.example,* Home,B@x.example,\n,,,,,c@x.example,1\nOtto,,,,,,2\n";
    let cards = read(file.as_bytes()).unwrap().cards;
    assert_eq!(cards.len(), 4);
    for text in cards {
        let card = VCard::parse(&text).unwrap();
        let expected = identity::uid(&format!("0\n{}", identity::person(&card.contact())));
        assert_eq!(card.uid(), Some(expected.as_str()), "{text}");
    }
}

#[test]
fn guessed_encoding_is_named_and_can_be_replaced() {
    let file = b"Name;Ort\nAnn;Ulm\nPawe\xb3;\xa3\xf3d\x9f\n";
    let remarks = read(file).unwrap().notes;
    assert!(
        remarks[0].starts_with(r#"line 3: this is not UTF-8, so it is read as windows-1252: "Pawe³""#),
        "{remarks:?}"
    );
    let named = import(file, TextEncoding::named("Windows-1250")).unwrap();
    assert!(named.remarks.is_empty() && named.cards[1].text.contains("Paweł") && named.cards[1].text.contains("Łódź"));
    assert!(import(file, Some(TextEncoding::UTF_8)).unwrap_err().0.starts_with("line 3 is not UTF-8"));
    assert_eq!(summary(b"Name\nJ\xc3\xb6rg\nJ\xfcrgen\n"), ["Jörg|||", "Jürgen|||"]);
    let card = b"BEGIN:VCARD\nVERSION:3.0\nFN:Pawe\xb3\nEND:VCARD\n";
    assert!(read(card).unwrap().notes[0].starts_with("line 3: this is not UTF-8"));
    assert!(import(card, TextEncoding::named("latin2")).unwrap().cards[0].text.contains("Paweł"));
}

#[test]
fn oversized_photo_costs_the_photo_and_not_the_card() {
    let photo = format!("PHOTO;ENCODING=b;TYPE=JPEG:/9j/{}", "A".repeat(3 << 20));
    let file = format!(
        "BEGIN:VCARD\nVERSION:3.0\nUID:a\nFN:Ann\nN:Ann;;;;\n{photo}\nLOGO;VALUE=uri:https://x.example/\nEND:VCARD\n"
    );
    let remark = "line 1: the photo of 3073 KiB is left out: the card may have 1024 KiB";
    check(&file, &["FN:Ann\nN:Ann;;;;\nLOGO;VALUE=uri:https://x.example/"], &[remark]);
}

#[test]
fn list_of_addresses_needs_no_header() {
    let list =
        "\"Brandt, Ida\" <ida@x.example>; otto@x.example,\nEva Falk <mailto:eva@x.example>, jan@x.example (Jan)\n";
    let expected = [
        "Brandt, Ida|ida@x.example||",
        "otto@x.example|otto@x.example||",
        "Eva Falk|eva@x.example||",
        "Jan|jan@x.example||",
    ];
    assert_eq!(summary(list.as_bytes()), expected);
    assert_eq!(summary(format!("E-Mail\n{list}").as_bytes()), expected);
    assert_eq!(lost("ida@x.example\nOtto Falk\n"), [2]);
}

#[test]
fn order_of_day_and_month_follows_the_dates_and_else_the_language() {
    for (file, birthday, remark) in [
        ("Name,Birthday\nA,4/12/1980\nB,4/13/1980", "BDAY:1980-04-12", ""),
        ("Name,Birthday\nA,4/12/1980\nB,13/4/1980", "BDAY:1980-12-04", ""),
        ("Name,Birthday\nA,4/12/1980 12:00:00 AM", "BDAY:1980-04-12", "guessed to begin with the month"),
        ("Nom,Anniversaire\nA,04/12/1980", "BDAY:1980-12-04", "guessed to begin with the day"),
        ("Name,Birthday\nA,4. 12. 1980", "BDAY:1980-12-04", ""),
        ("Name,Birthday\nA,19800412", "BDAY:1980-04-12", ""),
        ("Name,Birthday\nA,--02-29", "BDAY;X-APPLE-OMIT-YEAR=1604:1604-02-29", ""),
        ("Name,Birthday\nA,12.4.80", "BDAY;X-APPLE-OMIT-YEAR=1604:1604-04-12", "it has no century"),
        ("Name,Birthday\nA,0/0/00", "N:A;;;;", ""),
    ] {
        let Cards { cards, notes } = read(file.as_bytes()).unwrap();
        assert_eq!(content(&cards[0]).lines().last(), Some(birthday), "{file}");
        assert!(notes.concat().contains(remark) && notes.is_empty() == remark.is_empty(), "{file}: {notes:?}");
    }
}

#[test]
fn formula_and_line_break_stay_text_in_each_format() {
    let mut contact = Contact::default();
    contact.add(Field::Name, "=HYPERLINK(\"x\")\r\nEMAIL:evil@x.example\nmail: evil@x.example");
    contact.add(Field::Note, "one\nEND:VCARD\n\ndn: cn=evil");
    contact.add(Field::Email, "j@x.example");
    let files =
        [csv::write([contact.clone()].into_iter()), ldif::write([contact.clone()].into_iter()), contact.to_vcard("u")];
    assert!(files[0].contains("\n\"'=HYPERLINK(\"\"x\"\") EMAIL"));
    for file in files {
        let [read] = &contacts(file.as_bytes())[..] else { panic!("{file}") };
        for field in [Field::Name, Field::Note, Field::Email] {
            assert!(read.all(field).eq(contact.all(field)), "{file}");
        }
    }
}

/// Tries each 29th change; `SECURANET_LONG_TESTS=1` tries all.
#[test]
fn changed_files_are_refused_or_give_valid_cards() {
    let step = if std::env::var_os("SECURANET_LONG_TESTS").is_some() { 1 } else { 29 };
    for file in FILES {
        let changes = (0..file.len()).flat_map(|at| b"\n\r\";:,= \\\xff".map(|byte| (at, byte)));
        for (at, byte) in changes.step_by(step) {
            let bytes = [&file.as_bytes()[..at], &[byte], &file.as_bytes()[at + 1..]].concat();
            crate::fuzz::fuzz_contacts(&bytes);
        }
    }
}
