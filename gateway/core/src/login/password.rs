//! Prepares, generates and hashes passwords.
//!
//! The directory stores argon2id verifiers in PHC string format and, if policy allows, the SCRAM-SHA-256 keys of RFC
//! 5803 (a weaker verifier: a guess with PBKDF2 is much cheaper for an attacker than one with argon2id).
//!
//! Cost: argon2id with 19 MiB, two passes and one lane. OWASP lists several parameter sets of equal strength; this is
//! the one with a single lane that is most expensive for GPUs in the time it takes here: 20 to 50 ms of one core. A
//! single lane, because parallel lanes would only take cores from the next login. Not more memory, because a gateway
//! computes one hash per core at the same time, besides handling mail.
//!
//! Every password is first prepared with SASLprep (RFC 4013), as SCRAM requires (RFC 5802 2.2), for all mechanisms, so
//! that a password typed on different systems matches.

use std::num::NonZeroU32;

use argon2::{
    Argon2, Params, PasswordHash,
    password_hash::phc::{Output, ParamsString, Salt},
};
use aws_lc_rs::rand;
use securanet_model::directory::{ScramVerifier, Verifiers};
use zeroize::Zeroizing;

use super::ScramKeys;

/// Maximum password length in bytes, after SASLprep; longer ones only cost time.
pub const PASSWORD_BYTES_MAX: usize = 1024;
/// PBKDF2 iterations of new SCRAM verifiers. RFC 7677 requires at least 4,096, this design at least 15,000. A phone
/// needs about 20 ms for them, once per connection.
pub const SCRAM_ITERATIONS: u32 = 32_768;
/// Size of new salts.
pub(crate) const SALT_BYTES: usize = 16;

const ARGON2_MEMORY_KIB: u32 = 19 * 1024;
const ARGON2_PASSES: u32 = 2;
const ARGON2_LANES: u32 = 1;
const ARGON2_OUTPUT_BYTES: usize = 32;

/// Five bits per character, without characters that are easily confused.
const ALPHABET: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";
const GROUP_CHARACTERS: usize = 4;
/// 100 bits.
const PASSWORD_CHARACTERS: usize = 20;
/// The first four characters of an app password identify it; the other twenty are the secret.
const SELECTOR_CHARACTERS: usize = 4;
const APP_PASSWORD_CHARACTERS: usize = SELECTOR_CHARACTERS + PASSWORD_CHARACTERS;

/// Why a password is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PasswordError {
    /// It is empty after SASLprep.
    #[error("the password is empty")]
    Empty,
    /// Longer than [`PASSWORD_BYTES_MAX`].
    #[error("the password is longer than {PASSWORD_BYTES_MAX} bytes")]
    TooLong,
    /// SASLprep rejects it.
    #[error(
        "the password contains a control character, an emoji or another character that mail programs encode differently: remove it"
    )]
    Character,
    /// The system provides no random bytes, or the computation failed: a server error.
    #[error("password hashing failed: {0}")]
    Computation(&'static str),
}

/// A prepared plaintext password. It has no `Debug` and is erased when dropped.
#[derive(Clone)]
pub struct Password(Zeroizing<String>);

impl Password {
    /// Prepares a typed password.
    ///
    /// # Errors
    /// [`PasswordError`] with the problem.
    pub fn prepare(text: &str) -> Result<Self, PasswordError> {
        // Also checked before SASLprep, to limit its work. SASLprep may make a text longer, but by less than this.
        if text.len() > PASSWORD_BYTES_MAX {
            return Err(PasswordError::TooLong);
        }
        let prepared = stringprep::saslprep(text).map_err(|_| PasswordError::Character)?;
        match prepared.len() {
            0 => Err(PasswordError::Empty),
            length if length > PASSWORD_BYTES_MAX => Err(PasswordError::TooLong),
            _ => Ok(Self(Zeroizing::new(prepared.into_owned()))),
        }
    }

    /// Generates a password with 100 random bits that is easy to read aloud: `k7qm-2xpd-0r4w-9h3t-vbne`.
    ///
    /// # Errors
    /// [`PasswordError::Computation`] if the system provides no random bytes.
    pub fn generate() -> Result<Self, PasswordError> {
        Ok(Self(Zeroizing::new(grouped(&random_characters(PASSWORD_CHARACTERS)?))))
    }

    /// The text, to be shown to its owner once.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

/// Creates the verifiers of a password. Blocks the thread for about 40 ms: do not call it on the async runtime.
///
/// # Errors
/// [`PasswordError`]
pub fn make_verifiers(password: &str, with_scram: bool) -> Result<Verifiers, PasswordError> {
    let password = Password::prepare(password)?;
    let scram = if with_scram { Some(scram_verifier(&password)?) } else { None };
    Ok(Verifiers { argon2id: hash(password.expose(), &random::<SALT_BYTES>()?)?, scram })
}

/// A new app password and its verifiers.
pub struct NewAppPassword {
    /// The text, to be shown to its owner once.
    pub password: Password,
    /// The verifiers for the directory.
    pub verifiers: Verifiers,
}

/// Generates an app password: 24 characters in groups of four. Dashes and letter case do not matter when it is entered.
/// Blocks the thread for about 30 ms: do not call it on the async runtime.
///
/// Its first characters are also stored in its salt, so that a login can select the right app password and never
/// computes more than one hash. An app password that was created differently is never recognised.
///
/// # Errors
/// [`PasswordError::Computation`]
pub fn make_app_password() -> Result<NewAppPassword, PasswordError> {
    let characters = random_characters(APP_PASSWORD_CHARACTERS)?;
    let mut salt = random::<SALT_BYTES>()?;
    let selector = selector_of(&characters);
    // Twenty bits of the salt are the selector; the other 108 remain random.
    [salt[0], salt[1]] = [byte(selector >> 12), byte(selector >> 4)];
    salt[2] = (byte(selector) << 4) | (salt[2] & 0x0f);
    let verifiers = Verifiers { argon2id: hash(&characters, &salt)?, scram: None };
    Ok(NewAppPassword { password: Password(Zeroizing::new(grouped(&characters))), verifiers })
}

/// A text in the format of an app password.
pub(crate) struct AppPasswordText {
    /// Its characters as they were hashed.
    pub(crate) characters: Zeroizing<String>,
    selector: u32,
}

impl AppPasswordText {
    /// Parses a typed app password.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let characters = text.chars().filter(|c| !matches!(c, '-' | ' ')).map(|c| c.to_ascii_lowercase());
        let characters: Zeroizing<String> = Zeroizing::new(characters.take(APP_PASSWORD_CHARACTERS + 1).collect());
        let fits = characters.len() == APP_PASSWORD_CHARACTERS && characters.bytes().all(|b| ALPHABET.contains(&b));
        fits.then(|| Self { selector: selector_of(&characters), characters })
    }

    /// Whether these may be its verifiers.
    pub(crate) fn selects(&self, verifiers: &Verifiers) -> bool {
        let salt = PasswordHash::new(&verifiers.argon2id).ok().and_then(|hash| hash.salt);
        salt.is_some_and(|salt| {
            let [a, b, c] = [salt[0], salt[1], salt[2]].map(u32::from);
            (a << 12) | (b << 4) | (c >> 4) == self.selector
        })
    }
}

/// argon2id as a PHC string.
pub(crate) fn hash(password: &str, salt: &[u8]) -> Result<String, PasswordError> {
    let failed = |_| PasswordError::Computation("argon2id failed");
    let params = params()?;
    let argon2 = Argon2::from(&params);
    let mut output = Zeroizing::new([0; ARGON2_OUTPUT_BYTES]);
    argon2.hash_password_into(password.as_bytes(), salt, output.as_mut()).map_err(failed)?;
    phc(&params, salt, output.as_ref())
}

/// A PHC string with the usual cost that no password matches: checking it takes as long as checking a real one.
pub(crate) fn unmatchable() -> Result<String, PasswordError> {
    phc(&params()?, &random::<SALT_BYTES>()?, &random::<ARGON2_OUTPUT_BYTES>()?)
}

fn params() -> Result<Params, PasswordError> {
    let failed = |_| PasswordError::Computation("argon2id rejected its parameters");
    Params::new(ARGON2_MEMORY_KIB, ARGON2_PASSES, ARGON2_LANES, Some(ARGON2_OUTPUT_BYTES)).map_err(failed)
}

fn phc(params: &Params, salt: &[u8], output: &[u8]) -> Result<String, PasswordError> {
    let failed = |_| PasswordError::Computation("PHC string not created");
    let params = ParamsString::try_from(params).map_err(|_| PasswordError::Computation("PHC string not created"))?;
    let hash = PasswordHash {
        algorithm: argon2::ARGON2ID_IDENT,
        version: Some(argon2::Version::V0x13.into()),
        params,
        salt: Some(Salt::new(salt).map_err(failed)?),
        hash: Some(Output::new(output).map_err(failed)?),
    };
    Ok(hash.to_string())
}

fn scram_verifier(password: &Password) -> Result<ScramVerifier, PasswordError> {
    let salt = random::<SALT_BYTES>()?;
    let iterations = NonZeroU32::new(SCRAM_ITERATIONS).ok_or(PasswordError::Computation("no SCRAM iterations"))?;
    let ScramKeys { stored_key, server_key, .. } = ScramKeys::derive(password.expose(), &salt, iterations);
    Ok(ScramVerifier { salt: salt.to_vec(), iterations: SCRAM_ITERATIONS, stored_key, server_key })
}

/// Random bytes.
pub(crate) fn random<const BYTES: usize>() -> Result<[u8; BYTES], PasswordError> {
    let mut bytes = [0; BYTES];
    rand::fill(&mut bytes).map_err(|_| PasswordError::Computation("the system provides no random bytes"))?;
    Ok(bytes)
}

fn random_characters(count: usize) -> Result<Zeroizing<String>, PasswordError> {
    let mut bytes = Zeroizing::new([0; APP_PASSWORD_CHARACTERS]);
    rand::fill(bytes.as_mut()).map_err(|_| PasswordError::Computation("the system provides no random bytes"))?;
    // 256 is a multiple of 32, so all characters are equally likely.
    Ok(Zeroizing::new(bytes[..count].iter().map(|byte| char::from(ALPHABET[usize::from(byte % 32)])).collect()))
}

fn grouped(characters: &str) -> String {
    let groups: Vec<&str> =
        (0..characters.len()).step_by(GROUP_CHARACTERS).map(|at| &characters[at..at + GROUP_CHARACTERS]).collect();
    groups.join("-")
}

/// The first four characters as a number of twenty bits.
fn selector_of(characters: &str) -> u32 {
    characters.bytes().take(SELECTOR_CHARACTERS).fold(0, |selector, character| {
        let value = ALPHABET.iter().position(|&candidate| candidate == character).unwrap_or(0);
        (selector << 5) | u32::try_from(value).unwrap_or(0)
    })
}

const fn byte(value: u32) -> u8 {
    value.to_le_bytes()[0]
}

#[cfg(test)]
mod tests {
    use argon2::PasswordVerifier;

    use super::*;

    fn fits(verifiers: &Verifiers, password: &str) -> bool {
        let hash = PasswordHash::new(&verifiers.argon2id).unwrap();
        Argon2::default().verify_password(password.as_bytes(), &hash).is_ok()
    }

    #[test]
    fn verifier_has_cost_and_matches_only_its_password() {
        let verifiers = make_verifiers("open sesame", true).unwrap();
        assert!(verifiers.argon2id.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"), "{}", verifiers.argon2id);
        assert!(fits(&verifiers, "open sesame"));
        assert!(!fits(&verifiers, "open sesame "));
        let scram = verifiers.scram.unwrap();
        assert!(scram.iterations >= 15_000);
        assert_eq!(scram.salt.len(), SALT_BYTES);
        assert!(make_verifiers("open sesame", false).unwrap().scram.is_none());
    }

    #[test]
    fn rfc_4013_section_3_examples() {
        let prepared = |text: &str| Password::prepare(text).map(|password| password.expose().to_owned());
        assert_eq!(prepared("I\u{ad}X").as_deref(), Ok("IX"));
        assert_eq!(prepared("user").as_deref(), Ok("user"));
        assert_eq!(prepared("USER").as_deref(), Ok("USER"));
        assert_eq!(prepared("\u{aa}").as_deref(), Ok("a"));
        assert_eq!(prepared("\u{2168}").as_deref(), Ok("IX"));
        assert_eq!(prepared("\u{7}"), Err(PasswordError::Character));
        assert_eq!(prepared("\u{627}1"), Err(PasswordError::Character));
        assert_eq!(prepared(""), Err(PasswordError::Empty));
        assert_eq!(prepared("\u{ad}"), Err(PasswordError::Empty));
        assert_eq!(prepared(&"x".repeat(1025)), Err(PasswordError::TooLong));
    }

    #[test]
    fn rfc_7677_section_3_keys() {
        use base64::{Engine, prelude::BASE64_STANDARD};
        let salt = BASE64_STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let ScramKeys { stored_key, server_key, .. } = ScramKeys::derive("pencil", &salt, 4096.try_into().unwrap());
        assert_eq!(BASE64_STANDARD.encode(stored_key), "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=");
        assert_eq!(BASE64_STANDARD.encode(server_key), "wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=");
    }

    #[test]
    fn generated_passwords_are_readable_and_unique() {
        let (one, two) = (Password::generate().unwrap(), Password::generate().unwrap());
        assert_ne!(one.expose(), two.expose());
        assert_eq!(one.expose().len(), 24);
        assert!(one.expose().split('-').all(|group| group.len() == 4));
        assert!(AppPasswordText::parse(one.expose()).is_none());
    }

    #[test]
    fn app_password_selects_its_verifier_in_any_spelling() {
        let (one, other) = (make_app_password().unwrap(), make_app_password().unwrap());
        let typed = one.password.expose().replace('-', " ").to_uppercase();
        for text in [one.password.expose(), &typed] {
            let text = AppPasswordText::parse(text).unwrap();
            assert!(text.selects(&one.verifiers));
            assert!(fits(&one.verifiers, &text.characters));
            assert!(!fits(&other.verifiers, &text.characters));
        }
        assert!(AppPasswordText::parse("correct horse battery staple").is_none());
    }

    #[test]
    fn unmatchable_hash_has_usual_cost() {
        let cost = |phc: &str| PasswordHash::new(phc).unwrap().params.to_string();
        assert_eq!(cost(&unmatchable().unwrap()), cost(&make_verifiers("x", false).unwrap().argon2id));
    }
}
