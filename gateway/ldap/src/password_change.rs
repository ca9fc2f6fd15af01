//! When a user's password was really changed.
//!
//! Active Directory also sets `pwdLastSet` to the present when "must change password" is ticked and unticked. The
//! replication metadata of `unicodePwd` has the time of the last write of the password itself (MS-DRSR 4.1.10.2.22).

use securanet_gateway::{
    model::{
        UnixMillis,
        source::{EntryId, SourceKind},
    },
    source::{SourceFault, Step},
};

use crate::{entry, grammar::request::Search, servers::Servers};

const METADATA: &str = "replPropertyMetaData";
/// The version, the number of records, and two reserved words.
const HEADER_BYTES: usize = 16;
/// An attribute's id, its version, the time in seconds since 1601, and the origin of the change; little-endian.
const RECORD_BYTES: usize = 48;
const UNICODE_PWD: u32 = 0x0009_005a;
const TICKS_PER_SECOND: u64 = 10_000_000;

impl Servers {
    /// When the password of a user was last written, given the time that the source reports as that of its setting.
    pub(crate) async fn password_changed(&self, id: &EntryId, set: UnixMillis) -> Result<UnixMillis, SourceFault> {
        if self.source.kind != SourceKind::ActiveDirectory {
            return Ok(set);
        }
        let search = Search::below(&self.source.mapping.base, self.schema.by_id(id), &[METADATA]);
        let (entries, _) = self.search(&search).await?;
        let written = entries.first().and_then(|user| user.values(METADATA).next()).and_then(written);
        let written = written.ok_or_else(|| {
            SourceFault::new(
                Step::Account,
                format!("{METADATA} cannot be read, so it is not known whether the password has changed"),
                "permit the service account to read it, or run `securanet account release` after the change",
            )
        })?;
        // The metadata has whole seconds.
        Ok(if set.millis_since(written) < 1000 { set } else { written })
    }
}

/// The time of `unicodePwd` in the metadata.
fn written(metadata: &[u8]) -> Option<UnixMillis> {
    let (header, records) = metadata.split_at_checked(HEADER_BYTES)?;
    if !header.starts_with(&1_u32.to_le_bytes()) {
        return None;
    }
    let record = records.chunks_exact(RECORD_BYTES).find(|record| record.starts_with(&UNICODE_PWD.to_le_bytes()))?;
    let seconds = u64::from_le_bytes(*record[8..].first_chunk()?);
    entry::time(&i64::try_from(seconds.checked_mul(TICKS_PER_SECOND)?).ok()?.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_metadata_of_the_password_has_a_time() {
        const PWD_LAST_SET: u32 = 0x0009_0060;
        let record = |id: u32, seconds: u64| {
            [&id.to_le_bytes()[..], &[0; 4], &(11_644_473_600 + seconds).to_le_bytes(), &[0; 32]].concat()
        };
        let header = vec![1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0];
        let metadata = [header, record(PWD_LAST_SET, 9), record(UNICODE_PWD, 5)].concat();
        assert_eq!(written(&metadata), Some(UnixMillis::new(5000)));
        assert!((0..metadata.len()).all(|length| written(&metadata[..length]).is_none()));
        let with = |at: usize, byte: u8| written(&[&metadata[..at], &[byte], &metadata[at + 1..]].concat());
        assert_eq!([with(0, 2), with(HEADER_BYTES + RECORD_BYTES + 15, 0xff)], [None; 2], "other version, vast time");
    }
}
