//! Checks which scripts a name combines: UTS 39 5.1 and 5.2, "highly restrictive".
//!
//! Allowed are letters of one script, or Latin together with the scripts of Japanese, Chinese or Korean. A name written
//! completely in letters that resemble another script is still possible.

use icu_properties::{
    PropertyNamesLong,
    props::Script,
    script::{ScriptExtensionsSet, ScriptWithExtensions},
};

use super::NameError;

/// Scripts that are used together in one language. UTS 39 calls these sets Jpan, Hanb and Kore.
const TOGETHER: [&[Script]; 3] = [
    &[Script::Han, Script::Hiragana, Script::Katakana],
    &[Script::Han, Script::Bopomofo],
    &[Script::Han, Script::Hangul],
];

/// Checks a whole name.
pub(super) fn check(name: &str) -> Result<(), NameError> {
    // Symbols, digits and accents belong to every script, or to those in their script extensions.
    let of_some: Vec<ScriptExtensionsSet<'_>> =
        name.chars().map(|character| ScriptWithExtensions::new().get_script_extensions_val(character)).collect();
    let of_some: Vec<&ScriptExtensionsSet<'_>> = of_some.iter().filter(|scripts| !is_common(scripts)).collect();
    let fit = |allowed: &[Script]| of_some.iter().all(|scripts| allowed.iter().any(|script| scripts.contains(script)));
    let one_script = of_some.first().is_none_or(|first| first.iter().any(|script| fit(&[script])));
    let with_latin = |scripts: &&[Script]| fit(&[*scripts, &[Script::Latin]].concat());
    if one_script || TOGETHER.iter().any(with_latin) {
        return Ok(());
    }
    Err(NameError::Scripts(names(name)))
}

fn is_common(scripts: &ScriptExtensionsSet<'_>) -> bool {
    scripts.contains(&Script::Common) || scripts.contains(&Script::Inherited)
}

/// The names of the scripts, in order of appearance.
fn names(name: &str) -> Vec<&'static str> {
    let mut names = Vec::new();
    for character in name.chars() {
        let script = ScriptWithExtensions::new().get_script_val(character);
        let script = PropertyNamesLong::<Script>::new().get(script).unwrap_or("other");
        if !matches!(script, "Common" | "Inherited") && !names.contains(&script) {
            names.push(script);
        }
    }
    names
}
