//! `securanet backup verify`.
