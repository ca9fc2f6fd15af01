//! The benchmark of growing stores works: a very small run measures each cost.

use securanet_tests::growth::{Sizes, Wanted, measure};

#[test]
fn costs_of_two_small_stores_are_measured() {
    let sizes = Sizes { accounts: 20, messages: 5, large: 200 };
    let rows = measure(&Wanted { sizes, rounds: 1, replica: true }, |row| eprintln!("{row}")).unwrap();
    assert_eq!(rows.len(), 16);
    for row in rows {
        assert!(row.ratio().is_finite() && row.ratio() > 0.0, "not measured: {row}");
    }
}
