//! One person in the files of each program and language.

use super::{check, content, read};

/// The same values under the titles of Thunderbird in English, German and French.
#[test]
fn thunderbird_columns_give_a_whole_card_in_each_language() {
    let headers = [
        "First Name,Last Name,Display Name,Nickname,Primary Email,Secondary Email,Screen Name,Work Phone,Home Phone,\
         Fax Number,Pager Number,Mobile Number,Home Address,Home Address 2,Home City,Home State,Home ZipCode,Home Country,\
         Work Address,Work Address 2,Work City,Work State,Work ZipCode,Work Country,Job Title,Department,Organization,\
         Web Page 1,Web Page 2,Birth Year,Birth Month,Birth Day,Custom 1,Custom 2,Notes,",
        "Vorname,Nachname,Anzeigename,Spitzname,Primäre E-Mail-Adresse,Sekundäre E-Mail-Adresse,Messenger-Name,\
         Tel. dienstlich,Tel. privat,Fax-Nummer,Pager-Nummer,Mobil-Tel.-Nr.,Privat: Adresse,Privat: Adresse 2,Privat: Ort,\
         Privat: Bundesland,Privat: PLZ,Privat: Land,Dienstlich: Adresse,Dienstlich: Adresse 2,Dienstlich: Ort,\
         Dienstlich: Bundesland,Dienstlich: PLZ,Dienstlich: Land,Arbeitstitel,Abteilung,Organisation,Webseite 1,Webseite 2,\
         Geburtsjahr,Geburtsmonat,Geburtstag,Benutzerdef. 1,Benutzerdef. 2,Notizen",
        "Prénom,Nom de famille,Nom à afficher,Surnom,Adresse e-mail principale,Adresse e-mail secondaire,Nom de l’écran,\
         Tél. professionnel ,Tél. personnel,Fax,Pager,Portable,Adresse privée,Adresse privée 2,Ville,Pays/État,Code postal,\
         Pays/Région (domicile),Adresse professionnelle,Adresse professionnelle 2,Ville,Pays/État,Code postal,\
         Pays/Région (bureau),Profession,Service,Société,Site web 1,Site web 2,Année de naissance,Mois,Jour,Divers 1,\
         Divers 2,Notes",
    ];
    let row = "Ida,Brandt,Ida B.,Idi,i@x.example,j@x.example,,1,2,3,4,5,Weg 1,Hof,Celle,NI,29221,DE,Kai 9,,Wien,W,1020,AT,\
        Chef,Bau,Falk,https://a.example/,https://b.example/,1980,04,12,,blue,hello";
    let card = "FN:Ida B.\nN:Brandt;Ida;;;\nORG:Falk;Bau\nNICKNAME:Idi\nEMAIL:i@x.example\nEMAIL:j@x.example\n\
        TEL;TYPE=WORK:1\nTEL;TYPE=HOME:2\nTEL;TYPE=FAX;TYPE=WORK:3\nTEL;TYPE=PAGER:4\nTEL;TYPE=CELL:5\nTITLE:Chef\n\
        URL:https://a.example/\nURL:https://b.example/\nX-CUSTOM2:blue\nBDAY:1980-04-12\n\
        ADR;TYPE=HOME:;;Weg 1\\nHof;Celle;NI;29221;DE\nADR;TYPE=WORK:;;Kai 9;Wien;W;1020;AT\nNOTE:hello";
    for header in headers {
        check(&format!("{header}\n{row}\n"), &[card], &[]);
    }
}

/// Outlook's titles in English, German and French, with a value.
const OUTLOOK: &str = "Title|Anrede|Titre|Dr.
First Name|Vorname|Prénom|Ida
Middle Name|Weitere Vornamen|Deuxième prénom|Eva
Last Name|Nachname|Nom|Brandt
Suffix|Suffix|Suffixe|
Company|Firma|Société |Falk
Job Title|Position|Titre|Chef
Business Street|Straße geschäftlich|Rue (bureau)|Kai 9
Business Street 2|Straße geschäftlich 2|Rue (bureau) 2|Tor 2
Business City|Ort geschäftlich|Ville (bureau)|Wien
Business State|Region geschäftlich|Dép/Région (bureau)|W
Business Country/Region|Land/Region geschäftlich|Pays/Région (bureau)|AT
Home Street|Straße privat|Rue (domicile)|Weg 1
Home State|Bundesland/Kanton privat|Dép/Région (domicile)|NI
Home Postal Code|Postleitzahl privat|Code postal (domicile)|29221
Other City|Weiterer Ort|Ville (autre)|Ulm
Other State|Weiteres/r Bundesland/Kanton|Dép/Région (autre)|BW
Other Country/Region|Weiteres/e Land/Region|Pays (autre)|DE
Assistant's Phone|Telefon Assistent|Téléphone de l'assistant(e)|1
Business Fax|Fax geschäftlich|Télécopie (bureau)|2
Business Phone 2|Telefon geschäftlich 2|Téléphone 2 (bureau)|3
Home Fax|Fax privat|Télécopie (domicile)|4
Home Phone|Telefon (privat)|Téléphone (domicile)|5
Mobile Phone|Mobiltelefon|Tél. mobile|6
Other Phone|Weiteres Telefon|Téléphone (autre)|7
E-mail Address|E-Mail-Adresse|Adresse de messagerie|i@x.example
E-mail Type|E-Mail-Typ|Type de messagerie|SMTP
E-mail Display Name|E-Mail: Angezeigter Name|Nom complet de l'adresse de messagerie|Ida (i@x.example)
E-mail 3 Address|E-Mail 3: Adresse|Adresse de courrier 3|j@x.example
Birthday|Geburtstag|Anniversaire|25.4.1980
Anniversary|Jahrestag|Anniversaire de mariage ou fête|2005-06-01
Business Address PO Box|Postfach geschäftlich|B.P. professionnelle|11
Home Address PO Box|Postfach privat|Boîte postale du domicile|12
Categories|Kategorien|Catégories|Golf;A, B
Spouse|Partner|Conjoint(e)|Otto
Gender|Geschlecht|Sexe|Unspecified
Initials|Initialen|Initiales|I.B.
Priority|Priorität|Priorité|Normal
Private|Privat|Privé|False
Profession|Beruf|Profession|Roofer
Hobby|Hobby|Passe-temps|
Notes|Notizen|Notes|hello";

#[test]
fn outlook_columns_give_a_whole_card_in_each_language() {
    let line = |index: usize| {
        let cells = OUTLOOK.lines().map(|line| format!("\"{}\"", line.split('|').nth(index).unwrap()));
        cells.collect::<Vec<_>>().join(",")
    };
    let card = "FN:Ida Eva Brandt\nN:Brandt;Ida;Eva;Dr.;\nORG:Falk\nTITLE:Chef\n\
        item1.TEL:1\nitem1.X-ABLabel:_$!<Assistant>!$_\nTEL;TYPE=FAX;TYPE=WORK:2\nTEL;TYPE=WORK:3\n\
        TEL;TYPE=FAX;TYPE=HOME:4\nTEL;TYPE=HOME:5\nTEL;TYPE=CELL:6\nTEL;TYPE=OTHER:7\nEMAIL:i@x.example\nEMAIL:j@x.example\n\
        BDAY:1980-04-25\nitem2.X-ABDATE:2005-06-01\nitem2.X-ABLabel:_$!<Anniversary>!$_\n\
        item3.X-ABRELATEDNAMES:Otto\nitem3.X-ABLabel:_$!<Spouse>!$_\nROLE:Roofer\n\
        ADR;TYPE=WORK:11;;Kai 9\\nTor 2;Wien;W;;AT\nADR;TYPE=HOME:12;;Weg 1;;NI;29221;\nADR;TYPE=OTHER:;;;Ulm;BW;;DE\n\
        CATEGORIES:Golf,A\\, B\nNOTE:hello";
    for language in 0..3 {
        check(&format!("{}\r\n{}\r\n", line(language), line(3)), &[card], &[]);
    }
    let german = "Nachname,Ort geschäftlich,Ort,Privat\nBrandt,Wien,Raum 3,Wahr\n";
    let remark = r#"line 2: column "Privat": "Wahr" is left out: a card has no such setting"#;
    check(german, &["FN:Brandt\nN:Brandt;;;;\nADR;TYPE=WORK:;;;Wien;;;\nNOTE:Ort: Raum 3"], &[remark]);
    let colleague =
        "Last Name,E-mail Address,E-mail Type,E-mail Display Name\nBrandt,/o=Falk/cn=ida,EX,Ida (i@x.example)\n";
    assert!(read(colleague.as_bytes()).unwrap().cards[0].contains("\nEMAIL:i@x.example\r"));
}

#[test]
fn google_labels_are_found_in_any_order_and_letter_case_of_both_formats() {
    let mut columns = [
        ("First Name", "Ida"),
        ("Labels", "* myContacts ::: Golf"),
        ("E-mail 1 - Label", "* Work"),
        ("E-mail 1 - Value", "i@x.example"),
        ("Phone 1 - Label", "Home Fax"),
        ("Phone 1 - Value", "1 ::: 2"),
        ("Phone 2 - Label", "Boat"),
        ("Phone 2 - Value", "3"),
        ("Address 1 - Label", "Home"),
        ("Address 1 - Formatted", "Weg 1\nCelle ::: Ulm"),
        ("Address 1 - Street", "Weg 1 ::: "),
        ("Address 1 - City", "Celle ::: Ulm"),
        ("Address 2 - Label", "Work"),
        ("Address 2 - Formatted", "Kai 9\n1020 Wien"),
        ("Event 1 - Label", "Anniversary"),
        ("Event 1 - Value", "--06-01"),
        ("Custom Field 1 - Label", "Size"),
        ("Custom Field 1 - Value", "38"),
        ("Notes", "a ::: b"),
    ];
    let expected = [
        "ADR;TYPE=HOME:;;;Ulm;;;",
        "ADR;TYPE=HOME:;;Weg 1;Celle;;;",
        "ADR;TYPE=WORK:;;Kai 9\\n1020 Wien;;;;",
        "CATEGORIES:Golf",
        "EMAIL;TYPE=PREF;TYPE=WORK:i@x.example",
        "FN:Ida",
        "N:;Ida;;;",
        "NOTE:a ::: b\\nSize: 38",
        "TEL:3",
        "TEL;TYPE=FAX;TYPE=HOME:1",
        "TEL;TYPE=FAX;TYPE=HOME:2",
        "X-ABDATE;X-APPLE-OMIT-YEAR=1604:1604-06-01",
        "X-ABLabel:Boat",
        "X-ABLabel:_$!<Anniversary>!$_",
    ];
    for turn in 0..2 * columns.len() {
        columns.rotate_left(1);
        columns.swap(0, turn / 2);
        let header = columns.map(|(title, _)| title).join(",");
        let old = header.replace("- Label", "- Type").replace("First", "Given").replace("Labels", "Group Membership");
        let row = columns.map(|(_, value)| format!("\"{value}\"")).join(",");
        for header in [header.to_uppercase(), old.to_lowercase(), header] {
            let read = read(format!("{header}\n{}", row.replace("Home Fax", "hOME fAX")).as_bytes()).unwrap();
            let text = content(&read.cards[0]).replace("item1.", "").replace("item2.", "");
            let mut lines: Vec<_> = text.lines().collect();
            lines.sort_unstable();
            assert_eq!(lines, expected, "{header}");
            assert_eq!(read.notes, [""; 0]);
        }
    }
}

#[test]
fn title_and_name_depend_on_the_other_columns() {
    check(
        "Name;Vorname\nBrandt;Ida\nOtto Falk;Otto",
        &["FN:Ida Brandt\nN:Brandt;Ida;;;", "FN:Otto Falk\nN:Falk;Otto;;;"],
        &[],
    );
    check("Name,Title\nIda,Chef", &["FN:Ida\nN:Ida;;;;\nTITLE:Chef"], &[]);
    check("Title,Last Name\nDr.,Falk", &["FN:Falk\nN:Falk;;;Dr.;"], &[]);
    check("Name,Address\nIda,i@x.example", &["FN:Ida\nN:Ida;;;;\nEMAIL:i@x.example"], &[]);
}

#[test]
fn thunderbird_ldif_keeps_home_and_work_apart() {
    let file = "dn: cn=Ida,mail=i@x.example\nobjectclass: top\nobjectclass: mozillaAbPersonAlpha\ngivenName: Ida\ncn: Ida\n\
        mozillaSecondEmail: j@x.example\nmail: i@x.example\nmodifytimestamp: 0\nmozillaHomeStreet: Weg 1\n\
        mozillaHomeLocalityName: Celle\nstreet: Kai 9\nmozillaWorkStreet2: Tor 2\nc: AT\nmozillaHomeUrl: https://a.example/\n\
        birthyear: 1980\nbirthmonth: 04\nbirthday: 12\n\n\
        dn: cn=Golf\nobjectclass: groupOfNames\ncn: Golf\nmember: cn=Ida,mail=i@x.example\n";
    let card = "FN:Ida\nN:;Ida;;;\nEMAIL:i@x.example\nURL;TYPE=HOME:https://a.example/\nEMAIL:j@x.example\nBDAY:1980-04-12\n\
        ADR;TYPE=HOME:;;Weg 1;Celle;;;\nADR;TYPE=WORK:;Tor 2;Kai 9;;;;AT";
    check(file, &[card], &[r#"line 19: "cn=Golf" is skipped: it is not a person, and has no mail address"#]);
}

#[test]
fn active_directory_ldif_gives_people_with_all_addresses() {
    let file = "\r\ndn: OU=Staff,DC=x\r\nchangetype: add\r\nobjectClass: organizationalUnit\r\nname: Staff\r\n\r\n\
        dn: CN=PC1,DC=x\r\nchangetype: add\r\nobjectClass: user\r\nobjectClass: computer\r\ncn: PC1\r\n\r\n\
        dn: CN=Brandt\\, Ida,DC=x\r\nchangetype: add\r\nobjectClass: user\r\ncn: Brandt, Ida\r\nsn: Brandt\r\nc: AT\r\n\
        co: Austria\r\ndisplayName: Ida Brandt\r\nproxyAddresses: smtp:j@x.example\r\nproxyAddresses: X500:/o=Falk\r\n\
        proxyAddresses: SMTP:I@x.example\r\nobjectGUID:: /+7dzA==\r\nmanager: \r\n CN=Falk\\, Otto,DC=x\r\n\
        thumbnailPhoto:: /9j/2Q==\r\notherTelephone: 1\r\nemployeeID: 7\r\nmail: i@x.example\r\n";
    let card = "FN:Ida Brandt\nN:Brandt;;;;\nitem1.X-ABRELATEDNAMES:Falk\\, Otto\nitem1.X-ABLabel:_$!<Manager>!$_\n\
        PHOTO;ENCODING=b;TYPE=JPEG:/9j/2Q==\nTEL;TYPE=WORK:1\nEMAIL:i@x.example\nEMAIL:j@x.example\n\
        ADR;TYPE=WORK:;;;;;;Austria";
    let remarks = [
        r#"line 2: "OU=Staff,DC=x" is skipped: it is not a person, and has no mail address"#,
        r#"line 7: "CN=PC1,DC=x" is skipped: it is not a person, and has no mail address"#,
        r#"line 13: the values of unknown attributes are left out: "employeeID""#,
        r#"line 22: attribute "proxyAddresses": "X500:/o=Falk" is left out: it is not a mail address"#,
    ];
    check(file, &[card], &remarks);
}

#[test]
fn openldap_ldif_is_read_without_showing_passwords() {
    let file = "# extended LDIF\n#\n# a folded\n comment\n\ndn: uid=ida,dc=x\nobjectClass: inetOrgPerson\ncn: Ida\n\
        cn;lang-de: Idchen\nuserPassword:: c2VjcmV0\nhomePostalAddress: Weg 1 $ 5\\24 Celle\n\
        labeledURI: https://a.example/ Blog\njpegPhoto:< file:///ida.jpg\n\n\
        dn: cn=team,dc=x\nobjectClass: groupOfNames\ncn: team\nmail: t@x.example\nmember: uid=ida,dc=x\n\n\
        # search result\nsearch: 2\nresult: 0 Success\n";
    let cards = [
        "FN:Ida\nN:Ida;;;;\nitem1.URL:https://a.example/\nitem1.X-ABLabel:Blog\nADR;TYPE=HOME:;;Weg 1\\n5$ Celle;;;;",
        "FN:team\nN:team;;;;\nEMAIL:t@x.example",
    ];
    let remarks = [
        r#"line 6: the values of unknown attributes are left out: "userPassword""#,
        r#"line 6: "Idchen" is left out: the contact has another name"#,
        r#"line 13: attribute "jpegPhoto": the value is left out: it is in another file"#,
        "line 15: the list is imported as one address, without its members",
    ];
    check(file, &cards, &remarks);
}

/// Checks the postal addresses of the first card of a file.
#[track_caller]
fn check_addresses(file: &str, expected: &[&str]) {
    let card = content(&read(file.as_bytes()).unwrap().cards[0]);
    assert_eq!(card.lines().filter_map(|line| line.strip_prefix("ADR;TYPE=")).collect::<Vec<_>>(), expected, "{file}");
}

#[test]
fn two_postal_addresses_do_not_become_one() {
    let row = "A;Weg 1;Ulm;Kai 9;Wien";
    let [home, work, second] = ["HOME:;;Weg 1;Ulm;;;", "WORK:;;Weg 1;Ulm;;;", "WORK:;;Kai 9;Wien;;;"];
    check_addresses(&format!("Name;Straße privat;Ort privat;Straße;Ort\n{row}"), &[home, second]);
    check_addresses(&format!("Name;Work Street;Work City;Street;City\n{row}"), &[work, "OTHER:;;Kai 9;Wien;;;"]);
    check_addresses(&format!("Name;Street 1;City 1;Street 2;City 2\n{row}"), &[work, second]);
    check_addresses("Name;Street;Street;City;City\nA;Weg 1;Kai 9;Ulm;Wien", &[work, second]);
    check_addresses("Name;Street 1;Street 2;City;l\nA;Weg 1;Hof;Ulm;Ulm", &["WORK:;;Weg 1\\nHof;Ulm;;;"]);
    check_addresses("dn: cn=A\ncn: A\nstreet: Weg 1\nstreet: Kai 9\nl: Ulm\nl: Wien\n", &[work, second]);
    check_addresses("dn: cn=A\ncn: A\nstreet: Weg 1\nstreet: Hof\nl: Ulm\n", &["WORK:;;Weg 1\\nHof;Ulm;;;"]);
    check_addresses(
        "dn: cn=A\ncn: A\npostalAddress: Weg 1$Ulm\npostalAddress: Kai 9$Wien\n",
        &["WORK:;;Weg 1\\nUlm;;;;", "WORK:;;Kai 9\\nWien;;;;"],
    );
}

#[test]
fn town_that_is_only_in_the_formatted_address_is_imported() {
    let entry = "dn: cn=A\ncn: A\nstreet: Weg 1\npostalAddress: Weg 1$89073 Ulm\n";
    check_addresses(entry, &["WORK:;;Weg 1\\n89073 Ulm;;;;"]);
    check_addresses(&format!("{entry}l: Ulm\npostalCode: 89073\n"), &["WORK:;;Weg 1;Ulm;;89073;"]);
}

#[test]
fn colleague_on_exchange_with_a_private_address_gets_both() {
    let file = "Last Name,E-mail Address,E-mail Display Name,E-mail 2 Address\n\
        Brandt,/o=Falk/cn=ida,Ida (i@x.example),p@y.example\n";
    let remark = r#"line 2: column "E-mail Address": "/o=Falk/cn=ida" is left out: it is not a mail address"#;
    check(file, &["FN:Brandt\nN:Brandt;;;;\nEMAIL:p@y.example\nEMAIL:i@x.example"], &[remark]);
}

#[test]
fn column_of_labels_that_no_value_gets_is_named() {
    let remark = r#"line 2: the values of unknown columns are left out: "Organization Type""#;
    check("Name,Company,Organization Type\nIda,Falk,Supplier", &["FN:Ida\nN:Ida;;;;\nORG:Falk"], &[remark]);
}

#[test]
fn translation_of_a_name_does_not_become_part_of_it() {
    let remark = r#"line 2: attribute "sn": "山田" is left out: it is a translation"#;
    check("dn: uid=a\nsn;lang-ja: 山田\nsn: Yamada\n", &["FN:Yamada\nN:Yamada;;;;"], &[remark]);
    check("dn: uid=a\nsn;lang-ja: 山田\n", &["FN:山田\nN:山田;;;;"], &[]);
}

#[test]
fn translation_is_no_second_name_or_town_but_may_be_a_second_mail_address() {
    let remark = r#"line 3: attribute "sn": "やまだ" is left out: it is a translation"#;
    for options in ["lang-ja;phonetic", "lang-ja-hira"] {
        check(&format!("dn: uid=a\nsn;lang-ja: 山田\nsn;{options}: やまだ\n"), &["FN:山田\nN:山田;;;;"], &[remark]);
    }
    let entry = "dn: cn=A\ncn: A\nstreet: Weg 1\nstreet: Hof\nl: Ulm\nl;lang-ja: ウルム\n";
    check_addresses(entry, &["WORK:;;Weg 1\\nHof;Ulm;;;"]);
    let entry = "dn: cn=A\ncn: A\nmail: a@x.example\nmail;lang-ja: b@x.example\n";
    check(entry, &["FN:A\nN:A;;;;\nEMAIL:a@x.example\nEMAIL:b@x.example"], &[]);
}
