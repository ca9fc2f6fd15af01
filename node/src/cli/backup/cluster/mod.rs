//! `securanet backup restore-cluster`.
