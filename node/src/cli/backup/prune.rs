//! `securanet backup prune`.
