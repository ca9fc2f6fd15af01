//! `securanet backup browse` and `restore`.
