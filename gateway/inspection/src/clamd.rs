//! The client for clamd, the daemon of ClamAV: INSTREAM and VERSION.
//!
//! clamd decodes attachments only if the stream begins like mail, so callers begin it with a Received field.

use base64::{Engine, engine::general_purpose::STANDARD};
use jiff::{SignedDuration, Timestamp, civil::DateTime, tz::TimeZone};
use securanet_gateway::{
    mail::inspection::{Finding, Rule, one_line},
    model::{
        policy::filter::{ENCRYPTED_ARCHIVE, MACROS, MALWARE, PHISHING, SPAM_SIGNATURE, UNWANTED_PROGRAM},
        screening::Action,
    },
};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use crate::filter::{
    Outcome,
    link::{Failure, Link, REPLY_BYTES_MAX, connect},
};

/// The EICAR test file, backwards, so that scanners do not find it in this program.
const EICAR_REVERSED: &str = r"*H+H$!ELIF-TSET-SURIVITNA-DRADNATS-RACIE$}7)CC7)^P(45XZP\4[PA@%P!O5X";
const SIGNATURE_AGE_MAX: SignedDuration = SignedDuration::from_hours(72);
/// Categories in the names of signatures, official and of other publishers, in lower case. Any other one is malware.
const PHISHING_CATEGORIES: [&str; 4] = ["phishing", "phish", "phishtank", "safebrowsing"];
const SPAM_CATEGORIES: [&str; 4] = ["spam", "junk", "scam", "scamnailer"];
/// Categories of the publisher Sanesecurity. Elsewhere they mean other things: `Img.Exploit` is malware in a picture.
const SANESECURITY_PHISHING: [&str; 2] = ["spear", "spearl"];
const SANESECURITY_SPAM: [&str; 18] = [
    "spaml",
    "spamimg",
    "spamattach",
    "jurlbl",
    "jurlbla",
    "blurl",
    "scaml",
    "lott",
    "hdr",
    "img",
    "imgo",
    "dipl",
    "loan",
    "stk",
    "job",
    "casino",
    "porn",
    "cred",
];

/// The scan of one message.
pub(crate) struct Clamd {
    link: Link,
    name: String,
}

impl Clamd {
    pub(crate) async fn begin(mut link: Link, name: &str) -> Result<Self, Failure> {
        link.write_all(b"zINSTREAM\0").await?;
        Ok(Self { link, name: name.to_owned() })
    }

    /// Returns the outcome after the last bytes.
    pub(crate) async fn write(&mut self, bytes: &[u8], is_last: bool) -> Result<Option<Outcome>, Failure> {
        let length = u32::try_from(bytes.len()).map_err(|error| Failure::Message(error.to_string()))?.to_be_bytes();
        let chunk: [&[u8]; 2] = if bytes.is_empty() { [&[], &[]] } else { [&length, bytes] };
        let end: &[u8] = if is_last { &[0; 4] } else { &[] };
        match self.link.write_all(&[chunk[0], chunk[1], end].concat()).await {
            Ok(()) if is_last => parse(&reply(&mut self.link).await?, &self.name).map(Some),
            Ok(()) => Ok(None),
            // Above its size limit clamd replies and closes the connection. It has not seen the rest, so "OK" is invalid.
            Err(error) => {
                let reply = reply(&mut self.link).await.ok();
                Err(reply.and_then(|reply| parse(&reply, &self.name).err()).unwrap_or_else(|| error.into()))
            }
        }
    }
}

/// Checks that clamd detects a text in an attachment; returns a warning if its signatures are old.
pub(crate) async fn test(address: &str, text: Option<&str>) -> Result<Option<String>, Failure> {
    let text = text.map_or_else(|| EICAR_REVERSED.chars().rev().collect(), str::to_owned);
    let is_detected = async |content: &str| {
        let outcome = Clamd::begin(connect(address).await?, "").await?.write(content.as_bytes(), true).await?;
        Ok::<_, Failure>(outcome.is_some_and(|outcome| !outcome.findings.is_empty()))
    };
    if !is_detected(&with_attachment(text.as_bytes())).await? {
        let cause = match is_detected(&text).await? {
            true => "the test text is not detected in an attachment: set ScanMail yes in clamd.conf",
            false => "the test text is not detected: load signatures with freshclam",
        };
        return Err(Failure::Filter(cause.to_owned()));
    }
    let mut link = connect(address).await?;
    link.write_all(b"zVERSION\0").await?;
    Ok(outdated(&reply(&mut link).await?, Timestamp::now()))
}

fn with_attachment(content: &[u8]) -> String {
    let lines: String = content.chunks(57).map(|line| STANDARD.encode(line) + "\r\n").collect();
    format!(
        "Received: by filter.invalid\r\nSubject: Test of the filter\r\nMIME-Version: 1.0\r\n\
         Content-Type: multipart/mixed; boundary=part\r\n\r\n--part\r\n\
         Content-Type: application/octet-stream; name=test\r\nContent-Transfer-Encoding: base64\r\n\r\n\
         {lines}--part--\r\n"
    )
}

async fn reply(link: &mut Link) -> Result<String, Failure> {
    let mut reply = Vec::new();
    BufReader::new(link.take(REPLY_BYTES_MAX as u64)).read_until(0, &mut reply).await?;
    match reply.pop() {
        Some(0) => Ok(String::from_utf8_lossy(&reply).into_owned()),
        Some(_) => Err(Failure::invalid("it has no end")),
        None => Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into()),
    }
}

pub(crate) fn parse(reply: &str, name: &str) -> Result<Outcome, Failure> {
    if reply == "stream: OK" {
        return Ok(Outcome::default());
    }
    if reply.starts_with("INSTREAM size limit exceeded") {
        return Err(Failure::Limit("the message is larger than clamd's StreamMaxLength".to_owned()));
    }
    let found = reply.strip_prefix("stream: ").and_then(|rest| rest.strip_suffix(" FOUND"));
    let found = one_line(found.ok_or_else(|| Failure::invalid(&one_line(reply)))?);
    let (what, rule) = class_of(&found)?;
    let finding = Finding::new(name, &format!("{what} ({found})"), rule);
    let is_abuse = rule == Rule::Content(&MALWARE);
    Ok(Outcome { findings: vec![Finding { is_abuse, ..finding }], ..Outcome::default() })
}

/// What a signature's name says. Names have the form `Platform.Category.Name`, or `Publisher.Category.Name`. Only these
/// first two words count: `Win.Trojan.Spam-1` is malware.
fn class_of(found: &str) -> Result<(&'static str, Rule), Failure> {
    let name = found.to_ascii_lowercase();
    let words = name.split(|c: char| !c.is_ascii_alphabetic()).filter(|word| !["", "yara", "com"].contains(word));
    let words: Vec<_> = words.take(4).collect();
    let has = |categories: &[&str]| words.iter().take(2).any(|word| categories.contains(word));
    Ok(match words[..] {
        // The time depends on the load, so another attempt may succeed.
        ["heuristics", "limits", _, "maxscantime"] => return Err(Failure::Message(found.to_owned())),
        ["heuristics", "limits", ..] => return Err(Failure::Limit(found.to_owned())),
        ["heuristics", "encrypted", ..] => ("encrypted attachment", Rule::Content(&ENCRYPTED_ARCHIVE)),
        ["heuristics", "ole", "containsmacros", ..] => ("document with macros", Rule::Content(&MACROS)),
        ["heuristics", "structured", ..] => {
            ("confidential numbers", Rule::Fixed(Action::Quarantine, "StructuredDataDetection of clamd"))
        }
        ["heuristics", "broken", ..] => ("damaged file", Rule::Content(&UNWANTED_PROGRAM)),
        ["pua", ..] => ("potentially unwanted application", Rule::Content(&UNWANTED_PROGRAM)),
        ["sanesecurity", category, ..] if SANESECURITY_PHISHING.contains(&category) => {
            ("phishing", Rule::Content(&PHISHING))
        }
        ["sanesecurity", category, ..] if SANESECURITY_SPAM.contains(&category) => {
            ("spam", Rule::Content(&SPAM_SIGNATURE))
        }
        _ if has(&PHISHING_CATEGORIES) => ("phishing", Rule::Content(&PHISHING)),
        _ if has(&SPAM_CATEGORIES) => ("spam", Rule::Content(&SPAM_SIGNATURE)),
        _ => ("malware", Rule::Content(&MALWARE)),
    })
}

/// The reply to VERSION has a date only if the official signatures are loaded.
pub(crate) fn outdated(version: &str, now: Timestamp) -> Option<String> {
    let date = version.splitn(3, '/').nth(2)?.split_whitespace().skip(1).collect::<Vec<_>>().join(" ");
    let made = DateTime::strptime("%b %d %H:%M:%S %Y", date).ok()?.to_zoned(TimeZone::UTC).ok()?.timestamp();
    let age = now.duration_since(made);
    (age > SIGNATURE_AGE_MAX).then(|| format!("its signatures are {} days old: run freshclam", age.as_hours() / 24))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ok_is_clean_and_heuristics_are_no_malware() {
        for (reply, expected) in [
            ("stream: OK", "clean"),
            ("stream: Win.Test\r\n550 FOUND", "filter.malware"),
            ("stream: Heuristics.Encrypted.Zip FOUND", "filter.encrypted_archive"),
            ("stream: Heuristics.OLE2.ContainsMacros.VBA FOUND", "filter.macros"),
            ("stream: Heuristics.Phishing.Email.SpoofedDomain FOUND", "filter.phishing"),
            ("stream: Html.Phishing.Bank-123 FOUND", "filter.phishing"),
            ("stream: PhishTank.Phishing.7.UNOFFICIAL FOUND", "filter.phishing"),
            ("stream: PUA.Win.Packer.Upx-1 FOUND", "filter.unwanted_program"),
            ("stream: Heuristics.Broken.Executable FOUND", "filter.unwanted_program"),
            ("stream: Sanesecurity.Jurlbl.1a2b.UNOFFICIAL FOUND", "filter.spam_signature"),
            ("stream: Sanesecurity.Scam4.12.UNOFFICIAL FOUND", "filter.spam_signature"),
            ("stream: SecuriteInfo.com.Spam-1234.UNOFFICIAL FOUND", "filter.spam_signature"),
            ("stream: YARA.Sanesecurity_Spam_test.UNOFFICIAL FOUND", "filter.spam_signature"),
            ("stream: Sanesecurity.Foxhole.Zip_exe.UNOFFICIAL FOUND", "filter.malware"),
            ("stream: Sanesecurity.Img.12.UNOFFICIAL FOUND", "filter.spam_signature"),
            ("stream: Sanesecurity.Spear.12.UNOFFICIAL FOUND", "filter.phishing"),
            ("stream: BC.Img.Exploit.CVE_2017_12099-6336630-0 FOUND", "filter.malware"),
            ("stream: Img.Packed.PngContainsDownloadCmd-6786216-0 FOUND", "filter.malware"),
            ("stream: YARA.Cred_Stealer.UNOFFICIAL FOUND", "filter.malware"),
            ("stream: Win.Trojan.Spam-1 FOUND", "filter.malware"),
            ("stream: Heuristics.Exploit.W32.MS04-028 FOUND", "filter.malware"),
            ("stream: Heuristics.Limits.Exceeded.MaxScanTime FOUND", "this attempt"),
            ("stream: Heuristics.Limits.Exceeded.MaxRecursion FOUND", "this message"),
            ("stream: Heuristics.Limits.Exceeded FOUND", "this message"),
            ("INSTREAM size limit exceeded. ERROR", "this message"),
            ("stream: Can't allocate memory ERROR", "the filter"),
            ("", "the filter"),
        ] {
            let found = match parse(reply, "c").map(|mut outcome| outcome.findings.pop()) {
                Ok(Some(Finding { rule: Rule::Content(policy), result, .. })) if !result.contains('\n') => policy.key,
                Ok(_) => "clean",
                Err(Failure::Message(_)) => "this attempt",
                Err(Failure::Limit(_)) => "this message",
                Err(Failure::Filter(_)) => "the filter",
            };
            assert_eq!(found, expected, "{reply}");
        }
    }

    #[test]
    fn signatures_are_outdated_after_three_days() {
        let check = |now: &str| outdated("ClamAV 1.4.3/27838/Mon Dec  1 08:27:01 2025", now.parse().unwrap());
        assert_eq!(check("2025-12-04T08:00:00Z"), None);
        assert_eq!(check("2025-12-05T09:00:00Z").as_deref(), Some("its signatures are 4 days old: run freshclam"));
        assert_eq!(outdated("ClamAV 1.4.3", Timestamp::MAX), None);
    }

    #[test]
    fn test_file_is_that_of_eicar() {
        let file: String = EICAR_REVERSED.chars().rev().collect();
        assert_eq!((file.len(), crc32fast::hash(file.as_bytes())), (68, 0x6851_cf3c));
    }
}
