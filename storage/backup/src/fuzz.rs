//! Entry points for fuzzers: any bytes are refused or decoded, and nothing panics.

use crate::{
    BackupKey, destination,
    format::{
        manifest::{LogEntry, Manifest, StoredBlob, decode},
        object::{Cipher, Kind, expand},
        tree::Row,
    },
};

/// An object, a decrypted chunk, and each record in a chunk.
pub fn fuzz_object(data: &[u8]) {
    drop(BackupKey::parse(&String::from_utf8_lossy(data)));
    if let Ok(key) = BackupKey::generate() {
        let object = [&b"SNB\x01"[..], &key.id_bytes(), data].concat();
        assert!(Manifest::open(&key, "fuzz", &object).is_err(), "it was not written with this key");
        drop(Cipher::of(&key, "fuzz", &object).and_then(|cipher| cipher.check(&object)));
    }
    drop(expand(Kind::Rows, data));
    if let Ok(manifest) = Manifest::decode("fuzz", data) {
        assert!(manifest.periods.iter().filter_map(|period| period.times()).all(|(from, until)| from <= until));
    }
    drop(decode::<Vec<Row>>("fuzz", data));
    drop(decode::<Vec<LogEntry>>("fuzz", data));
    drop(decode::<StoredBlob>("fuzz", data));
}

/// The XML responses of S3.
pub fn fuzz_bucket_responses(data: &[u8]) {
    destination::fuzz_listing(data);
}

#[cfg(test)]
mod tests {
    use securanet_model::record;

    use super::*;
    use crate::format::{manifest, object};

    #[test]
    fn mutated_objects_and_records_never_panic() {
        let key = BackupKey::generate().unwrap();
        let packed = zstd::bulk::compress(&[7; 300], 1).unwrap();
        let seeds = [
            object::tests::sample(&key).0[12..].to_vec(),
            [&[Kind::Rows as u8, 1, 0, 0, 1, 44][..], &packed].concat(),
            record::encode(&manifest::tests::sample()),
            record::encode(&vec![Row { key: vec![1, 2], value: vec![3] }]),
            key.text().as_bytes().to_vec(),
            b"<ListVersionsResult><Version><Key>a</Key><Size>1</Size></Version></ListVersionsResult>".to_vec(),
        ];
        let mut noise = blake3::Hasher::new().finalize_xof();
        for seed in seeds.iter().cycle().take(6000) {
            let mut bytes = seed.clone();
            let mut draws = [0; 9];
            noise.fill(&mut draws);
            for &[kind, at, byte] in draws.as_chunks().0 {
                let at = usize::from(at) % bytes.len();
                match kind % 8 {
                    0 => bytes.truncate(at + 1),
                    1 => bytes.insert(at, byte),
                    2..=4 => bytes[at] = byte,
                    _ => {}
                }
            }
            fuzz_object(&bytes);
            fuzz_bucket_responses(&bytes);
        }
    }
}
