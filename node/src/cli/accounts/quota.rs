//! Quota arguments of accounts and domains.

use clap::Args;
use serde_json::{Value, json};

/// Quota of an account or a domain.
#[derive(Clone, Debug, Args)]
pub(crate) struct QuotaArgs {
    /// Maximum size in bytes; K, M and G are accepted: 5G.
    #[arg(long, value_parser = parse_size)]
    pub(crate) quota_bytes: Option<u64>,
    /// Maximum number of messages.
    #[arg(long)]
    pub(crate) quota_messages: Option<u64>,
}

fn parse_size(text: &str) -> Result<u64, String> {
    let (digits, factor) = match text.chars().last() {
        Some('K' | 'k') => (&text[..text.len() - 1], 1 << 10),
        Some('M' | 'm') => (&text[..text.len() - 1], 1 << 20),
        Some('G' | 'g') => (&text[..text.len() - 1], 1 << 30),
        _ => (text, 1),
    };
    let number: u64 = digits.parse().map_err(|_| format!("invalid size {text:?}: use for example 500M or 5G"))?;
    number.checked_mul(factor).ok_or_else(|| format!("{text:?} is too large"))
}

pub(crate) fn quota(quota: &QuotaArgs) -> Value {
    json!({ "bytes_max": quota.quota_bytes, "messages_max": quota.quota_messages })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_accepts_units() {
        assert_eq!(parse_size("5G"), Ok(5 << 30));
        assert_eq!(parse_size("100"), Ok(100));
        assert!(parse_size("x").is_err());
        assert!(parse_size("99999999999G").is_err());
    }
}
