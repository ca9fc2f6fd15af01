//! Checks the characters of names: PRECIS IdentifierClass (RFC 8264 4.2 and 8), contextual rules (RFC 5892 appendix A),
//! and the Bidi rule (RFC 5893 2).

use icu_properties::{
    CodePointMapData, CodePointSetData,
    props::{
        BidiClass, DefaultIgnorableCodePoint, GeneralCategory, GeneralCategoryGroup, HangulSyllableType, Script,
        WhiteSpace,
    },
    script::ScriptWithExtensions,
};

use super::{NameError, compatible};

/// An invalid character.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Refused {
    character: char,
    why: &'static str,
}

impl From<Refused> for NameError {
    fn from(Refused { character, why }: Refused) -> Self {
        Self::Character { character, why }
    }
}

/// Checks one part of a normalised name.
pub(super) fn check(part: &str) -> Result<(), NameError> {
    let characters: Vec<char> = part.chars().collect();
    for (at, &character) in characters.iter().enumerate() {
        if !is_valid(&characters, at) {
            return Err(refused(character).into());
        }
    }
    if has_valid_direction(&characters) { Ok(()) } else { Err(NameError::Direction) }
}

/// Whether the character is valid at this position (RFC 8264 8, in its order).
fn is_valid(characters: &[char], at: usize) -> bool {
    let character = characters[at];
    match character {
        // 9.6: exceptions to the rules below.
        '\u{df}' | '\u{3c2}' | '\u{6fd}' | '\u{6fe}' | '\u{f0b}' | '\u{3007}' => true,
        '\u{640}' | '\u{7fa}' | '\u{302e}' | '\u{302f}' | '\u{3031}'..='\u{3035}' | '\u{303b}' => false,
        '\u{b7}' | '\u{375}' | '\u{5f3}' | '\u{5f4}' | '\u{30fb}' | '\u{660}'..='\u{669}' | '\u{6f0}'..='\u{6f9}' => {
            is_valid_in_context(characters, at)
        }
        '!'..='~' => true,
        _ => is_letter_or_digit(character) && !is_invisible(character) && !is_variant(character),
    }
}

/// RFC 5892 A.3 to A.9: characters that are valid only next to certain letters.
fn is_valid_in_context(characters: &[char], at: usize) -> bool {
    let before = at.checked_sub(1).map(|before| characters[before]);
    let after = characters.get(at + 1).copied();
    let any = |range: std::ops::RangeInclusive<char>| characters.iter().any(|character| range.contains(character));
    let is_of = |character: Option<char>, script| character.is_some_and(|character| script_of(character) == script);
    match characters[at] {
        '\u{b7}' => before == Some('l') && after == Some('l'),
        '\u{375}' => is_of(after, Script::Greek),
        '\u{5f3}' | '\u{5f4}' => is_of(before, Script::Hebrew),
        '\u{30fb}' => characters
            .iter()
            .any(|&character| matches!(script_of(character), Script::Hiragana | Script::Katakana | Script::Han)),
        '\u{660}'..='\u{669}' => !any('\u{6f0}'..='\u{6f9}'),
        _ => !any('\u{660}'..='\u{669}'),
    }
}

/// The Bidi rule (RFC 5893 2), for names with right-to-left letters.
fn has_valid_direction(characters: &[char]) -> bool {
    use BidiClass as B;
    let classes: Vec<B> = characters.iter().map(|&character| CodePointMapData::<B>::new().get(character)).collect();
    if !classes.iter().any(|class| matches!(*class, B::RightToLeft | B::ArabicLetter | B::ArabicNumber)) {
        return true;
    }
    let has = |wanted: B| classes.contains(&wanted);
    let begins = matches!(classes.first(), Some(&(B::RightToLeft | B::ArabicLetter)));
    let last = classes.iter().rev().find(|class| **class != B::NonspacingMark);
    let ends = matches!(last, Some(&(B::RightToLeft | B::ArabicLetter | B::EuropeanNumber | B::ArabicNumber)));
    begins && ends && !has(B::LeftToRight) && !(has(B::EuropeanNumber) && has(B::ArabicNumber))
}

fn script_of(character: char) -> Script {
    ScriptWithExtensions::new().get_script_val(character)
}

/// RFC 8264 9.1, without the jamo of Hangul syllables (9.9), which NFC has composed where possible.
fn is_letter_or_digit(character: char) -> bool {
    let category = CodePointMapData::<GeneralCategory>::new().get(character);
    let allowed = GeneralCategoryGroup::LowercaseLetter
        .union(GeneralCategoryGroup::UppercaseLetter)
        .union(GeneralCategoryGroup::OtherLetter)
        .union(GeneralCategoryGroup::ModifierLetter)
        .union(GeneralCategoryGroup::NonspacingMark)
        .union(GeneralCategoryGroup::SpacingMark)
        .union(GeneralCategoryGroup::DecimalNumber);
    let syllable = CodePointMapData::<HangulSyllableType>::new().get(character);
    let is_jamo = matches!(
        syllable,
        HangulSyllableType::LeadingJamo | HangulSyllableType::VowelJamo | HangulSyllableType::TrailingJamo
    );
    allowed.contains(category) && !is_jamo
}

/// RFC 8264 9.17: compatibility variant of other characters.
fn is_variant(character: char) -> bool {
    let mut bytes = [0; 4];
    compatible(character) != *character.encode_utf8(&mut bytes)
}

pub(crate) fn is_invisible(character: char) -> bool {
    CodePointSetData::new::<DefaultIgnorableCodePoint>().contains(character)
}

/// Explains why a character is invalid.
pub(super) fn refused(character: char) -> Refused {
    let why = match character {
        '\u{200e}' | '\u{200f}' | '\u{61c}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
            "is invisible and changes the text direction: remove it"
        }
        _ if character.is_control() => "is a control character: remove it",
        _ if is_invisible(character) => "is invisible: remove it",
        _ if CodePointSetData::new::<WhiteSpace>().contains(character) => "is an unusual space: remove it",
        _ if is_variant(character) => "is a variant of other characters: use those",
        _ => "is not a letter, digit or other allowed character: remove it",
    };
    Refused { character, why }
}
