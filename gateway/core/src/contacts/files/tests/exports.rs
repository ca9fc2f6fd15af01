//! Our own CSV and LDIF files give back the cards that they were written from.

use proptest::{prelude::*, sample::subsequence, test_runner::RngSeed};

use super::{csv, ldif, line, read};

/// What a card says, whatever the order of its lines and the names of its groups.
fn meaning(card: &str) -> Vec<String> {
    let lines = line::of_card(card).into_iter().filter(|line| line.name != line::LABEL);
    let text = |line: line::Line| {
        format!("{} {:?} {} {}", line.name, line.parameters, line.values.join("|").trim_end_matches('|'), line.label)
    };
    let mut texts: Vec<_> = lines.map(text).collect();
    texts.sort();
    texts
}

fn check(lines: &[String]) {
    let card = line::wrap(&lines.iter().map(|line| format!("{line}\r\n")).collect::<String>());
    for file in [csv::write_cards([&card].into_iter()), ldif::write_cards([&card].into_iter())] {
        let read = read(file.as_bytes()).unwrap();
        assert_eq!(read.cards.iter().map(|card| meaning(card)).collect::<Vec<_>>(), [meaning(&card)], "{file}");
        assert_eq!(read.notes, [""; 0], "{file}");
    }
}

/// Lines in which `%` stands for any text.
const LINES: [&str; 30] = [
    "ORG:Falk;%;Roofs",
    "ORG:%",
    "NICKNAME:Idi,%",
    "TITLE:%",
    "EMAIL;TYPE=INTERNET:a@x.example",
    "EMAIL;TYPE=HOME,pref:b@x.example",
    "EMAIL:A@x.example",
    "EMAIL:%",
    "TEL;TYPE=WORK,VOICE:+49 1",
    "TEL;TYPE=CELL:+49 1",
    "TEL;TYPE=WORK,pref:+49 1",
    "TEL;TYPE=WORK:%",
    "TEL:2",
    "item1.TEL:3\r\nitem1.X-ABLabel:%",
    "ADR;TYPE=HOME:;;%;Celle;;29221;",
    "ADR;TYPE=HOME:;Hof;Weg 2;%;;;",
    "ADR;TYPE=WORK:1;;Kai 9;Wien;;;%",
    "item2.ADR:;;;Ulm;;;\r\nitem2.X-ABADR:de",
    "BDAY:1980-04-12",
    "item3.X-ABDATE:2005-06-01\r\nitem3.X-ABLabel:_$!<Anniversary>!$_",
    "item4.X-ABDATE:4/5/2006\r\nitem4.X-ABLabel:_$!<Anniversary>!$_",
    "item5.X-ABRELATEDNAMES:%\r\nitem5.X-ABLabel:_$!<Spouse>!$_",
    "URL:https://a.example/?a=1,2;3",
    "URL;TYPE=WORK:%",
    "NOTE:%",
    "NOTE:second",
    "CATEGORIES:Golf,%",
    "PHOTO;ENCODING=b;TYPE=JPEG:/9j/2Q==",
    "IMPP:xmpp:ida@x.example",
    "X-OWN;X-KIND=\"a:b\":%",
];

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::with_cases(400) })]

    #[test]
    fn exported_card_is_imported_without_loss(
        lines in subsequence(LINES.to_vec(), 0..LINES.len()).prop_shuffle(),
        text in r#"[a='ö*"](a|ö| |@|'|"|:::|\$|>|\\,|\\;|\\n|\\\\){0,6}[a>]"#,
    ) {
        let named = ["FN:%", "N:%;Ida;;Dr.;"].into_iter().chain(lines);
        check(&named.map(|line| line.replace('%', &text)).collect::<Vec<_>>());
    }
}

#[test]
fn usual_values_are_in_columns_and_attributes_that_other_programs_read() {
    let card =
        line::wrap("FN:Ida\r\nN:;Ida;;;\r\nTEL;TYPE=CELL:1\r\nADR;TYPE=HOME:;;Weg 1;Celle;;;\r\nBDAY:1980-04-12\r\n");
    let file = csv::write_cards([&card].into_iter());
    let [titles, cells] = [0, 1].map(|row| file.lines().nth(row).unwrap().replace(['"', '\u{feff}'], ""));
    let filled: Vec<_> = titles.split(',').zip(cells.split(',')).filter(|(_, cell)| !cell.is_empty()).collect();
    let expected = [
        ("Display Name", "Ida"),
        ("First Name", "Ida"),
        ("Mobile Phone", "1"),
        ("Home Street", "Weg 1"),
        ("Home City", "Celle"),
        ("Birthday", "1980-04-12"),
    ];
    assert_eq!(filled, expected);
    assert_eq!(
        ldif::write_cards([&card].into_iter()),
        "dn: cn=Ida,mail=\nobjectclass: inetOrgPerson\ncn: Ida\ngivenName: Ida\nmobile: 1\nmozillaHomeStreet: Weg 1\n\
         mozillaHomeLocalityName: Celle\n#vcard: BDAY:1980-04-12\n\n"
    );
}
