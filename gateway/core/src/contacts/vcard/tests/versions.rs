//! The conversion between vCard 3 and 4.

use super::*;

/// Lines of version 4 and of version 3, each of which is converted to the other.
pub(super) const BOTH_WAYS: [(&str, &str); 31] = [
    ("KIND:group|MEMBER:urn:uuid:1", "X-ADDRESSBOOKSERVER-KIND:group|X-ADDRESSBOOKSERVER-MEMBER:urn:uuid:1"),
    ("KIND:org|ORG:A\\, B;C", "X-ABShowAs:COMPANY|ORG:A\\, B;C"),
    ("BDAY:19850412|REV:20200102T030405Z", "BDAY:1985-04-12|REV:2020-01-02T03:04:05Z"),
    ("BDAY:--0229", "BDAY;X-APPLE-OMIT-YEAR=1604:1604-02-29"),
    ("BDAY:19531015T231000-0600", "BDAY:1953-10-15T23:10:00-06:00"),
    ("BDAY:1985-04", "X-VCARD4-BDAY:1985-04"),
    ("BDAY;VALUE=text:about 1800", "X-VCARD4-BDAY;VALUE=text:about 1800"),
    ("ANNIVERSARY:20100612", "item1.X-ABDATE:2010-06-12|item1.X-ABLabel:_$!<Anniversary>!$_"),
    (
        "ITEM1.TEL:1|ITEM1.X-ABLabel:Boat|ANNIVERSARY:--0612",
        "ITEM1.TEL:1|ITEM1.X-ABLabel:Boat|item2.X-ABDATE;X-APPLE-OMIT-YEAR=1604:1604-06-12|\
         item2.X-ABLabel:_$!<Anniversary>!$_",
    ),
    ("a.X-ABDATE:2001-02-03|a.X-ABLabel:Name day", "a.X-ABDATE:2001-02-03|a.X-ABLabel:Name day"),
    ("RELATED;TYPE=spouse;VALUE=text:Li\\, Wei", "item1.X-ABRELATEDNAMES:Li\\, Wei|item1.X-ABLabel:_$!<Spouse>!$_"),
    ("RELATED;TYPE=mother,parent;VALUE=text:Eva", "item1.X-ABRELATEDNAMES:Eva|item1.X-ABLabel:_$!<Mother>!$_"),
    ("RELATED;TYPE=friend,neighbor:urn:uuid:1", "item1.X-ABRELATEDNAMES:urn:uuid:1|item1.X-ABLabel:friend\\, neighbor"),
    ("RELATED;VALUE=text:Eva", "item1.X-ABRELATEDNAMES:Eva|item1.X-ABLabel:_$!<Other>!$_"),
    ("a.RELATED;VALUE=text:Eva|a.X-ABLabel:Coach", "a.X-ABRELATEDNAMES:Eva|a.X-ABLabel:Coach"),
    (
        "GENDER:O;two-spirit|PRONOUNS:they|LANG;PREF=1:de",
        "X-GENDER:O;two-spirit|X-VCARD4-PRONOUNS:they|X-VCARD4-LANG;TYPE=PREF:de",
    ),
    ("EMAIL;TYPE=work;PREF=1:a@x|EMAIL;PREF=2:b@x", "EMAIL;TYPE=work,PREF:a@x|EMAIL;X-VCARD4-PREF=2:b@x"),
    ("PHOTO:data:image/png;base64,iVBORw==", "PHOTO;ENCODING=b;TYPE=PNG:iVBORw=="),
    ("LOGO;MEDIATYPE=image/gif:https://x.example/a,b", "LOGO;VALUE=uri;TYPE=GIF:https://x.example/a,b"),
    ("KEY:data:application/pgp-keys;base64,QUJD", "KEY;ENCODING=b;TYPE=PGP:QUJD"),
    ("GEO:geo:52.5,-13.4", "GEO:52.5;-13.4"),
    ("TZ:Europe/Berlin|TZ;VALUE=utc-offset:-0030", "TZ;VALUE=text:Europe/Berlin|TZ:-00:30"),
    (
        "ADR;TYPE=home;LABEL=\"^'Elm^' 1; a^^n^nBonn, DE\":;;Elm 1;Bonn;;;",
        "ADR;TYPE=home:;;Elm 1;Bonn;;;|LABEL;TYPE=home:\"Elm\" 1\\; a^n\\nBonn\\, DE",
    ),
    ("ADR:;;A;;;;|item1.ADR;LABEL=B:;;B;;;;", "ADR:;;A;;;;|item1.ADR:;;B;;;;|item1.LABEL:B"),
    ("ADR;TYPE=work;LABEL=Ulm:;;;;;;", "LABEL;TYPE=work:Ulm"),
    ("ADR;GEO=\"geo:1,2\":;;A;;;;", "ADR;X-VCARD4-GEO=\"geo:1,2\":;;A;;;;"),
    ("ADR;X-VCARD3-TYPE=parcel:;;A;;;;", "ADR;TYPE=parcel:;;A;;;;"),
    ("X-VCARD3-CLASS:PRIVATE|X-VCARD3-SORT-STRING:Li", "CLASS:PRIVATE|SORT-STRING:Li"),
    (
        "TITLE;ALTID=1;LANGUAGE=de:Chef|TITLE;ALTID=1;LANGUAGE=en:Boss",
        "TITLE;X-VCARD4-ALTID=1;LANGUAGE=de:Chef|X-VCARD4-TITLE;X-VCARD4-ALTID=1;LANGUAGE=en:Boss",
    ),
    ("NOTE:C:\\\\new\\nü\\, b|CATEGORIES:a\\,b,c", "NOTE:C:\\\\new\\nü\\, b|CATEGORIES:a\\,b,c"),
    ("X-A;X-B=\"a;b:c\",d:e\\;f;g|IMPP:xmpp:a@x", "X-A;X-B=\"a;b:c\",d:e\\;f;g|IMPP:xmpp:a@x"),
];

fn to_three(lines: &str) -> String {
    content(&VCard::parse(&card("4.0", lines)).unwrap().into_text(Version::Three), &[])
}

fn to_four(lines: &str) -> String {
    content(&VCard::parse(&card("3.0", lines)).unwrap().into_text(Version::Four), &[])
}

fn named(lines: &str) -> String {
    format!("FN:A B|N:B;A;;;|{lines}")
}

#[test]
fn value_has_a_form_in_each_version() {
    for (four, three) in BOTH_WAYS {
        assert_eq!(to_three(&named(four)), named(three));
        assert_eq!(to_four(&named(three)), named(four));
    }
}

#[test]
fn other_forms_of_version_4_are_understood() {
    for (four, three) in [
        ("TEL;VALUE=uri;TYPE=\"cell,voice\":tel:+1-2%233", "TEL;TYPE=cell,voice:+1-2#3"),
        ("EMAIL:c@x|EMAIL;PREF=3:b@x|EMAIL;PREF=2:a@x", "EMAIL;TYPE=PREF:a@x|EMAIL;X-VCARD4-PREF=3:b@x|EMAIL:c@x"),
        ("PHOTO;VALUE=URI:data:;base64\\,/9j/4A==", "PHOTO;ENCODING=b;TYPE=JPEG:/9j/4A=="),
        ("LOGO:data:image/svg+xml,%3Ca%3E", "LOGO;ENCODING=b;TYPE=SVG+XML:PGE+"),
        ("BDAY;VALUE=DATE:--04-12", "BDAY;X-APPLE-OMIT-YEAR=1604:1604-04-12"),
        ("ADR;LABEL=\"a\\nb\":;;a;b", "ADR:;;a;b;;;|LABEL:a\\nb"),
        ("KIND:GROUP", "X-ADDRESSBOOKSERVER-KIND:group"),
        ("RELATED;TYPE=x-coach;VALUE=text:Eva", "item1.X-ABRELATEDNAMES;TYPE=x-coach:Eva|item1.X-ABLabel:x-coach"),
    ] {
        assert_eq!(to_three(&named(four)), named(three));
    }
}

#[test]
fn other_forms_of_version_3_are_understood() {
    for (three, four) in [
        ("EMAIL;type=INTERNET;type=WORK;type=pref:a@x", "EMAIL;TYPE=WORK;PREF=1:a@x"),
        ("BDAY;value=date:1604-06-26|REV:2021-05-02T21:03:37.622Z", "BDAY:--0626|REV:20210502T210337Z"),
        ("BDAY:in May|X-GENDER:Female", "BDAY;VALUE=text:in May|GENDER:F"),
        ("URL;CHARSET=UTF-8:http\\://x.example/ü", "URL:http://x.example/ü"),
        ("PHOTO;ENCODING=B:/9j/|  4A==", "PHOTO:data:image/jpeg;base64,/9j/4A=="),
        ("PHOTO;VALUE=URI:DATA:IMAGE/JPEG;BASE64\\,/9j/4A==", "PHOTO:data:image/jpeg;base64,/9j/4A=="),
        ("AGENT;VALUE=uri:mailto:a@x", "RELATED;VALUE=uri;TYPE=agent:mailto:a@x"),
        ("a.X-ABDATE:20100612|a.X-ABLABEL:_$!<Anniversary>!$_|X-ANNIVERSARY:2010-06-12", "ANNIVERSARY:20100612"),
        (
            "a.X-ABDATE:2001-02-03|a.X-ABLabel:_$!<Anniversary>!$_|ANNIVERSARY;VALUE=DATE:2010-06-12",
            "a.X-ABDATE:2001-02-03|a.X-ABLabel:_$!<Anniversary>!$_|ANNIVERSARY:20100612",
        ),
        (
            "ADR;TYPE=home:;;A;;;;|ADR;TYPE=work:;;B;;;;|LABEL;TYPE=WORK:b|LABEL;TYPE=HOME:a",
            "ADR;TYPE=home;LABEL=a:;;A;;;;|ADR;TYPE=work;LABEL=b:;;B;;;;",
        ),
    ] {
        assert_eq!(to_four(&named(three)), named(four));
    }
}

#[test]
fn text_of_version_4_has_only_the_required_escapes() {
    let (four, three) = (r"NOTE:a; b\\; c\, d\n|TEL:1;2|ORG:A\; B;C", r"NOTE:a\; b\\\; c\, d\n|TEL:1\;2|ORG:A\; B;C");
    assert_eq!(to_four(&named(three)), named(four));
    assert_eq!(to_three(&named(four)), named(three));
    assert_eq!(to_three(&named(three)), named(three));
    assert_eq!(to_four(&named(r#"NOTE:a\: \"b\" c\\:\d|ORG:A\: B"#)), named(r#"NOTE:a: "b" c\\:\d|ORG:A: B"#));
}

#[test]
fn version_3_has_one_name_with_five_components() {
    for (four, shown) in [
        ("FN:Team|KIND:group", "Team;;;;"),
        ("FN:Acme|ORG:Acme", ";;;;"),
        ("FN:A|N:Ruiz;Ana;;;;Gil;II", "Ruiz Gil;Ana;;;II"),
        ("FN:A|N;ALTID=1;PHONETIC=ipa:li;wei;;;|N;ALTID=1:李;伟;;;|N;ALTID=1;LANGUAGE=en:Li;Wei;;;", "李;伟;;;"),
    ] {
        let three = to_three(four);
        let card = VCard::parse(&card("3.0", &three)).unwrap();
        assert!(card.lines.iter().filter(|line| line.name == "N").map(|line| &line.value).eq([shown]), "{three}");
        assert_eq!(to_four(&three), four);
    }
}

#[test]
fn change_by_a_client_of_version_3_wins_over_what_is_carried() {
    for (four, old, new, expected) in [
        ("GEO:geo:1,2,30;u=5", "A B", "A B", "GEO:geo:1,2,30;u=5"),
        ("GEO:geo:1,2,30;u=5", ":1;2", ":3;4", "GEO:geo:3,4"),
        ("ADR:;;;Ulm;;;;;;;1;Elm", "A B", "A B", "ADR:;;;Ulm;;;;;;;1;Elm"),
        ("ADR:;;;Ulm;;;;;;;1;Elm", "1 Elm", "2 Oak", "ADR:;;2 Oak;Ulm;;;"),
        ("GENDER:O;x|GEO:geo:1,2,3", "O;x", "O\\;x", "GENDER:O;x|GEO:geo:1,2,3"),
        ("GEO:geo:1,2,3", "1;2", "1\\;2", "GEO:geo:1,2,3"),
        ("BDAY:1985", "1985", "1985|BDAY:1985-04-12", "X-VCARD4-BDAY:1985|BDAY:19850412"),
        ("BDAY:--0412", ":1604-", ":1985-", "BDAY:19850412"),
        ("ANNIVERSARY:20100612", "06-12", "07-13", "ANNIVERSARY:20100713"),
        ("RELATED;TYPE=friend;VALUE=text:Eva", "Friend", "Spouse", "RELATED;TYPE=spouse;VALUE=text:Eva"),
        ("TEL;PREF=1:1|TEL;PREF=2:2", ";TYPE=PREF:1|TEL", ":1|TEL;TYPE=pref", "TEL:1|TEL;PREF=1:2"),
        ("TEL;PREF=1:1|TEL;PREF=2:2", ";TYPE=PREF", "", "TEL:1|TEL:2"),
        ("TEL;PREF=1:1|TEL:2", "TEL:2", "TEL;PREF=1:2", "TEL:1|TEL;PREF=1:2"),
    ] {
        assert_eq!(to_four(&to_three(&named(four)).replace(old, new)), named(expected));
    }
    assert_eq!(to_four(&to_three("FN:Li").replace(":Li;;", ":Li;Wei;")), "FN:Li|N:Li;Wei;;;");
}

#[test]
fn carried_name_cannot_end_the_card() {
    let lines = named("X-VCARD4-END:VCARD|X-VCARD4-UID:other|X-VCARD4-VERSION:3.0");
    assert_eq!(to_four(&lines), lines);
}
