//! Classification of DNS responses: records of one type, their absence, or a failure.

use std::{net::IpAddr, sync::Arc, time::Duration};

use hickory_resolver::{
    net::{DnsError, NetError},
    proto::{
        dnssec::Proof,
        op::ResponseCode,
        rr::{RData, Record, RecordType},
    },
};

/// The record types that mail needs.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Kind {
    /// Mail hosts.
    Mx,
    /// IPv4 addresses.
    A,
    /// IPv6 addresses.
    Aaaa,
    /// Certificates, for DANE.
    Tlsa,
    /// Texts.
    Txt,
    /// Hosts of a service.
    Srv,
    /// Names of an address.
    Ptr,
}

impl Kind {
    pub(super) const fn record_type(self) -> RecordType {
        match self {
            Self::Mx => RecordType::MX,
            Self::A => RecordType::A,
            Self::Aaaa => RecordType::AAAA,
            Self::Tlsa => RecordType::TLSA,
            Self::Txt => RecordType::TXT,
            Self::Srv => RecordType::SRV,
            Self::Ptr => RecordType::PTR,
        }
    }
}

/// A TLSA record (RFC 6698 2.1).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsaRecord {
    /// 0 PKIX-TA, 1 PKIX-EE, 2 DANE-TA, 3 DANE-EE.
    pub usage: u8,
    /// 0 the certificate, 1 its public key.
    pub selector: u8,
    /// 0 the full data, 1 SHA-256, 2 SHA-512.
    pub matching: u8,
    /// The data to compare.
    pub data: Vec<u8>,
}

/// The data of one record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Value {
    /// Preference and host; an empty host is the root (RFC 7505).
    Mx(u16, String),
    /// Of an A or AAAA record.
    Address(IpAddr),
    /// A TLSA record.
    Tlsa(TlsaRecord),
    /// The strings of a TXT record, concatenated.
    Text(Vec<u8>),
    /// The host of a service.
    Service(String),
    /// The name in a PTR record.
    Pointer(String),
}

/// Existing records.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Records {
    pub(super) values: Vec<Value>,
    /// DNSSEC has validated every record, including aliases.
    pub(super) secure: bool,
    /// The name that has the records, after following aliases. Lower case, no final dot.
    pub(super) owner: String,
}

/// Missing records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Absent {
    /// The name does not exist, and nothing below it (RFC 8020).
    NoSuchName,
    /// The name has only records of other types (RFC 2308 2.2).
    NoData,
}

/// The result of a successful query.
pub(super) type Known = Result<Arc<Records>, Absent>;

/// The result of a failed query.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Failure {
    /// A server responded with an error.
    #[error("{0}")]
    Answered(String),
    /// DNSSEC validation failed.
    #[error("DNSSEC validation failed")]
    Bogus,
    /// A server refuses to answer this client. For failures elsewhere, resolvers respond with SERVFAIL.
    #[error("{0}")]
    Refused(String),
    /// No server responded.
    #[error("{0}")]
    Silent(String),
}

/// Converts the resolver's result; returns the records and their TTL.
pub(super) fn read(kind: Kind, answer: Result<&[Record], NetError>) -> Result<(Known, Option<Duration>), Failure> {
    match answer {
        Ok(records) => Ok(found(kind, records)),
        Err(NetError::Dns(DnsError::NoRecordsFound(none))) => {
            let ttl = none.negative_ttl.map(|seconds| Duration::from_secs(seconds.into()));
            Ok((absent(none.response_code), ttl))
        }
        // DNSSEC proves that the name is in an unsigned zone (opt-out).
        Err(NetError::Dns(DnsError::Nsec { response, proof: Proof::Insecure, .. })) => {
            if response.answers.iter().any(|record| record.record_type() == kind.record_type()) {
                let (known, ttl) = found(kind, &response.answers);
                let insecure = known.map(|records| Arc::new(Records { secure: false, ..(*records).clone() }));
                return Ok((insecure, ttl));
            }
            Ok((absent(response.response_code), response.negative_ttl().map(|s| Duration::from_secs(s.into()))))
        }
        Err(NetError::Dns(DnsError::DnssecBogus | DnsError::Nsec { .. })) => Err(Failure::Bogus),
        Err(NetError::Dns(DnsError::ResponseCode(ResponseCode::Refused))) => {
            Err(Failure::Refused("REFUSED".to_owned()))
        }
        Err(NetError::Dns(DnsError::ResponseCode(code))) => Err(Failure::Answered(format!("{code}"))),
        Err(error @ (NetError::Timeout | NetError::Io(_) | NetError::NoConnections | NetError::Busy)) => {
            Err(Failure::Silent(error.to_string()))
        }
        Err(error) => Err(Failure::Answered(error.to_string())),
    }
}

const fn absent(code: ResponseCode) -> Known {
    if matches!(code, ResponseCode::NXDomain) { Err(Absent::NoSuchName) } else { Err(Absent::NoData) }
}

fn found(kind: Kind, records: &[Record]) -> (Known, Option<Duration>) {
    let wanted = |record: &&Record| record.record_type() == kind.record_type();
    let values: Vec<Value> = records.iter().filter(wanted).filter_map(value).collect();
    let ttl = records.iter().filter(|record| record.record_type() != RecordType::RRSIG).map(|record| record.ttl).min();
    let ttl = ttl.map(|seconds| Duration::from_secs(seconds.into()));
    if values.is_empty() {
        return (Err(Absent::NoData), ttl);
    }
    let mut proofs = records.iter().filter(|record| record.record_type() != RecordType::RRSIG);
    let secure = proofs.all(|record| record.proof == Proof::Secure);
    let owner = records.iter().find(wanted).map(|record| host(&record.name)).unwrap_or_default();
    (Ok(Arc::new(Records { values, secure, owner })), ttl)
}

fn host(name: &hickory_resolver::proto::rr::Name) -> String {
    let name = name.to_ascii().to_ascii_lowercase();
    name.strip_suffix('.').unwrap_or(&name).to_owned()
}

fn value(record: &Record) -> Option<Value> {
    match &record.data {
        RData::MX(mx) => Some(Value::Mx(mx.preference, host(&mx.exchange))),
        RData::A(address) => Some(Value::Address(address.0.into())),
        RData::AAAA(address) => Some(Value::Address(address.0.into())),
        RData::TLSA(tlsa) => Some(Value::Tlsa(TlsaRecord {
            usage: tlsa.cert_usage.into(),
            selector: tlsa.selector.into(),
            matching: tlsa.matching.into(),
            data: tlsa.cert_data.clone(),
        })),
        RData::SRV(service) => Some(Value::Service(host(&service.target))),
        RData::PTR(name) => Some(Value::Pointer(host(&name.0))),
        RData::TXT(text) => Some(Value::Text(text.txt_data.concat())),
        _ => None,
    }
}
