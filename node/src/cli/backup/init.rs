//! `securanet backup init`.
