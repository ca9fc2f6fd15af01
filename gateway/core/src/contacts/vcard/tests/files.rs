//! Files of cards, and vCard 2.1.

use encoding_rs::{SHIFT_JIS, UTF_8, WINDOWS_1251, WINDOWS_1252};

use super::*;

/// Lines of vCard 2.1, and the same in version 3.
pub(super) const OLD: [(&str, &str); 22] = [
    ("EMAIL;PREF;INTERNET:a@x|tel;work;Voice:1", "EMAIL;TYPE=PREF,INTERNET:a@x|TEL;TYPE=work,Voice:1"),
    ("NOTE;ENCODING=QUOTED-PRINTABLE:a=0D=0A=|TEL: 1=| b=3D", "NOTE:a\\nTEL: 1 b="),
    ("NOTE;CHARSET=UTF-8;QUOTED-PRINTABLE:=C3=|=BC=C3=| =BC=||TEL:1", "NOTE:üü|TEL:1"),
    ("NOTE;ENCODING=QUOTED-PRINTABLE:=41=|TEL;CELL:1|ROLE;QUOTED-PRINTABLE:=42=", "NOTE:A|TEL;TYPE=CELL:1|ROLE:B"),
    ("NOTE;ENCODING=QUOTED-PRINTABLE:=FC=80 1=2|TITLE;QUOTED-PRINTABLE:=C3=BC", "NOTE:ü€ 1=2|TITLE:ü"),
    ("NOTE;CHARSET=windows-1251;ENCODING=QUOTED-PRINTABLE:=DF", "NOTE:Я"),
    ("NOTE;CHARSET=Windows-1252;ENCODING=8BIT:ü", "NOTE:ü"),
    ("NOTE;ENCODING=BASE64:YSxi|", "NOTE:a\\,b"),
    ("NOTE:C:\\new\\\\x; a, b\\", "NOTE:C:\\\\new\\\\\\\\x\\; a\\, b\\\\"),
    ("NOTE:one| two|EMAIL:a@| x", "NOTE:one two|EMAIL:a@x"),
    ("NOTE:one|two words", "NOTE:one\\ntwo words"),
    ("ORG:A, B\\; C\\, D;E|CATEGORIES:a,b", "ORG:A\\, B\\; C\\, D;E|CATEGORIES:a,b"),
    ("ADR;HOME;ENCODING=QUOTED-PRINTABLE:;;a=3Bb=0D=0Ac;d", "ADR;TYPE=HOME:;;a\\;b\\nc;d;;;"),
    ("PHOTO;JPEG;ENCODING=BASE64:| /9j/|  4A||TEL:1", "PHOTO;ENCODING=b;TYPE=JPEG:/9j/4A==|TEL:1"),
    ("PHOTO;TYPE=JPEG;BASE64:/9j/|NAAA|4A==|TEL:1", "PHOTO;TYPE=JPEG;ENCODING=b:/9j/NAAA4A==|TEL:1"),
    ("PHOTO;VALUE=URL:http://x/a,b|URL:http://x/a;b", "PHOTO;VALUE=uri:http://x/a,b|URL:http://x/a;b"),
    ("BDAY:19850412|TZ:-0500|GEO:1.5,-2", "BDAY:1985-04-12|TZ:-05:00|GEO:1.5;-2"),
    (
        "X-MS-ANNIVERSARY:20010915|X-MS-SPOUSE:Eva|X-MS-TEL;CALLBACK:1",
        "item1.X-ABDATE:2001-09-15|item1.X-ABLabel:_$!<Anniversary>!$_|\
         item2.X-ABRELATEDNAMES:Eva|item2.X-ABLabel:_$!<Spouse>!$_|TEL;TYPE=CALLBACK:1",
    ),
    (
        "X-ANDROID-CUSTOM:vnd.android.cursor.item/nickname;Evi;1;;|X-ANDROID-CUSTOM:vnd.android.cursor.item/relation;Eva;8;",
        "NICKNAME:Evi|item1.X-ABRELATEDNAMES:Eva|item1.X-ABLabel:_$!<Mother>!$_",
    ),
    (
        "X-ANDROID-CUSTOM:vnd.android.cursor.item/contact_event;--02-03;0;Name day;;",
        "item1.X-ABDATE;X-APPLE-OMIT-YEAR=1604:1604-02-03|item1.X-ABLabel:Name day",
    ),
    (
        "TEL;X-CUSTOM(CHARSET=UTF-8,ENCODING=QUOTED-PRINTABLE,=C3=|=BC):1|TEL;X-Boat:2",
        "item1.TEL:1|item1.X-ABLabel:ü|item2.TEL:2|item2.X-ABLabel:Boat",
    ),
    (
        "AGENT:|BEGIN:VCARD|VERSION:2.1|N:Gil;Eva|TEL;WORK:2|END:VCARD|TEL:1",
        "TEL:1|item1.X-ABRELATEDNAMES:Eva Gil\\, 2|item1.X-ABLabel:_$!<Assistant>!$_",
    ),
];

fn read(text: &str) -> CardFile {
    read_file(text.as_bytes(), UTF_8)
}

fn fields(file: &CardFile, field: Field) -> Vec<String> {
    file.cards.iter().map(|card| VCard::parse(&card.text).unwrap().contact().get(field).to_owned()).collect()
}

fn uids(text: &str) -> Vec<String> {
    read(text).cards.iter().map(|card| VCard::parse(&card.text).unwrap().uid().unwrap().to_owned()).collect()
}

#[test]
fn version_2_1_becomes_version_3_with_each_line_end() {
    for (old, three) in OLD {
        for line_end in ["\r\n", "\n", "\r", "\r\r\n"] {
            let file = read(&card("2.1", &format!("UID:u|N:B;A|FN:A B|{old}")).replace("\r\n", line_end));
            assert_eq!(file.omissions, [], "{old}");
            let [FileCard { line: 1, text }] = &file.cards[..] else { panic!("{old}: {file:?}") };
            assert!(text.starts_with("BEGIN:VCARD\r\nVERSION:3.0\r\nUID:u\r\nN:B;A;;;\r\nFN:A B\r\n"), "{text}");
            assert_eq!(content(text, &["UID:", "N:", "FN:"]), three);
        }
    }
}

#[test]
fn standard_type_with_a_prefix_is_no_label() {
    let file = read(&card("2.1", "FN:A|EMAIL;PREF;X-INTERNET:a@x|TEL;X-VOICE:1"));
    assert_eq!(content(&file.cards[0].text, &["UID:", "N;", "FN:"]), "EMAIL;TYPE=PREF,INTERNET:a@x|TEL;TYPE=VOICE:1");
}

#[test]
fn joined_files_keep_their_versions_and_encodings() {
    let valid = card("4.0", "UID:u|fn:Zoë");
    let parts = [
        WINDOWS_1251.encode(card("2.1", "FN:Яна").trim_end()).0.into_owned(),
        format!("\u{feff}{valid}\x1a").into_bytes(),
        // The second byte of this character is a backslash in ASCII.
        SHIFT_JIS.encode(&card("2.1", "N;CHARSET=SHIFT_JIS:能;一")).0.into_owned(),
        card("3.0", "FN:Åsa").replace("\r\n", "\r").into_bytes(),
        WINDOWS_1252.encode(&card("3.0", "FN;CHARSET=ISO-8859-1:Jörg")).0.into_owned(),
        b"BEGIN:VCARD\nFN:Zo\xc3\n \xab\nEND:VCARD".to_vec(),
    ];
    let file = read_file(&parts.concat(), WINDOWS_1251);
    assert_eq!(fields(&file, Field::Name), ["Яна", "Zoë", "一 能", "Åsa", "Jörg", "Zoë"]);
    assert!(file.cards[1].text == valid && file.used_fallback && file.omissions.is_empty(), "{file:?}");
    assert!(!read_file(&parts[1..].concat(), WINDOWS_1251).used_fallback);
}

#[test]
fn card_without_a_name_gets_one() {
    let lines = ["N:Gil;Eva;M;Dr.;", "FN:|N:;;;;|ORG:;Sales", "EMAIL:a@x", "TEL:+1 2", "BDAY:2000-01-02"];
    let file = read(&lines.map(|lines| card("2.1", lines)).concat());
    assert_eq!(fields(&file, Field::Name), ["Dr. Eva M Gil", "Sales", "a@x", "+1 2", "No name"]);
    assert!(file.cards.iter().all(|card| card.text.contains("\r\nFN:") && card.text.contains("\r\nN")));
}

#[test]
fn uid_is_the_same_on_each_import_and_differs_between_namesakes() {
    let first = card("2.1", "FN:Li|TEL:1|REV:20200101T000000Z");
    let again = first.replace("2020", "2021").replace("\r\n", "\n");
    let found = uids(&[first, card("2.1", "FN:Li|TEL:2"), again].concat());
    assert!(found[0] != found[1] && found[0] == found[2], "{found:?}");
    let found = uids(&["UID:1|FN:A", "UID:1|FN:B", "UID:1|FN:A"].map(|lines| card("3.0", lines)).concat());
    assert!(found[0] == "1" && found[1] != "1" && found[2] == "1", "{found:?}");
}

#[test]
fn what_is_left_out_is_named_with_its_line() {
    let parts = [
        card(
            "2.1",
            "FN:A|no colon|PHOTO;BASE64:!|LOGO;VALUE=CID:<a>|NOTE;ENCODING=zip:a|ROLE;CHARSET=x;QUOTED-PRINTABLE:=FC",
        ),
        "some\r\ntext\r\nBEGIN:VCARD\r\nFN:Cut\r\n".to_owned(),
        card("5.0", "FN:B"),
        card("3.0", "REV:1"),
        card("2.1", "FN:C|AGENT:BEGIN:VCARD|FN:D|TITLE:E|END:VCARD"),
        card("3.0", &"X-A:b|".repeat(2000)),
        "BEGIN:VCARD".to_owned(),
    ];
    let file = read(&parts.concat());
    assert_eq!(fields(&file, Field::Name), ["A", "C"]);
    assert_eq!(
        file.omissions.iter().map(Omission::to_string).collect::<Vec<_>>(),
        [
            "line 4: \"no colon\" is left out: it is no property",
            "line 5: PHOTO is left out: it is not valid base64",
            "line 6: LOGO is left out: it refers to a part of a message",
            "line 7: NOTE is left out: its encoding \"ZIP\" is unknown",
            "line 8: the character set \"x\" is unknown, windows-1252 is used",
            "line 10: the text up to the next BEGIN:VCARD is left out: it is in no card",
            "line 12: the card is left out: it has no END:VCARD",
            "line 14: the card is left out: its version is not 2.1, 3.0 or 4.0",
            "line 18: the card is left out: it is empty",
            "line 25: of the card in AGENT, all but the name, numbers and mail addresses is left out",
            "line 30: the card is left out: it has more than 2,000 properties or 50,000 values",
            "line 2034: the card is left out: it has no END:VCARD",
        ]
    );
    assert_eq!(file.omissions.iter().filter(|omission| omission.is_card).count(), 5);
}
