//! Entry points for fuzzers: no input causes a panic, and the size of pieces changes no result.

use crate::{
    charset::Charset,
    date::DateTime,
    encoded_word,
    fold::fold,
    header,
    part::{PartText, PartType},
    search::{Folded, Needle, StreamMatcher},
};

/// Decodes header fields; text without encoded words stays unchanged.
///
/// # Panics
/// When a property does not hold.
pub fn fuzz_header(data: &[u8]) {
    for field in header::fields(data) {
        let text = header::text(&field);
        if memchr::memmem::find(&field, b"=?").is_none()
            && let Ok(plain) = str::from_utf8(&field)
        {
            assert_eq!(text, plain);
        }
    }
    let _ = encoded_word::decode(data);
}

/// Reads a date, which has a day that exists.
///
/// # Panics
/// When a property does not hold.
pub fn fuzz_date(data: &[u8]) {
    if let Some(date) = DateTime::parse(data) {
        assert!((1..=12).contains(&date.month) && (1..=31).contains(&date.day) && date.second_of_day <= 86_400);
        assert!(date.unix_seconds() / 86_400 / 366 <= i64::from(date.year) - 1969);
    }
}

/// Reads a text part, as a whole and in pieces; two bytes choose its type and the size of the pieces.
///
/// # Panics
/// When a property does not hold.
pub fn fuzz_part(data: &[u8]) {
    const ENCODINGS: [&[u8]; 3] = [b"", b"BASE64", b"QUOTED-PRINTABLE"];
    const CHARSETS: [&[u8]; 12] = [
        b"",
        b"utf-8",
        b"iso-8859-1",
        b"windows-1251",
        b"gb2312",
        b"shift_jis",
        b"iso-2022-jp",
        b"utf-7",
        b"hz-gb-2312",
        b"iso-2022-kr",
        b"cp850",
        b"utf-16",
    ];
    const FORMS: [(&[u8], &[u8], &[u8]); 4] =
        [(b"plain", b"", b""), (b"html", b"", b""), (b"plain", b"flowed", b""), (b"plain", b"flowed", b"yes")];
    let Some((&[kind, size], body)) = data.split_first_chunk() else { return };
    let kind = usize::from(kind);
    let (subtype, format, delsp) = FORMS[kind % 4];
    let named = |name: &str, value: &[u8]| (name.as_bytes().to_vec(), value.to_vec());
    let parameters = [named("charset", CHARSETS[kind / 4 % 12]), named("format", format), named("delsp", delsp)];
    let part = PartType { subtype, encoding: ENCODINGS[kind / 48 % 3], parameters: &parameters };
    let whole = read(&part, body, body.len().max(1));
    assert_eq!(whole, read(&part, body, usize::from(size) + 1));
    check_search(&whole, usize::from(size));
}

fn read(part: &PartType<'_>, body: &[u8], size: usize) -> String {
    let mut reader = PartText::new(part);
    let mut text = String::new();
    body.chunks(size).for_each(|piece| reader.push(piece, &mut text));
    reader.finish(&mut text);
    text
}

/// A text that arrives in pieces contains its own middle, and folding twice changes nothing more.
fn check_search(text: &str, size: usize) {
    let folded = fold(text);
    assert_eq!(fold(&folded), folded);
    let middle = folded.floor_char_boundary(folded.len() / 2)..folded.floor_char_boundary(folded.len() / 2 + size);
    let needles = [Needle::new(&folded[middle])];
    let mut matcher = StreamMatcher::new(&needles);
    let characters: Vec<char> = text.chars().collect();
    characters.chunks(size + 1).for_each(|piece| matcher.push(&needles, &piece.iter().collect::<String>()));
    matcher.end(&needles);
    assert_eq!(matcher.found(), [needles[0].is_in(&Folded::new(text))]);
    let _ = Charset::from_label(text.as_bytes());
}
