//! Requests between stores that need not share a shard: queries, and claims to fetch a blob for a site.

use bytes::Bytes;
use prost::Message;
use securanet_model::{Answer, BlobId, Freshness, GroupId, Query, StoreError, level::Level};

use super::{MESSAGE_BYTES_MAX, hello_from_wire, hello_to_wire, is_node, proto, snapshot::blob_name};
use crate::{WireError, answer_from_wire, answer_to_wire, query_from_wire, query_to_wire};

/// Bytes of an encoded query.
const QUERY_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The result of a query: the answer, and an index that the replica had applied.
type Answered = Result<(Answer, u64), StoreError>;

/// Encodes a query for a group that the sending node lacks.
#[must_use]
pub fn relayed_query_to_wire(node: &str, group: GroupId, query: &Query, freshness: Freshness) -> proto::QueryRequest {
    proto::QueryRequest { hello: Some(hello_to_wire(node)), request: Some(query_to_wire(group, query, freshness)) }
}

/// Decodes a query from a peer.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn relayed_query_from_wire(message: proto::QueryRequest) -> Result<(GroupId, Query, Freshness), WireError> {
    hello_from_wire(message.hello)?;
    let request = message.request.ok_or(WireError::Missing("request"))?;
    if request.query.len() > QUERY_BYTES_MAX {
        return Err(WireError::Field("query: larger than 8 MiB"));
    }
    query_from_wire(&request)
}

/// Encodes the result of a query, and the level of its group. An answer that is too large becomes an error.
#[must_use]
pub fn relayed_answer_to_wire(answered: &Answered, level: Level) -> proto::QueryReply {
    let encode = |answered: &Answered| proto::QueryReply { reply: Some(answer_to_wire(answered)), level: level.get() };
    let reply = encode(answered);
    if reply.encoded_len() <= MESSAGE_BYTES_MAX {
        return reply;
    }
    encode(&Err(StoreError::TooLarge { limit_bytes: MESSAGE_BYTES_MAX as u64 }))
}

/// Decodes the result of a query, and the level of its group.
///
/// # Errors
/// [`WireError`] names the invalid field; the inner result is the store's.
pub fn relayed_answer_from_wire(message: proto::QueryReply) -> Result<(Answered, Level), WireError> {
    let level = Level::new(message.level);
    Ok((answer_from_wire(&message.reply.ok_or(WireError::Missing("reply"))?)?, level))
}

/// Encodes a node's claim to fetch a blob for its site.
#[must_use]
pub fn claim_to_wire(node: &str, blob: BlobId) -> proto::ClaimRequest {
    let blob = proto::BlobName { tenant: blob.tenant.get(), hash: Bytes::copy_from_slice(&blob.hash) };
    proto::ClaimRequest { hello: Some(hello_to_wire(node)), blob: Some(blob) }
}

/// Decodes a claim: the node and the blob.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn claim_from_wire(message: proto::ClaimRequest) -> Result<(String, BlobId), WireError> {
    let blob = message.blob.ok_or(WireError::Missing("blob"))?;
    Ok((hello_from_wire(message.hello)?, blob_name(blob.tenant, &blob.hash)?))
}

/// Decodes the reply to a claim: the node that fetches the blob.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn fetcher_from_wire(message: proto::ClaimReply) -> Result<String, WireError> {
    if is_node(&message.fetcher) { Ok(message.fetcher) } else { Err(WireError::Field("fetcher")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_query_is_refused() {
        let mut message = relayed_query_to_wire("a", GroupId::new(2), &Query::Totals, Freshness::Within(7));
        assert_eq!(
            relayed_query_from_wire(message.clone()),
            Ok((GroupId::new(2), Query::Totals, Freshness::Within(7)))
        );
        message.request.as_mut().unwrap().query = vec![0; QUERY_BYTES_MAX + 1];
        assert!(relayed_query_from_wire(message).unwrap_err().to_string().contains("8 MiB"));
    }
}
