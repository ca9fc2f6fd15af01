//! The table of policies, from the catalogue in the model.

use std::fmt::Write as _;

use securanet_model::policy::{CATALOGUE, Policy, PolicyError, Scope};

use super::sources::cell;

/// No policy takes this value, so its refusal says which values are valid.
const INVALID: &str = "\0";

pub(crate) fn table() -> String {
    let mut table = "| policy | value | default | can be set for | meaning |\n|---|---|---|---|---|\n".to_owned();
    for policy in CATALOGUE {
        let default = if policy.default.is_empty() { "empty".to_owned() } else { format!("`{}`", policy.default) };
        let (values, scopes, meaning) = (values(policy), scopes(policy), cell(policy.about));
        // Writing to a string cannot fail.
        let _ = writeln!(table, "| `{}` | {values} | {default} | {scopes} | {meaning} |", policy.key);
    }
    table
}

fn values(policy: &Policy) -> String {
    match policy.check(Scope::Cluster, INVALID) {
        Err(PolicyError::Value { expected, .. }) => expected.trim().to_owned(),
        other => panic!("{}: an invalid value gave {other:?}", policy.key),
    }
}

fn scopes(policy: &Policy) -> String {
    let scopes = [("cluster", true), ("domain", policy.per_domain), ("account", policy.per_account)];
    let allowed: Vec<&str> = scopes.iter().filter(|(_, allowed)| *allowed).map(|(name, _)| *name).collect();
    allowed.join(", ")
}
