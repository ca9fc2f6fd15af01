//! The ARC set of a forwarded message (RFC 8617 5.1): the results of our checks at its receipt, a signature of the message,
//! and a seal over the whole chain.

use securanet_gateway::mail::signing::KeyError;

use super::{
    canonical,
    header::{Field, fields},
    signature::{DomainKey, Folded, Signing},
};

/// The fields of a set, in the order in which a seal covers them.
const NAMES: [&str; 3] = ["ARC-Authentication-Results", "ARC-Message-Signature", "ARC-Seal"];
const SETS_MAX: usize = 50;

/// The three fields with their CRLFs. None if the chain was not validated, has already failed, or is too long. `own`: our
/// header fields of the message; `seconds`: the time of its receipt.
pub(super) fn seal(signing: &Signing<'_>, key: &DomainKey, own: &str, seconds: u64) -> Result<Vec<u8>, KeyError> {
    let own = fields(own.as_bytes());
    let Some(results) = own.iter().find(|field| field.name == b"Authentication-Results") else { return Ok(Vec::new()) };
    let results = String::from_utf8_lossy(results.value);
    let mut chain: Vec<_> = signing.fields.iter().filter_map(|field| Some((place(field)?, field))).collect();
    chain.sort_by_key(|(place, _)| *place);
    let instance = chain.last().map_or(0, |((instance, _), _)| *instance).saturating_add(1);
    let has_failed =
        chain.last().is_some_and(|(_, seal)| tag(seal, "cv").is_some_and(|cv| cv.eq_ignore_ascii_case("fail")));
    let status = match results.split_whitespace().find_map(|word| word.strip_prefix("arc=")) {
        _ if has_failed || instance > SETS_MAX => return Ok(Vec::new()),
        None if chain.is_empty() => "none",
        Some("pass") => "pass",
        Some("fail") => "fail",
        _ => return Ok(Vec::new()),
    };
    let tags = format!("i={instance}; t={seconds};");
    let set = [format!("{}: i={instance};{results}", NAMES[0]).into_bytes(), signing.field_as(NAMES[1], &tags, key)?];
    let mut seal = Folded::new(&format!("{}:", NAMES[2]));
    seal.tag(&format!("{tags} a={}; cv={status};", key.key.algorithm()));
    seal.tag(&format!("d={};", key.domain));
    seal.tag(&format!("s={};", key.selector));
    // The seal of a failed chain covers only its own set.
    let earlier = chain.iter().map(|(_, field)| **field).filter(|_| status == "pass");
    let mut covered = Vec::new();
    for field in earlier.chain(set.iter().flat_map(|field| fields(field))) {
        canonical::field(field.name, field.value, &mut covered);
        covered.extend_from_slice(b"\r\n");
    }
    Ok([&seal.sign(key, covered)?[..], &set[1], &set[0]].concat())
}

/// The instance of an ARC field, and its position in the set.
fn place(field: &Field<'_>) -> Option<(usize, usize)> {
    let position = NAMES.iter().position(|name| field.name.eq_ignore_ascii_case(name.as_bytes()))?;
    Some((tag(field, "i")?.parse().ok()?, position))
}

/// The value of a tag in a field that is a list of tags.
pub(super) fn tag<'h>(field: &Field<'h>, name: &str) -> Option<&'h str> {
    let tags = field.value.split(|byte| *byte == b';').filter_map(|tag| std::str::from_utf8(tag).ok()?.split_once('='));
    tags.into_iter().find(|(other, _)| other.trim() == name).map(|(_, value)| value.trim())
}
