//! Tests of name normalisation: a table for each rule, and properties of all names.

use proptest::prelude::*;

use super::*;

fn new(typed: &str) -> Result<String, String> {
    new_address(typed).map(|address| address.to_string()).map_err(|error| error.to_string())
}

#[test]
fn spelling_of_a_new_name_is_stored_in_one_form() {
    for (typed, stored) in [
        ("ann@example.org", "ann@example.org"),
        (" Ann.Lee@Example.ORG ", "ann.lee@example.org"),
        ("\u{3000}ann@example.org\u{3000}", "ann@example.org"),
        ("\" ann \"@example.org", "ann@example.org"),
        ("ａｎｎ＠example.org", "ann@example.org"),
        ("ＡＮＮ@ｅｘａｍｐｌｅ．ｏｒｇ", "ann@example.org"),
        ("ann@example。org", "ann@example.org"),
        ("jose\u{301}@example.org", "josé@example.org"),
        ("JOS\u{c9}@example.org", "josé@example.org"),
        ("ﾀﾅｶ@example.org", "タナカ@example.org"),
        ("ｶﾞ@example.org", "ガ@example.org"),
        ("\u{1112}\u{1161}\u{11ab}@example.org", "한@example.org"),
        ("\u{212b}ngstr\u{f6}m@example.org", "ångström@example.org"),
        ("the  printer@example.org", "\"the  printer\"@example.org"),
        ("ann+news@example.org", "ann+news@example.org"),
        ("STRASSE@example.org", "strasse@example.org"),
        ("Straße@example.org", "straße@example.org"),
    ] {
        assert_eq!(new(typed).as_deref(), Ok(stored), "{typed:?}");
    }
}

#[test]
fn international_name_of_one_script_or_language_is_accepted() {
    for local in [
        "josé",
        "zoë.o'neil",
        "иван",
        "иван.петров-2",
        "γιώργος",
        "田中",
        "田中さん",
        "ラーメン",
        "田中タロウ",
        "佐々木",
        "한글",
        "金한글",
        "sony田中さん",
        "kim.한글",
        "ㄅㄆ中文",
        "l·l",
        "paral·lel",
        "דוד",
        "דוד.כהן",
        "علي",
        "علي٣",
        "हिन्दी",
        "ไทย",
        "nguyễn",
        "հայ",
        "ქართული",
        "a_b-c+d=e",
        "2026",
        "!#$%",
    ] {
        let typed = format!("{local}@example.org");
        let stored = new_address(&typed).map(|address| address.local().to_owned());
        assert_eq!(stored.as_deref(), Ok(local), "{local}");
    }
}

#[test]
fn invalid_character_is_named_in_error() {
    for (local, number, why) in [
        ("an\u{200b}n", "U+200B", "is invisible"),
        ("\u{feff}ann", "U+FEFF", "is invisible"),
        ("ann\u{ad}", "U+00AD", "is invisible"),
        ("ann\u{200d}", "U+200D", "is invisible"),
        ("a\u{34f}nn", "U+034F", "is invisible"),
        ("\u{3164}", "U+3164", "is invisible"),
        ("ann\u{fe0f}", "U+FE0F", "is invisible"),
        ("ann\u{e0041}", "U+E0041", "is invisible"),
        ("\u{202e}nna", "U+202E", "changes the text direction"),
        ("nna\u{200f}", "U+200F", "changes the text direction"),
        ("a\u{7}nn", "U+0007", "is a control character"),
        ("a\nnn", "U+000A", "is a control character"),
        ("a\u{a0}nn", "U+00A0", "is an unusual space"),
        ("\u{fb01}n", "U+FB01", "is a variant of other characters"),
        ("ann\u{b2}", "U+00B2", "is a variant of other characters"),
        ("\u{1d5ba}nn", "U+1D5BA", "is a variant of other characters"),
        ("ann\u{2764}", "U+2764", "is not a letter"),
        ("\u{640}", "U+0640", "is not a letter"),
        ("a\u{b7}b", "U+00B7", "is not a letter"),
        ("a\u{30fb}b", "U+30FB", "is not a letter"),
        ("\u{5d0}\u{660}\u{6f0}", "U+0660", "is not a letter"),
        ("\u{378}", "U+0378", "is not a letter"),
    ] {
        let error = new(&format!("{local}@example.org")).unwrap_err();
        assert!(error.starts_with(number) && error.contains(why), "{local:?}: {error}");
    }
}

#[test]
fn mixed_scripts_are_named_in_error() {
    for (local, scripts) in [
        ("\u{430}nn", "Cyrillic and Latin"),
        ("ann.иван", "Latin and Cyrillic"),
        ("\u{3b1}nn", "Greek and Latin"),
        ("ивα", "Cyrillic and Greek"),
        ("한글さん", "Hangul and Hiragana"),
        ("한글ㄅ", "Hangul and Bopomofo"),
        ("иван田中", "Cyrillic and Han"),
        ("\u{561}nn", "Armenian and Latin"),
    ] {
        let error = new(&format!("{local}@example.org")).unwrap_err();
        assert!(error.contains(scripts), "{local:?}: {error}");
    }
}

#[test]
fn right_to_left_name_must_follow_bidi_rule() {
    for local in ["1דוד", "דוד-", ".علي", "דוד.", "ע\u{661}1"] {
        assert_eq!(new_address(&format!("{local}@example.org")), Err(NameError::Direction), "{local:?}");
    }
}

#[test]
fn invalid_address_is_refused() {
    for typed in
        ["", "ann", "@example.org", " @example.org", "ann@", "ann@a..b", "ann@example.org。。", "ann@b c.example"]
    {
        assert!(new_address(typed).is_err(), "{typed:?}");
    }
    assert!(new_address(&format!("{}@example.org", "é".repeat(126))).is_err(), "more than 250 bytes");
}

#[test]
fn lookup_form_exists_only_if_it_differs() {
    let form = |typed: &str| lookup_form(&Address::parse(typed).unwrap()).map(|form| form.to_string());
    for (typed, other) in [
        ("ann@example.org", None),
        ("ANN+News@example.org", None),
        ("josé@example.org", None),
        ("JOSÉ@example.org", None),
        ("\"the printer\"@example.org", None),
        ("\" ann\"@example.org", Some("ann@example.org")),
        ("jose\u{301}@example.org", Some("josé@example.org")),
        ("ａnn@example.org", Some("ann@example.org")),
        ("jose\u{301}+Re\u{301}ponses@example.org", Some("josé+Réponses@example.org")),
        ("ann＋News@example.org", Some("ann+News@example.org")),
        ("\u{430}nn@example.org", None),
        ("an\u{200b}n@example.org", None),
        ("+é@example.org", None),
    ] {
        assert_eq!(form(typed).as_deref(), other, "{typed:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn normalising_twice_equals_once(local in "[\\PC ]{0,12}|[a-zＡ-ｚ+. ]{1,12}|[ก-๛ぁ-ヿㄱ-ㅣ가-힣a-e]{1,6}|[\u{370}-\u{52f}\u{300}-\u{30f}]{1,8}") {
        if let Ok(once) = normalise(&local) {
            prop_assert_eq!(normalise(&once), Ok(once.clone()));
            // The directory ignores letter case, so it finds the exact name.
            let address = Address::new(&once, "example.org".parse().unwrap());
            if let Ok(address) = address {
                prop_assert_eq!(address.local_canonical(), once);
                prop_assert_eq!(lookup_form(&address), None);
            }
        }
    }

    #[test]
    fn forms_of_a_name_lead_to_the_same(local in "[à-ÿĀ-ſа-яΑ-ωa-z]{1,10}") {
        let decomposed: String = icu_normalizer::DecomposingNormalizerBorrowed::new_nfd().normalize(&local).into_owned();
        prop_assert_eq!(normalise(&local), normalise(&decomposed));
        prop_assert_eq!(normalise(&local), normalise(&format!(" {local}\u{3000}")));
    }
}
