//! The cluster's certificate authority (CA): its certificate and key are in group 0, and every store signs with them.
//!
//! A node certificate contains the node's name, its cluster and its replica id; see [`securanet_gateway::link`].

use anyhow::Context;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PublicKeyData,
};
use securanet_gateway::{
    link::{ClusterId, Identity, NodeName, sha256},
    model::{dkim::PrivateKey, nodes::Authority},
};
use securanet_wire::enrolment::Certificate;

/// Twenty years. To replace the CA earlier, nodes must trust both for a while.
const AUTHORITY_DAYS: i64 = 7300;
/// Lifetime of a node certificate. It is renewed when a third is left.
pub(crate) const NODE_DAYS: i64 = 90;
/// The attribute serialNumber (X.520 6.2.9), which contains the node's replica id.
const SERIAL_NUMBER: [u64; 4] = [2, 5, 4, 5];
/// Allows for differences between the nodes' clocks.
const BACKDATED_DAYS: i64 = 1;

/// Creates a CA.
pub(crate) fn make(cluster: ClusterId) -> anyhow::Result<Authority> {
    let mut params = CertificateParams::new(Vec::new())?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.distinguished_name.push(DnType::CommonName, format!("SecuraNET Mail cluster {cluster}"));
    set_validity(&mut params, AUTHORITY_DAYS);
    let key = KeyPair::generate()?;
    let certificate = params.self_signed(&key)?.pem();
    Ok(Authority { certificate, key: PrivateKey::new(key.serialize_der()) })
}

/// A certificate signing request: PKCS#10 in DER (RFC 2986). The signer determines the name.
pub(crate) fn request(key: &KeyPair, node: &NodeName) -> anyhow::Result<Vec<u8>> {
    let mut params = CertificateParams::new(Vec::new())?;
    params.distinguished_name.push(DnType::CommonName, node.as_str());
    Ok(params.serialize_request(key)?.der().to_vec())
}

/// SHA-256 of the public key in a signing request.
pub(crate) fn key_digest(request: &[u8]) -> anyhow::Result<[u8; 32]> {
    Ok(sha256(parse(request)?.public_key.der_bytes()))
}

/// Signs a request. Only its public key is used; names and extensions in it are ignored.
pub(crate) fn sign(authority: &Authority, identity: &Identity, request: &[u8]) -> anyhow::Result<Certificate> {
    let key = KeyPair::try_from(authority.key.pkcs8()).context("the key of the cluster's CA")?;
    let issuer =
        Issuer::from_ca_cert_pem(&authority.certificate, key).context("the certificate of the cluster's CA")?;
    let mut params = CertificateParams::new(vec![identity.dns_name()])?;
    params.distinguished_name.push(DnType::CommonName, identity.node.as_str());
    if let Some(replica) = identity.replica {
        params.distinguished_name.push(DnType::CustomDnType(SERIAL_NUMBER.to_vec()), replica.to_string());
    }
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    set_validity(&mut params, NODE_DAYS);
    let certificate = params.signed_by(&parse(request)?.public_key, &issuer)?.pem();
    Ok(Certificate { certificate, authority: authority.certificate.clone() })
}

fn parse(request: &[u8]) -> anyhow::Result<CertificateSigningRequestParams> {
    CertificateSigningRequestParams::from_der(&request.into()).context("the certificate signing request")
}

/// Sets the validity: from yesterday, for so many days from now.
fn set_validity(params: &mut CertificateParams, days: i64) {
    let day = |days: i64| {
        let day = jiff::Zoned::now().date().saturating_add(jiff::Span::new().days(days));
        rcgen::date_time_ymd(i32::from(day.year()), day.month().unsigned_abs(), day.day().unsigned_abs())
    };
    (params.not_before, params.not_after) = (day(-BACKDATED_DAYS), day(days));
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::ReplicaId;

    use super::*;
    use crate::cluster::joining::join::Files;

    #[test]
    fn signed_certificate_loads_with_its_identity() {
        let cluster = ClusterId::new([7; 16]);
        let authority = make(cluster).expect("authority");
        let folder = tempfile::tempdir().expect("folder");
        for (name, replica) in [("one", None), ("two", Some(ReplicaId::new(12)))] {
            let identity = Identity { node: name.parse().expect("a name"), cluster, replica };
            let files = Files::in_directory(&folder.path().join(name));
            let key = files.key().expect("key");
            let certificate = sign(&authority, &identity, &request(&key, &identity.node).expect("request"));
            files.write(&certificate.expect("signed")).expect("written");
            let credentials = files.credentials().expect("usable");
            assert_eq!(*credentials.identity(), identity);
            let days = (credentials.expires_unix_seconds() - jiff::Timestamp::now().as_second()) / 86_400;
            assert!((NODE_DAYS - 2..=NODE_DAYS).contains(&days), "{days} days");
        }
    }

    #[test]
    fn key_digest_depends_on_the_public_key_only() {
        let key = KeyPair::generate().expect("key");
        let other = KeyPair::generate().expect("key");
        let digest = |key: &KeyPair, node: &str| {
            key_digest(&request(key, &node.parse().expect("a name")).expect("request")).expect("digest")
        };
        assert_eq!(digest(&key, "a"), digest(&key, "b"));
        assert_ne!(digest(&key, "a"), digest(&other, "a"));
        assert!(key_digest(b"no request").is_err());
    }
}
