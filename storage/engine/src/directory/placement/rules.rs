//! The rules that place a source's accounts, and the distinguished names of its entries, with which they are compared.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    directory::DirectoryRefusal,
    limits::PAGE_SIZE_BYTES_MAX,
    placement::{DISTINGUISHED_NAME_BYTES_MAX, DistinguishedName, PlacementName, SOURCE_RULES_MAX, SourceRule},
    source::{EntryId, SourceName},
};

use super::{
    super::{Failure, accounts, nodes::too_many, source},
    rows::{self, Kind},
};
use crate::{
    EngineError,
    keys::Key,
    tx::{ReadView, Tx},
};

/// Length of the name in a rule. All rules together must fit into one answer.
const UNDER_BYTES_MAX: usize = 512;

/// What the rules of its source say about an entry.
pub(super) enum Ruling {
    NoRule,
    Placed(PlacementName),
    /// The source has rules, but the entry's name is not stored or not valid.
    Unknown,
}

pub(super) fn set(
    tx: &mut Tx<'_>,
    name: &SourceName,
    under: &str,
    placement: Option<&PlacementName>,
) -> Result<(), Failure> {
    source::must_exist(&tx.view(), name)?;
    let under = under.trim_start_matches('\u{feff}').trim_start().trim_end_matches(['\r', '\n', '\t']);
    accounts::check_text("the distinguished name of a rule", under, UNDER_BYTES_MAX)?;
    let key = rule_key(&tx.view(), name, &DistinguishedName::parse(under)?.canonical());
    let exists = tx.contains(&key)?;
    match placement {
        Some(_) if !exists && rows::all::<SourceRule>(&tx.view(), Kind::Rule)?.len() >= SOURCE_RULES_MAX => {
            return Err(too_many("rules that place the accounts of sources", SOURCE_RULES_MAX).into());
        }
        Some(placement) => {
            let rule = SourceRule { source: name.clone(), under: under.to_owned(), placement: placement.clone() };
            tx.put_record(key, &rule);
        }
        None if exists => tx.delete(key),
        None => return Err(DirectoryRefusal::NotFound(format!("rule of source {name} for {under:?}")).into()),
    }
    Ok(())
}

/// The rule with the longest name that is the entry's own or above it.
pub(super) fn ruling(view: &ReadView<'_>, source: &SourceName, entry: &EntryId) -> Result<Ruling, EngineError> {
    if view.scan(&of_source(view, Kind::Rule, source).range(), Direction::Forward, 1)?.is_empty() {
        return Ok(Ruling::NoRule);
    }
    let location = view.get_record::<String>(&location_key(view, source, entry))?;
    let Some(name) = location.and_then(|text| DistinguishedName::parse(&text).ok()) else {
        return Ok(Ruling::Unknown);
    };
    for above in name.upwards() {
        if let Some(rule) = view.get_record::<SourceRule>(&rule_key(view, source, &above))? {
            return Ok(Ruling::Placed(rule.placement));
        }
    }
    Ok(Ruling::NoRule)
}

/// Sets or removes the distinguished name of an entry.
pub(in super::super) fn locate(
    tx: &mut Tx<'_>,
    source: &SourceName,
    entry: &EntryId,
    name: Option<&str>,
) -> Result<(), Failure> {
    let key = location_key(&tx.view(), source, entry);
    match name {
        Some(name) if name.len() > DISTINGUISHED_NAME_BYTES_MAX => {
            return Err(too_many("bytes in a distinguished name", DISTINGUISHED_NAME_BYTES_MAX).into());
        }
        Some(name) => tx.put_record(key, name),
        None => tx.delete(key),
    }
    Ok(())
}

/// The names of a source's entries after an id, until the page is full.
pub(super) fn locations(
    view: &ReadView<'_>,
    source: &SourceName,
    after: Option<&EntryId>,
) -> Result<Vec<(EntryId, String)>, EngineError> {
    let all = of_source(view, Kind::Location, source).range();
    let range = match after {
        Some(after) => all.after(&location_key(view, source, after)),
        None => all,
    };
    let mut page = Vec::new();
    let mut size_bytes = 0;
    view.visit_records(&range, Direction::Forward, |mut fields, name: String| {
        let _kind = fields.u8()?;
        let _source = fields.text()?;
        let id =
            EntryId::new(fields.rest()).ok_or_else(|| EngineError::Inconsistent("an entry has no id".to_owned()))?;
        size_bytes += id.as_bytes().len() + name.len();
        page.push((id, name));
        Ok(if size_bytes < PAGE_SIZE_BYTES_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    Ok(page)
}

/// Deletes the rules and names of a source.
pub(in super::super) fn forget_source(tx: &mut Tx<'_>, source: &SourceName) -> Result<(), EngineError> {
    for kind in [Kind::Rule, Kind::Location] {
        let range = of_source(&tx.view(), kind, source).range();
        for (key, _) in tx.view().scan(&range, Direction::Forward, usize::MAX)? {
            tx.delete(key);
        }
    }
    Ok(())
}

fn of_source(view: &ReadView<'_>, kind: Kind, source: &SourceName) -> Key {
    rows::key(view, kind).text(source.as_str())
}

fn rule_key(view: &ReadView<'_>, source: &SourceName, canonical: &str) -> Key {
    of_source(view, Kind::Rule, source).bytes(canonical.as_bytes())
}

fn location_key(view: &ReadView<'_>, source: &SourceName, entry: &EntryId) -> Key {
    of_source(view, Kind::Location, source).bytes(entry.as_bytes())
}
