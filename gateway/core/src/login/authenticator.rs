//! The authenticator: looks up users, delays attempts after failures, checks passwords, and opens sessions.

use std::{net::IpAddr, sync::Arc};

use aws_lc_rs::hmac;
use ipnet::IpNet;
use quick_cache::sync::Cache;
use securanet_model::{
    AccountId, AppPasswordId, Freshness, StoreError,
    directory::{AccountStatus, Cluster, Credentials},
    limits::DIRECTORY_LAG_MILLIS,
    protection::Service,
    queries,
    request::Topic,
    source::{Link, LoginData, SourceName},
};
use tokio::{
    sync::{OnceCell, watch},
    task::JoinSet,
    time::Instant,
};

use super::{
    Login, LoginError, Mechanism, SaslContext,
    access::AccessWatch,
    credential_cache::{CredentialCache, Tag},
    encoding,
    exchange::Exchange,
    hasher::Hasher,
    in_time,
    linked::SourceLogins,
    login_name::{LoginName, NAME_BYTES_MAX},
    password::{AppPasswordText, Password, random},
    sessions::{self, OpenSessions, Proof},
    throttle::{Attempt, Subject, Throttle},
};
use crate::{
    metric,
    protection::{Familiarity, Protection},
    source::Sources,
    store::client::{AccountLocation, StoreClient},
};

/// Wrong passwords that are remembered, as keyed hashes; about 10 MB.
const WRONG_PASSWORDS_MAX: usize = 100_000;

/// Settings for authentication.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LoginSettings {
    /// Networks whose addresses are shared by many users (a webmail): failures are not counted by address.
    pub shared_networks: Vec<IpNet>,
}

/// Checks passwords and runs SASL exchanges for all protocols of this process.
#[derive(Clone)]
pub struct Authenticator {
    pub(super) client: StoreClient,
    pub(super) settings: LoginSettings,
    /// Random key for tags of names and passwords; never stored.
    pub(super) key: hmac::Key,
    pub(super) cluster: Arc<OnceCell<Cluster>>,
    pub(super) hasher: Arc<Hasher>,
    pub(super) credential_cache: Arc<CredentialCache>,
    pub(super) wrong_passwords: Arc<Cache<Tag, ()>>,
    pub(super) throttle: Arc<Throttle>,
    pub(super) logins: Arc<OpenSessions>,
    /// The directory's change counter.
    pub(super) directory: watch::Receiver<u64>,
    /// The tasks that end sessions; they end with the last clone.
    pub(super) _watcher: Arc<JoinSet<()>>,
    pub(super) source_logins: Option<Arc<SourceLogins>>,
    pub(super) protection: Option<(Arc<Protection>, Service)>,
}

/// Result of a directory lookup, and the change counter before it.
pub(crate) struct Found {
    pub(crate) credentials: Option<Box<Credentials>>,
    pub(crate) link: Option<Link>,
    /// The sources that have accounts in the name's domain.
    pub(crate) sources: Vec<SourceName>,
    /// The form of the name that matched.
    name: String,
    seen: u64,
}

/// Required consistency.
#[derive(Clone, Copy)]
enum Consistency {
    /// The nearest replica may answer.
    NearestReplica,
    Strong,
}

impl Consistency {
    const fn freshness(self) -> Freshness {
        match self {
            Self::NearestReplica => Freshness::Within(DIRECTORY_LAG_MILLIS),
            Self::Strong => Freshness::Now,
        }
    }
}

impl Authenticator {
    /// An authenticator for a store. Call it inside a tokio runtime: it starts a task that watches the directory.
    ///
    /// # Errors
    /// [`LoginError::Store`] if the system provides no random bytes.
    pub fn new(client: StoreClient, settings: LoginSettings) -> Result<Arc<Self>, LoginError> {
        Self::with_sources(client, settings, None)
    }

    /// Like [`Self::new`]; passwords of linked accounts are checked at their sources.
    ///
    /// # Errors
    /// [`LoginError::Store`] if the system provides no random bytes.
    pub fn with_sources(
        client: StoreClient,
        settings: LoginSettings,
        sources: Option<Sources>,
    ) -> Result<Arc<Self>, LoginError> {
        let credential_cache = Arc::<CredentialCache>::default();
        let logins = Arc::<OpenSessions>::default();
        let directory = client.store().watch(Topic::Directory);
        let mut watcher = JoinSet::new();
        watcher.spawn(sessions::watch(
            client.clone(),
            directory.clone(),
            logins.clone(),
            Arc::downgrade(&credential_cache),
        ));
        let hasher = Arc::new(Hasher::new().map_err(internal)?);
        let source_logins = sources.map(|sources| {
            let access = AccessWatch::new(client.clone(), sources.clone(), hasher.unmatchable().to_owned());
            Arc::new(SourceLogins::new(sources, access))
        });
        if let Some(logins) = source_logins.clone() {
            watcher.spawn(async move { logins.access.run().await });
        }
        Ok(Arc::new(Self {
            source_logins,
            key: hmac::Key::new(hmac::HMAC_SHA256, &random::<32>().map_err(internal)?),
            cluster: Arc::default(),
            hasher,
            credential_cache,
            wrong_passwords: Arc::new(Cache::new(WRONG_PASSWORDS_MAX)),
            throttle: Arc::new(Throttle::new()),
            logins,
            directory,
            _watcher: Arc::new(watcher),
            protection: None,
            settings,
            client,
        }))
    }

    /// Checks a user name and a password, as sent with USER and PASS, LOGIN and PLAIN. Delayed after failed attempts
    /// from this address or for this account. The password is read by [`encoding::text`].
    ///
    /// # Errors
    /// [`LoginError`]
    pub async fn password(&self, user: &str, password: &[u8], peer: IpAddr) -> Result<Login, LoginError> {
        let outcome = self.check_password(user, None, password, peer).await;
        report("password", user, &outcome);
        outcome
    }

    /// The mechanisms to offer, the strongest first; none without TLS or a trusted network.
    #[must_use]
    pub fn mechanisms(&self, context: &SaslContext) -> Vec<Mechanism> {
        let bindable = context.tls.as_ref().is_some_and(|tls| tls.exporter.is_some());
        let all = [Mechanism::ScramSha256Plus, Mechanism::ScramSha256, Mechanism::Plain, Mechanism::Login];
        let scram = self.source_logins().is_none_or(|logins| logins.sources.known.last().offers_scram());
        let offered = |mechanism: &Mechanism| match mechanism {
            Mechanism::ScramSha256Plus => scram && bindable,
            Mechanism::ScramSha256 => scram,
            Mechanism::Plain | Mechanism::Login => true,
        };
        if context.is_private() { all.into_iter().filter(offered).collect() } else { Vec::new() }
    }

    /// Begins an exchange.
    #[must_use]
    pub fn start(self: &Arc<Self>, mechanism: Mechanism, context: SaslContext) -> Exchange {
        Exchange::new(self.clone(), mechanism, context)
    }

    /// Like [`Self::password`], with an authorisation identity (RFC 4616), and without metrics.
    pub(crate) async fn check_password(
        &self,
        user: &str,
        authzid: Option<&str>,
        password: &[u8],
        peer: IpAddr,
    ) -> Result<Login, LoginError> {
        let password = zeroize::Zeroizing::new(encoding::text(password).into_owned());
        let password = password.as_bytes();
        let name = LoginName::parse(user);
        let attempt = self.begin(name.as_ref(), user, peer).await?;
        let began = Instant::now();
        let mut found = self.find(name.as_ref()).await?;
        let text = name.as_ref().map_or(user, |name| &name.canonical);
        let permit = self.permit(attempt, text, &found, peer).await?;
        let client = (!self.is_shared(peer)).then_some(peer);
        let mut proof = self.check_found(client, &found, name.as_ref(), password).await;
        if proof == Ok(None) {
            // The password may have been changed a moment ago, and the nearest replica may be stale.
            let now = self.find_now(name.as_ref()).await?;
            if now.version() != found.version() {
                proof = self.check_found(client, &now, name.as_ref(), password).await;
                found = now;
            }
        }
        let error = match (&found.credentials, proof) {
            (Some(credentials), Ok(Some(proof))) if found.may_act_as(credentials, authzid) => {
                let app_password = app_password_id(credentials, password).filter(|_| proof == Proof::AppPassword);
                match self.check_restrictions(&credentials.account, app_password).await {
                    Ok(expires) => {
                        let login = self.admit(permit, credentials, found.seen, proof, expires)?;
                        return Ok(self.watch_access(login, found.link.as_ref()));
                    }
                    Err(error) => error,
                }
            }
            (_, Ok(_)) => LoginError::Refused,
            (_, Err(error)) => error,
        };
        if matches!(error, LoginError::Refused | LoginError::SourceUnavailable) {
            self.count_failure(permit, Some(self.tag(b"wrong", &[text.as_bytes(), password]))).await;
        }
        Err(self.conceal(&found, error, began).await)
    }

    /// Whether the address is shared by many users.
    fn is_shared(&self, peer: IpAddr) -> bool {
        self.settings.shared_networks.iter().any(|network| network.contains(&peer.to_canonical()))
    }

    /// Registers an attempt, and waits for the delay after earlier failures.
    pub(crate) async fn begin(
        &self,
        name: Option<&LoginName>,
        user: &str,
        peer: IpAddr,
    ) -> Result<Attempt, LoginError> {
        let text = name.map_or(user, |name| &name.canonical);
        let tag = self.tag(b"subject", &[text.as_bytes()]);
        let mut subject = Subject::default();
        subject.copy_from_slice(&tag[..size_of::<Subject>()]);
        let familiarity = match &self.protection {
            Some((protection, _)) => protection.familiarity(text, peer).await,
            None => Familiarity::New,
        };
        let attempt = self
            .throttle
            .begin((!self.is_shared(peer)).then_some(peer), familiarity, subject, Instant::now())
            .map_err(|retry_after| LoginError::TooManyAttempts { retry_after })?;
        metric::login_delayed(attempt.wait);
        tokio::time::sleep(attempt.wait).await;
        Ok(attempt)
    }

    /// Looks up a name at the nearest replica.
    pub(crate) async fn find(&self, name: Option<&LoginName>) -> Result<Found, LoginError> {
        self.find_as(name, Consistency::NearestReplica).await
    }

    /// Looks up a name with strong consistency.
    async fn find_now(&self, name: Option<&LoginName>) -> Result<Found, LoginError> {
        self.find_as(name, Consistency::Strong).await
    }

    /// An invalid name is looked up as the empty name. If a name has two forms, both are looked up concurrently, so
    /// that the time does not reveal which of them exists.
    async fn find_as(&self, name: Option<&LoginName>, of: Consistency) -> Result<Found, LoginError> {
        let Some(LoginName { exact, canonical }) = name else { return self.find_exactly("", of).await };
        if exact == canonical {
            return self.find_exactly(canonical, of).await;
        }
        let (exact, normalised) = tokio::try_join!(self.find_exactly(exact, of), self.find_exactly(canonical, of))?;
        Ok(if exact.credentials.is_some() { exact } else { normalised })
    }

    async fn find_exactly(&self, name: &str, of: Consistency) -> Result<Found, LoginError> {
        let seen = *self.directory.borrow();
        if let Some(logins) = self.source_logins()
            && !logins.sources.known.current().await?.sources.is_empty()
        {
            return self.find_with_link(name, of, seen).await;
        }
        let credentials = in_time(self.client.read_as(queries::credentials(name.to_owned()), of.freshness())).await?;
        Ok(Found { credentials, link: None, sources: Vec::new(), name: name.to_owned(), seen })
    }

    async fn find_with_link(&self, name: &str, of: Consistency, seen: u64) -> Result<Found, LoginError> {
        let LoginData { credentials, link, sources } =
            in_time(self.client.read_as(queries::login(name.to_owned()), of.freshness())).await?;
        Ok(Found { credentials: credentials.map(Box::new), link, sources, name: name.to_owned(), seen })
    }

    /// The kind of credential that the password matches, if any: from the cache, or with one computation.
    pub(super) async fn check_credentials(
        &self,
        client: Option<IpAddr>,
        found: &Found,
        name: Option<&LoginName>,
        password: &[u8],
    ) -> Result<Option<Proof>, LoginError> {
        // A text that SASLprep rejects cannot be a valid password, but must take the same time as a wrong one.
        let password = std::str::from_utf8(password).ok().and_then(|text| Password::prepare(text).ok());
        let typed = password.as_ref().map_or("", Password::expose);
        let Some(credentials) = &found.credentials else {
            let name = name.map_or("", |name| &name.canonical);
            let tag = self.tag(b"nobody", &[name.as_bytes(), typed.as_bytes()]);
            self.hasher.matches_password(client, tag, None, typed).await?;
            return Ok(None);
        };
        let id = credentials.account.id;
        let version = credentials.account.credential_version;
        let (proof, phc, text) = candidate(credentials, typed);
        let parts: [&[u8]; 3] = [&id.get().to_be_bytes(), &version.to_be_bytes(), typed.as_bytes()];
        // App passwords have their own tags: if policy forbids them now, this tag is not looked up.
        let tag = match proof {
            Proof::Password => self.tag(b"password", &parts),
            Proof::AppPassword => self.tag(b"app password", &parts),
        };
        if self.credential_cache.contains(id, version, &tag, Instant::now()) {
            metric::login_remembered();
            return Ok(Some(proof));
        }
        // A rejected text matches nothing, not even a stored empty password.
        let phc = phc.filter(|_| password.is_some());
        let fits = self.hasher.matches_password(client, tag, phc, &text).await?;
        if fits {
            self.credential_cache.insert(id, version, tag, Instant::now());
        }
        Ok(fits.then_some(proof))
    }

    /// Opens a session after successful authentication.
    pub(crate) fn open(&self, credentials: &Credentials, proof: Proof, seen: u64) -> Result<Login, LoginError> {
        let account = &credentials.account;
        if account.status == AccountStatus::Suspended {
            return Err(LoginError::Disabled);
        }
        let place = AccountLocation::of(account);
        let session = self.logins.open(account, proof, seen).ok_or(LoginError::TooManySessions)?;
        Ok(Login {
            account: Arc::new(account.clone()),
            place,
            session: Arc::new(session),
            expires: None,
            withdrawal: None,
        })
    }

    pub(super) fn tag(&self, what: &[u8], parts: &[&[u8]]) -> Tag {
        sign(&self.key, what, parts)
    }

    pub(super) const fn client(&self) -> &StoreClient {
        &self.client
    }

    pub(super) fn source_logins(&self) -> Option<&SourceLogins> {
        self.source_logins.as_deref()
    }

    pub(crate) fn hasher(&self) -> &Hasher {
        &self.hasher
    }

    pub(crate) fn credential_cache(&self) -> &CredentialCache {
        &self.credential_cache
    }
}

impl Found {
    /// The account and its credential version.
    fn version(&self) -> Option<(AccountId, u64)> {
        let account = &self.credentials.as_ref()?.account;
        Some((account.id, account.credential_version))
    }

    /// The directory's change counter before the lookup.
    pub(crate) const fn seen(&self) -> u64 {
        self.seen
    }

    /// RFC 4616 2, RFC 5802 5.1: an account may only act as itself.
    pub(crate) fn may_act_as(&self, credentials: &Credentials, authzid: Option<&str>) -> bool {
        let Some(wanted) = authzid.filter(|authzid| !authzid.is_empty()) else { return true };
        let Some(wanted) = LoginName::parse(wanted) else { return false };
        let own = credentials.account.address.canonical();
        [&wanted.exact, &wanted.canonical].into_iter().any(|form| *form == self.name || *form == own)
    }
}

/// Counts and logs the result of an attempt.
pub(crate) fn report(mechanism: &'static str, user: &str, outcome: &Result<Login, LoginError>) {
    match outcome {
        Ok(login) => {
            metric::login(mechanism, "done");
            tracing::info!(mechanism, account = %login.account.address, "login succeeded");
        }
        Err(error) => {
            metric::login(mechanism, error.name());
            // As typed, escaped, and truncated.
            let user: String = user.chars().take(NAME_BYTES_MAX).collect();
            tracing::info!(mechanism, user = ?user, reason = %error, "login failed");
        }
    }
}

/// The only verifier that this text could match, the kind of credential, and the text as it was hashed.
pub(super) fn candidate<'a>(
    credentials: &'a Credentials,
    typed: &str,
) -> (Proof, Option<&'a str>, zeroize::Zeroizing<String>) {
    if let Some(text) = AppPasswordText::parse(typed) {
        let app = credentials.app_passwords.iter().find(|app| text.selects(&app.verifiers));
        if let Some(app) = app {
            return (Proof::AppPassword, Some(&app.verifiers.argon2id), text.characters);
        }
    }
    let main = credentials.password.as_ref().map(|verifiers| verifiers.argon2id.as_str());
    (Proof::Password, main, zeroize::Zeroizing::new(typed.to_owned()))
}

/// The app password that a text selects.
fn app_password_id(credentials: &Credentials, password: &[u8]) -> Option<AppPasswordId> {
    let text = AppPasswordText::parse(Password::prepare(std::str::from_utf8(password).ok()?).ok()?.expose())?;
    credentials.app_passwords.iter().find(|app| text.selects(&app.verifiers)).map(|app| app.id)
}

/// HMAC-SHA-256 of parts, each preceded by its length, so that different lists never have the same input.
pub(super) fn sign(key: &hmac::Key, what: &[u8], parts: &[&[u8]]) -> [u8; 32] {
    let mut context = hmac::Context::with_key(key);
    for part in std::iter::once(&what).chain(parts) {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part);
    }
    let mut tag = [0; 32];
    tag.copy_from_slice(context.sign().as_ref());
    tag
}

fn internal(error: impl std::fmt::Display) -> LoginError {
    StoreError::Internal(error.to_string()).into()
}

/// A SCRAM nonce: printable, without commas.
pub(crate) fn nonce() -> Result<String, LoginError> {
    use base64::{Engine, prelude::BASE64_STANDARD};
    Ok(BASE64_STANDARD.encode(random::<18>().map_err(internal)?))
}
