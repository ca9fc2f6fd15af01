//! `securanet backup run`.
