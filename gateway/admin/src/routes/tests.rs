//! Tests of the table itself. The routes that it produces are tested over HTTP in `tests/routes.rs`.

use std::collections::BTreeSet;

use super::*;

#[test]
fn each_row_is_one_described_operation() {
    let mut described = description::description();
    let count = described.paths.paths.values_mut().flat_map(description::operations).count();
    assert_eq!(count, OPERATIONS.len());
}

#[test]
fn served_paths_are_the_described_paths() {
    let served: BTreeSet<_> =
        OPERATIONS.iter().flat_map(Operation::routes).map(|(path, _)| path.replace("{*", "{")).collect();
    assert_eq!(served, description::description().paths.paths.into_keys().collect());
}

#[test]
fn only_probes_and_metrics_are_public() {
    let public = OPERATIONS.iter().filter(|operation| operation.class == Class::Public);
    let paths: Vec<_> = public.flat_map(Operation::routes).map(|(path, _)| path).collect();
    assert_eq!(paths, ["/healthz", "/livez", "/readyz", "/metrics"]);
}

#[test]
#[should_panic(expected = "/v1/status is below /v1, so it must not be public")]
fn public_operation_below_v1_is_refused() {
    drop(public(&[operation!(node::status, Public)]));
}

#[test]
#[should_panic(expected = "/metrics needs the token, so it must be below /v1")]
fn guarded_operation_outside_v1_is_refused() {
    drop(below_v1(&[operation!(node::metrics, Timed)]));
}
