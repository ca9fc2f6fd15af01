//! The CPU features that the binary was compiled for.
//!
//! RocksDB is compiled with SSE 4.2 and PCLMUL (`.ci/rocksdb`): on an older CPU the process would end with SIGILL and
//! no message.

/// Needed on x86-64: x86-64-v2 without what only an operating system could lack, and PCLMUL.
#[cfg(target_arch = "x86_64")]
macro_rules! features {
    ($($name:tt),*) => { [$(($name, std::arch::is_x86_feature_detected!($name))),*] };
}

/// Checks this machine's CPU.
///
/// # Errors
/// The message for the user.
pub(crate) fn check() -> Result<(), String> {
    #[cfg(target_arch = "x86_64")]
    return decide(&features!("sse3", "ssse3", "sse4.1", "sse4.2", "popcnt", "pclmulqdq"));
    #[cfg(not(target_arch = "x86_64"))]
    decide(&[])
}

/// Decides by the features that are needed and whether the CPU has them.
fn decide(features: &[(&str, bool)]) -> Result<(), String> {
    let missing: Vec<&str> = features.iter().filter(|(_, is_there)| !is_there).map(|(name, _)| *name).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!(
        "this CPU lacks {}: SecuraNET Mail needs x86-64-v2 with PCLMUL (Intel since 2010, AMD since 2011); in a virtual \
         machine choose a newer CPU model, such as `host`",
        missing.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_features_are_named() {
        assert_eq!(decide(&[("sse4.2", true), ("pclmulqdq", true)]), Ok(()));
        let message = decide(&[("sse4.2", false), ("popcnt", true), ("pclmulqdq", false)]).unwrap_err();
        assert!(message.starts_with("this CPU lacks sse4.2, pclmulqdq:"), "{message}");
    }

    #[test]
    fn machine_that_runs_the_tests_is_new_enough() {
        assert_eq!(check(), Ok(()));
    }
}
