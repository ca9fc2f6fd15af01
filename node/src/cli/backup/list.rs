//! `securanet backup list`.
