//! Parses the XML responses of S3: listings, lock configurations and errors.

use std::mem::take;

use jiff::Timestamp;
use quick_xml::{Reader, escape::unescape, events::Event};
use securanet_model::UnixMillis;

use crate::destination::Protection;

/// The responses have four levels.
const DEPTH_MAX: usize = 16;

/// A version of an object, or a delete marker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Entry {
    pub(super) key: String,
    /// None if the server has no versions.
    pub(super) version: Option<String>,
    pub(super) is_latest: bool,
    /// Size and time; none for a delete marker.
    pub(super) content: Option<(u64, UnixMillis)>,
}

/// A page of a listing.
#[derive(Default, Debug)]
pub(super) struct Page {
    /// The versions of each key are in the order from the newest to the oldest.
    pub(super) entries: Vec<Entry>,
    pub(super) folders: Vec<String>,
    /// The query parameters of the next page; empty on the last one.
    pub(super) next: Vec<(&'static str, String)>,
}

/// The fields of an error; empty if the response lacks them.
#[derive(Default, Debug)]
pub(super) struct Fault {
    pub(super) code: String,
    pub(super) message: String,
    pub(super) region: String,
}

#[derive(Default)]
struct Fields {
    key: Option<String>,
    version: Option<String>,
    is_latest: bool,
    size_bytes: Option<u64>,
    stored: Option<UnixMillis>,
}

impl Fields {
    fn entry(self, is_marker: bool) -> Option<Entry> {
        let content = if is_marker { None } else { Some((self.size_bytes?, self.stored?)) };
        Some(Entry { key: self.key?, version: self.version, is_latest: self.is_latest, content })
    }
}

/// Runs the parsers of S3 responses on any bytes.
pub fn fuzz_listing(data: &[u8]) {
    drop((page(data), protection(data), fault(data)));
}

/// Parses the response to `ListObjectVersions` or `ListObjectsV2`.
pub(super) fn page(data: &[u8]) -> Result<Page, String> {
    let mut page = Page::default();
    let mut fields = Fields::default();
    let mut is_truncated = None;
    let mut is_incomplete = false;
    walk(data, &["ListVersionsResult", "ListBucketResult"], |path, text| match path {
        ["IsTruncated"] => is_truncated = text.trim().parse::<bool>().ok(),
        ["NextKeyMarker"] => page.next.push(("key-marker", text)),
        ["NextVersionIdMarker"] => page.next.push(("version-id-marker", text)),
        ["NextContinuationToken"] => page.next.push(("continuation-token", text)),
        ["CommonPrefixes", "Prefix"] => page.folders.push(text),
        [kind @ ("Version" | "DeleteMarker" | "Contents")] => match take(&mut fields).entry(*kind == "DeleteMarker") {
            Some(entry) => page.entries.push(entry),
            None => is_incomplete = true,
        },
        [_, "Key"] => fields.key = Some(text),
        [_, "VersionId"] => fields.version = Some(text).filter(|version| !version.is_empty()),
        [_, "IsLatest"] => fields.is_latest = text.trim() == "true",
        [_, "Size"] => fields.size_bytes = text.trim().parse().ok(),
        [_, "LastModified"] => fields.stored = time(text.trim()),
        _ => {}
    })?;
    page.next.retain(|(_, marker)| is_truncated == Some(true) && !marker.is_empty());
    match is_truncated {
        _ if is_incomplete => Err("an entry lacks its key, size or time".to_owned()),
        None => Err("the listing does not say whether it is complete".to_owned()),
        Some(true) if page.next.is_empty() => Err("the listing is truncated and names no next page".to_owned()),
        Some(_) => Ok(page),
    }
}

/// Parses the response to `GetObjectLockConfiguration`.
pub(super) fn protection(data: &[u8]) -> Result<Protection, String> {
    let mut mode = None;
    let mut days = 0_u32;
    walk(data, &["ObjectLockConfiguration"], |path, text| match (path, text.trim().parse::<u32>()) {
        (["Rule", "DefaultRetention", "Mode"], _) => mode = Some(text.trim().to_ascii_uppercase()),
        (["Rule", "DefaultRetention", "Days"], Ok(count)) => days = days.max(count),
        (["Rule", "DefaultRetention", "Years"], Ok(count)) => days = days.max(count.saturating_mul(365)),
        _ => {}
    })?;
    match (mode.as_deref(), days) {
        (None | Some(""), 0) => Ok(Protection::Unlocked),
        (Some("GOVERNANCE"), 1..) => Ok(Protection::Governance { days }),
        (Some("COMPLIANCE"), 1..) => Ok(Protection::Compliance { days }),
        _ => Err("the default retention has an unknown mode or period".to_owned()),
    }
}

/// Parses an error. A proxy may send any other text instead.
pub(super) fn fault(data: &[u8]) -> Fault {
    let mut fault = Fault::default();
    let walked = walk(data, &["Error"], |path, text| match path {
        ["Code"] => fault.code = text,
        ["Message"] => fault.message = text,
        ["Region"] => fault.region = text,
        _ => {}
    });
    walked.map(|()| fault).unwrap_or_default()
}

fn time(text: &str) -> Option<UnixMillis> {
    u64::try_from(text.parse::<Timestamp>().ok()?.as_millisecond()).ok().map(UnixMillis::new)
}

/// Calls `visit` at the end of each element, with its path below the root and its text.
fn walk(data: &[u8], roots: &[&str], mut visit: impl FnMut(&[&str], String)) -> Result<(), String> {
    let mut reader = Reader::from_reader(data);
    reader.config_mut().expand_empty_elements = true;
    let mut path: Vec<String> = Vec::new();
    let mut text = String::new();
    loop {
        match reader.read_event().map_err(|_| "invalid XML")? {
            Event::Start(start) => {
                path.push(String::from_utf8_lossy(start.local_name().as_ref()).into_owned());
                if path.len() > DEPTH_MAX || !roots.contains(&path[0].as_str()) {
                    return Err("not a response of S3".to_owned());
                }
                text.clear();
            }
            Event::End(_) if path.len() <= 1 => return Ok(()),
            Event::End(_) => {
                visit(&path[1..].iter().map(String::as_str).collect::<Vec<_>>(), take(&mut text));
                path.pop();
            }
            Event::Text(part) => text.push_str(&String::from_utf8_lossy(&part)),
            Event::CData(part) => text.push_str(&String::from_utf8_lossy(&part)),
            Event::GeneralRef(name) => {
                let reference = format!("&{};", String::from_utf8_lossy(&name));
                text.push_str(&unescape(&reference).map_err(|_| "invalid XML")?);
            }
            Event::Eof => return Err("the XML is incomplete".to_owned()),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTING: &str = "<?xml version=\"1.0\"?>\n<ListVersionsResult xmlns=\"urn:s3\"><Prefix>p/</Prefix>\
        <NextKeyMarker>p/b/</NextKeyMarker><NextVersionIdMarker/><IsTruncated>true</IsTruncated>\
        <DeleteMarker><Key>p/a &amp; b</Key><VersionId>2</VersionId><IsLatest>true</IsLatest></DeleteMarker>\
        <Version><Key>p/a &#38; b</Key><VersionId>1</VersionId><Size>3</Size><Owner><ID>x</ID></Owner>\
        <LastModified>1970-01-01T00:00:01.500Z</LastModified></Version>\
        <CommonPrefixes><Prefix>p/b/</Prefix></CommonPrefixes></ListVersionsResult>";

    #[test]
    fn listing_has_versions_markers_folders_and_next_page() {
        let page = page(LISTING.as_bytes()).unwrap();
        let entries: Vec<_> = page.entries.iter().map(|entry| (entry.key.as_str(), entry.content)).collect();
        assert_eq!(entries, [("p/a & b", None), ("p/a & b", Some((3, UnixMillis::new(1500))))]);
        assert_eq!(page.folders, ["p/b/"]);
        assert_eq!(page.next, [("key-marker", "p/b/".to_owned())]);
    }

    #[test]
    fn incomplete_listing_is_refused() {
        for length in 0..LISTING.len() {
            assert!(page(&LISTING.as_bytes()[..length]).is_err(), "{length}");
        }
        for part in ["<Size>3</Size>", "<NextKeyMarker>p/b/</NextKeyMarker>", "<IsTruncated>true</IsTruncated>"] {
            assert!(page(LISTING.replace(part, "").as_bytes()).is_err(), "{part}");
        }
        assert!(page(b"<html><IsTruncated>false</IsTruncated></html>").is_err());
    }

    #[test]
    fn lock_has_mode_and_days() {
        let lock = |retention: &str| {
            let rule = format!("<Rule><DefaultRetention>{retention}</DefaultRetention></Rule>");
            protection(format!("<ObjectLockConfiguration>{rule}</ObjectLockConfiguration>").as_bytes()).ok()
        };
        assert_eq!(lock(""), Some(Protection::Unlocked));
        assert_eq!(lock("<Mode>COMPLIANCE</Mode><Days>60</Days>"), Some(Protection::Compliance { days: 60 }));
        assert_eq!(lock("<Mode>GOVERNANCE</Mode><Years>2</Years>"), Some(Protection::Governance { days: 730 }));
        assert_eq!(lock("<Mode>COMPLIANCE</Mode>"), None);
    }
}
