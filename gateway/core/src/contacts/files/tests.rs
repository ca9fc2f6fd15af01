//! Files in the forms in which programs save them.

use super::*;

fn contacts(bytes: &[u8]) -> Vec<Contact> {
    read(bytes).unwrap().cards.iter().map(|card| VCard::parse(card).unwrap().contact()).collect()
}

fn summary(bytes: &[u8]) -> Vec<String> {
    let fields = [Field::Name, Field::Email, Field::Mobile, Field::Company];
    contacts(bytes).iter().map(|contact| fields.map(|field| contact.get(field)).join("|")).collect()
}

const FILES: [&str; 9] = [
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
    ] {
        assert!(read(file.as_bytes()).unwrap_err().0.contains(cause), "{file}");
    }
    let notes = read(b"Name,Email,Shoe size,Empty\nAnn,ann,38,\n,,40,\n").unwrap().notes;
    assert_eq!(
        notes,
        [
            "these columns are not imported: \"Shoe size\"",
            "line 2, column \"Email\": \"ann\" is not an address",
            "line 3 is skipped: it has no name and no address"
        ]
    );
    let cut = read(format!("{}BEGIN:VCARD\nFN:cut", FILES[8]).as_bytes()).unwrap();
    assert!(cut.cards.len() == 1 && cut.notes[0].starts_with("card 2 is skipped"));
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

#[test]
fn changed_files_are_refused_or_give_valid_cards() {
    for file in FILES {
        for at in 0..file.len() {
            for byte in *b"\n\r\";:,= \\\xff" {
                let bytes = [&file.as_bytes()[..at], &[byte], &file.as_bytes()[at + 1..]].concat();
                crate::fuzz::fuzz_contacts(&bytes);
            }
        }
    }
}
