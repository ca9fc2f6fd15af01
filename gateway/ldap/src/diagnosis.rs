//! Requests of operators: checking a source's settings, finding a user, and testing each step of a login.

use securanet_gateway::{
    model::source::{Source, SourceKind},
    source::{AttemptsLeft, BindOutcome, FoundUser, SourceFault, Step, TestStep},
};
use tokio::time::Instant;

use crate::{
    access,
    connection::LdapError,
    entry::{Class, Entry},
    fault,
    grammar::{filter::Filter, request::Search},
    schema::Field,
    servers::{Reader, SERVER_TIMEOUT, Servers, ServiceLookup, Slot},
};

/// Users whose attributes a test reads.
const USERS_TESTED: i64 = 150;

impl Servers {
    /// Checks each server, and completes the settings from the first.
    pub(crate) async fn discover(&self) -> Result<Source, SourceFault> {
        let mut completed = None;
        for slot in &self.slots {
            let source = self.test_server(slot, &mut Vec::new()).await?;
            completed.get_or_insert(source);
        }
        completed.ok_or_else(|| SourceFault::new(Step::Settings, "the source has no server", "give one with --server"))
    }

    /// The steps up to a search at each server, then those of a user.
    pub(crate) async fn test(&self, user: Option<&str>, password: Option<&[u8]>, dns: &ServiceLookup) -> Vec<TestStep> {
        let mut steps = Vec::new();
        let mut is_reached = false;
        for slot in &self.slots {
            let result = self.test_server(slot, &mut steps).await;
            is_reached |= result.is_ok();
            steps.extend(result.err().map(Err));
        }
        if let Some(user) = user.filter(|_| is_reached) {
            let result = self.test_user(user, password, dns, &mut steps).await;
            steps.extend(result.err().map(Err));
        }
        steps
    }

    async fn test_server(&self, slot: &Slot, steps: &mut Vec<TestStep>) -> Result<Source, SourceFault> {
        let deadline = || Instant::now() + SERVER_TIMEOUT;
        let addresses: Vec<_> = self.resolve(slot, deadline()).await?.iter().map(|at| at.ip().to_string()).collect();
        steps.push(Ok((Step::Dns, format!("{} is {}", slot.server.host, addresses.join(", ")))));
        let connection = self.connect(slot, deadline()).await?;
        steps.push(Ok((Step::Tls, format!("{} has a valid certificate", slot.server))));
        let mut reader = self.bind_reader(slot, connection, deadline()).await?;
        steps.push(Ok((Step::Reader, format!("{} is accepted", self.source.reader))));
        let mut source = self.source.clone();
        if source.mapping.base.is_empty() {
            source.mapping.base.clone_from(&reader.domain.dn);
        }
        let checked = check_base(&mut reader, &mut source).await;
        checked.map_err(|error| fault::of(&source, &slot.server, Step::Search, &error))?;
        if source.kind == SourceKind::ActiveDirectory {
            self.check_attributes(&mut reader, &source).await?;
        }
        let role = if reader.domain.is_pdc { "; this is the PDC emulator" } else { "" };
        steps.push(Ok((Step::Search, format!("{} can be read{role}", source.mapping.base))));
        Ok(source)
    }

    /// Checks that a controller shows the state of users: of those with an address, or else of any.
    async fn check_attributes(&self, reader: &mut Reader, source: &Source) -> Result<(), SourceFault> {
        if fault::is_global_catalog(&reader.server) {
            return Err(fault::global_catalog(&reader.server));
        }
        for filter in [access::with_address(&self.schema), Filter::any()] {
            let base = &source.mapping.base;
            let users = access::some_users(&mut reader.connection, &self.schema, base, filter, USERS_TESTED).await;
            let users = users.map_err(|error| fault::of(source, &reader.server, Step::Search, &error))?;
            if let Some(user) = users.iter().find(|user| access::is_unreadable(user, source.kind)) {
                return Err(fault::unreadable_at(source, &user.dn, access::CONTROL));
            }
            if !users.is_empty() {
                break;
            }
        }
        Ok(())
    }

    async fn test_user(
        &self,
        name: &str,
        password: Option<&[u8]>,
        dns: &ServiceLookup,
        steps: &mut Vec<TestStep>,
    ) -> Result<(), SourceFault> {
        let id = self.find_user(name).await?.id;
        let lookup = self.look_up(&id, dns).await?;
        lookup.fault.map_or(Ok(()), Err)?;
        let entry = lookup.entry.ok_or_else(|| self.no_user(name))?;
        steps.push(Ok((Step::Account, format!("{name} is {}", entry.dn))));
        let Some(password) = password else { return Ok(()) };
        let refused = |cause: &str, remedy: &str| Err(SourceFault::new(Step::Password, cause, remedy));
        match entry.attempts_left {
            AttemptsLeft::Known(0..=2) => {
                let remedy =
                    "unlock it in Active Directory, and give phones an app password: `securanet password app-add`";
                return refused("the password was not sent: the account is locked or nearly locked", remedy);
            }
            AttemptsLeft::Unknown => {
                let unknown = || SourceFault::new(Step::Password, "failed attempts cannot be counted", "try again");
                return Err(self.pdc_fault.lock().clone().unwrap_or_else(unknown));
            }
            AttemptsLeft::Known(_) | AttemptsLeft::Unlimited => {}
        }
        match self.check_password(&id, &entry, password).await? {
            BindOutcome::Accepted => steps.push(Ok((Step::Password, "the password is accepted".to_owned()))),
            BindOutcome::Wrong => return refused("the password is wrong", "type it again, or reset it in the source"),
            BindOutcome::Locked => return refused("the account is locked", "unlock it in the source"),
            BindOutcome::Disabled => {
                return refused(
                    "the account is disabled, has expired, or may not log in now or from here",
                    "change that in the source",
                );
            }
            BindOutcome::Expired => {
                return refused("the password has expired or must be changed", "change it in Windows");
            }
        }
        Ok(())
    }

    /// The only user with this address or login name.
    pub(crate) async fn find_user(&self, name: &str) -> Result<FoundUser, SourceFault> {
        let typed = format!("smtp:{name}");
        let short = name.rsplit('\\').next().unwrap_or(name);
        let values = [(Field::Mail, name), (Field::Addresses, &typed), (Field::Principal, name), (Field::Login, short)];
        let mapped = values.into_iter().filter(|(field, _)| !self.schema.of(*field).is_empty());
        let by_name = Filter::Or(mapped.map(|(field, value)| Filter::equal(self.schema.of(field), value)).collect());
        let filter = Filter::And(vec![self.schema.filter.clone(), by_name]);
        let (found, _) = self.search(&Search::below(&self.source.mapping.base, filter, &self.schema.of_user())).await?;
        let mut users =
            found.iter().filter_map(|raw| Entry::read(raw, &self.schema)).filter(|entry| entry.class == Class::User);
        match (users.next(), users.next()) {
            (Some(Entry { id, display_name, login_names, .. }), None) => {
                Ok(FoundUser { id, display_name, login_names })
            }
            (Some(_), Some(_)) => Err(SourceFault::new(
                Step::Account,
                format!("several users have the name {name}"),
                "remove it from all but one",
            )),
            (None, _) => Err(self.no_user(name)),
        }
    }

    fn no_user(&self, name: &str) -> SourceFault {
        SourceFault::new(
            Step::Account,
            format!("no user below {} has the address or login name {name}", self.source.mapping.base),
            "check the name, the search base, the filter, and that the service account may read the user",
        )
    }
}

/// Checks that the search base and the group of users can be read, and reads the NetBIOS name.
async fn check_base(reader: &mut Reader, source: &mut Source) -> Result<(), LdapError> {
    for dn in [&source.mapping.base].into_iter().chain(&source.mapping.member_of) {
        crate::sync::read_entry(&mut reader.connection, dn, &["objectClass"]).await?;
    }
    if source.kind == SourceKind::ActiveDirectory && !reader.domain.configuration.is_empty() {
        let partitions = format!("CN=Partitions,{}", reader.domain.configuration);
        let search = Search::below(&partitions, Filter::equal("nCName", &reader.domain.dn), &["nETBIOSName"]);
        source.mapping.netbios =
            reader.connection.search(&search).await?.iter().find_map(|entry| entry.get("nETBIOSName"));
    }
    Ok(())
}
