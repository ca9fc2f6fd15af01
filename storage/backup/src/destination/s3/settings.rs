//! The settings of a bucket, and the URL that follows from them.

use std::{fmt, path::PathBuf};

use url::{Host, Url};
use zeroize::Zeroizing;

use crate::BackupError;

/// Most servers other than AWS accept it.
const REGION: &str = "us-east-1";

/// Where a bucket is.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BucketSettings {
    /// Its name.
    pub bucket: String,
    /// The folder in it, without `/` at its ends; may be empty.
    pub prefix: String,
    /// The server's URL; none for AWS.
    pub endpoint: Option<String>,
    /// The region; none for `us-east-1`.
    pub region: Option<String>,
    /// A PEM file with the certificate authorities to trust instead of the system's.
    pub ca_file: Option<PathBuf>,
    /// The credentials. There is no other source of them.
    pub credentials: Credentials,
}

/// An access key.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Credentials {
    /// Its id.
    pub key_id: String,
    /// Its secret.
    pub secret: Zeroizing<String>,
    /// The session token of a temporary key.
    pub token: Option<Zeroizing<String>>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(..)")
    }
}

impl Credentials {
    /// Reads a profile of an AWS credentials file, lines such as `AWS_ACCESS_KEY_ID=...`, or `KEY:SECRET`.
    ///
    /// # Errors
    /// [`BackupError::Settings`] says what is wrong, without quoting the text.
    pub fn parse(text: &str) -> Result<Self, BackupError> {
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        let lines: Vec<&str> = lines.filter(|line| !line.is_empty() && !line.starts_with(['#', ';'])).collect();
        let lines = profile(&lines)?;
        let value = |names: &[&str]| {
            let mut values =
                lines.iter().filter_map(|line| assignment(line)).filter(|(name, _)| names.contains(&&**name));
            match (values.next(), values.next()) {
                (Some(_), Some(_)) => Err(wrong(format!("aws_{} is given twice", names[0]))),
                (first, _) => Ok(first.map(|(_, value)| value).filter(|value| !value.is_empty())),
            }
        };
        let pair = if let [line] = lines { line.split_once(':') } else { None };
        let named = (value(&["access_key_id", "access_key"])?, value(&["secret_access_key", "secret_key"])?);
        let (key_id, secret) = match (named, pair) {
            ((Some(key_id), Some(secret)), _) => (key_id, secret),
            ((Some(_), None), _) => return Err(wrong("aws_secret_access_key is missing")),
            ((None, None), Some((key_id, secret))) => (key_id.trim(), secret.trim()),
            ((None, _), _) => {
                return Err(wrong("write the lines aws_access_key_id = KEY and aws_secret_access_key = SECRET"));
            }
        };
        let token = value(&["session_token", "security_token"])?.map(|token| Zeroizing::new(token.to_owned()));
        let credentials = Self { key_id: key_id.to_owned(), secret: Zeroizing::new(secret.to_owned()), token };
        credentials.check().map(|()| credentials)
    }

    pub(super) fn check(&self) -> Result<(), BackupError> {
        let fits_header = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
        if fits_header(&self.key_id) && !self.secret.is_empty() && self.token.iter().all(|token| fits_header(token)) {
            return Ok(());
        }
        Err(wrong("a part of the access key is empty, or has a space or a character that is not ASCII"))
    }
}

/// The lines of the only profile, or of the one named `default`.
fn profile<'l>(lines: &'l [&'l str]) -> Result<&'l [&'l str], BackupError> {
    let is_heading = |line: &&str| line.starts_with('[');
    let headings: Vec<usize> = (0..lines.len()).filter(|at| is_heading(&lines[*at])).collect();
    let is_default = |at: &usize| lines[*at].trim_matches(['[', ']', ' ']).eq_ignore_ascii_case("default");
    let heading = match headings[..] {
        [] => return Ok(lines),
        [only] => only,
        _ => {
            headings.iter().copied().find(is_default).ok_or_else(|| wrong("several profiles, and none is [default]"))?
        }
    };
    Ok(lines[heading + 1..].split(is_heading).next().unwrap_or_default())
}

/// The name in lower case and without `aws_`, and the value without quotes or a comment.
fn assignment(line: &str) -> Option<(String, &str)> {
    let (name, value) = line.split_once('=')?;
    let name = name.split_whitespace().next_back()?.to_ascii_lowercase();
    let value = value.trim();
    let quoted = ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.split_once(quote));
    let value = quoted.or_else(|| value.split_once(" #")).map_or(value, |(value, _)| value.trim());
    Some((name.trim_start_matches("aws_").to_owned(), value))
}

impl BucketSettings {
    /// Checks bucket, prefix, endpoint and region, without reading a file or contacting the server.
    ///
    /// # Errors
    /// [`BackupError::Settings`] names the wrong one.
    pub fn check(&self) -> Result<(), BackupError> {
        self.url().map(drop)
    }

    pub(super) fn region(&self) -> &str {
        self.region.as_deref().unwrap_or(REGION)
    }

    /// The URL of the bucket, without `/` at its end.
    pub(super) fn url(&self) -> Result<String, BackupError> {
        let (bucket, region) = (self.bucket.as_str(), self.region());
        let is_name = |name: &str| {
            name.starts_with(|first: char| first.is_ascii_alphanumeric())
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
        };
        if !is_name(bucket) {
            return Err(wrong("the bucket's name may have only letters, digits, dots, hyphens and underscores"));
        }
        if !is_name(region) {
            return Err(wrong(format!("{region:?} is not the name of a region")));
        }
        let is_wrong = |part: &str| matches!(part, "" | "." | "..") || part.contains(char::is_control);
        if !self.prefix.is_empty() && self.prefix.split('/').any(is_wrong) {
            return Err(wrong(format!("{:?} is not a folder of a bucket", self.prefix)));
        }
        if let Some(endpoint) = &self.endpoint {
            return Ok(format!("{}/{bucket}", server(endpoint)?));
        }
        let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
        // The certificate of AWS covers only one label before `s3`.
        if bucket.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-') {
            server(&format!("{bucket}.s3.{region}.{domain}"))
        } else {
            Ok(format!("{}/{bucket}", server(&format!("s3.{region}.{domain}"))?))
        }
    }
}

/// The normal form of an endpoint. Messages do not quote it, since it may contain a password.
fn server(endpoint: &str) -> Result<String, BackupError> {
    let scheme = if endpoint.contains("://") { "" } else { "https://" };
    let url = Url::parse(&format!("{scheme}{}", endpoint.trim()))
        .map_err(|error| wrong(format!("the endpoint is not a URL ({error})")))?;
    if !url.username().is_empty() || url.password().is_some() || url.query().is_some() || url.fragment().is_some() {
        return Err(wrong("the endpoint must have no user, password or query"));
    }
    let is_loopback = match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    };
    match url.scheme() {
        "http" if !is_loopback => Err(wrong("plain HTTP is allowed only on loopback")),
        "http" | "https" => Ok(url.as_str().trim_end_matches('/').to_owned()),
        _ => Err(wrong("the endpoint must begin with https://")),
    }
}

fn wrong(problem: impl Into<String>) -> BackupError {
    BackupError::Settings(problem.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_read_in_the_usual_forms() {
        for text in [
            "KEY:se/cret=\n",
            "\u{feff}[backup]\r\naws_access_key_id = KEY\r\naws_secret_access_key = se/cret=\r\n",
            "[other]\naws_access_key_id=X\n[default]\nregion=x\naws_access_key_id=KEY\naws_secret_access_key=se/cret=",
            "# S3\nexport AWS_ACCESS_KEY_ID=\"KEY\"\nAWS_SECRET_ACCESS_KEY='se/cret=' # new\n",
        ] {
            let read = Credentials::parse(text).unwrap();
            assert_eq!((read.key_id.as_str(), read.secret.as_str(), read.token.is_some()), ("KEY", "se/cret=", false));
        }
        let read = Credentials::parse("aws_access_key_id=K\naws_secret_access_key=S\naws_session_token=T==").unwrap();
        assert_eq!(read.token.unwrap().as_str(), "T==");
    }

    #[test]
    fn wrong_credentials_are_refused_and_not_quoted() {
        for text in ["", "hidden", "hidden:", "aws_access_key_id=hidden", "[a]\nhidden:1\n[b]\nhidden:2", "hidden é:x"]
        {
            assert!(!Credentials::parse(text).unwrap_err().to_string().contains("hidden"), "{text}");
        }
    }

    #[test]
    fn url_depends_on_endpoint_and_bucket() {
        let url = |bucket: &str, endpoint: Option<&str>| {
            let endpoint = endpoint.map(str::to_owned);
            BucketSettings { bucket: bucket.to_owned(), endpoint, ..BucketSettings::default() }.url().ok()
        };
        assert_eq!(url("mail", None).unwrap(), "https://mail.s3.us-east-1.amazonaws.com");
        assert_eq!(url("a.b", None).unwrap(), "https://s3.us-east-1.amazonaws.com/a.b");
        assert_eq!(url("mail", Some(" S3.example.org:443/ ")).unwrap(), "https://s3.example.org/mail");
        assert_eq!(url("mail", Some("HTTP://[::1]:9000")).unwrap(), "http://[::1]:9000/mail");
        for endpoint in ["http://192.0.2.1", "http://localhost.example.org", "https://a:b@c.test", "ftp://a", "a:99999"]
        {
            assert_eq!(url("mail", Some(endpoint)), None, "{endpoint}");
        }
    }
}
