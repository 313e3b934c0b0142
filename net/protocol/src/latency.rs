//! Millrace's third tagged field in DescribeCluster, from version 2: an excerpt of the flight
//! recorder of the node that gets the request. It needs DESCRIBE on the cluster.
//!
//! | message | content of the field |
//! |---|---|
//! | request | the fields of [`Query`]: two int64, a uuid that is zero for all topics, a uint16 |
//! | response | a JSON object, as one node of `millrace debug latency -o json` |
//!
//! Kafka and earlier releases ignore the field, so their response has none.

use bytes::{Buf, BufMut};
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

const TAG: i32 = 10_002;
/// A higher limit is lowered to this one.
pub const LIMIT_MAX: u16 = 1_000;

/// Which entries to report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Query {
    /// The start of the period, in milliseconds since the epoch by the node's clock.
    pub since_ms: i64,
    /// Its end.
    pub until_ms: i64,
    /// The id of the only topic whose records are listed.
    pub topic: Option<[u8; 16]>,
    /// The most entries of each list.
    pub limit: u16,
}

impl Query {
    /// The worst `limit` entries that a node remembers.
    pub fn worst(limit: u16) -> Query {
        Query { since_ms: 0, until_ms: i64::MAX, topic: None, limit }
    }

    /// The request for this query.
    pub fn request(&self) -> DescribeClusterRequest {
        let mut field = Vec::new();
        field.put_i64(self.since_ms);
        field.put_i64(self.until_ms);
        field.put_slice(&self.topic.unwrap_or_default());
        field.put_u16(self.limit);
        DescribeClusterRequest::default().with_unknown_tagged_field(TAG, field.into())
    }

    /// The query of a request, if it has one.
    pub fn of(request: &DescribeClusterRequest) -> Option<Query> {
        let mut field = &request.unknown_tagged_fields.get(&TAG)?[..];
        Some(Query {
            since_ms: field.try_get_i64().ok()?,
            until_ms: field.try_get_i64().ok()?,
            topic: Some(field.try_get_u128().ok()?).filter(|id| *id != 0).map(u128::to_be_bytes),
            limit: field.try_get_u16().ok()?.min(LIMIT_MAX),
        })
    }
}

/// Adds a report to a response.
pub fn set_report(response: &mut DescribeClusterResponse, json: Vec<u8>) {
    response.unknown_tagged_fields.insert(TAG, json.into());
}

/// The report of a response; `None` if the broker does not know the field.
pub fn report(response: &DescribeClusterResponse) -> Option<&[u8]> {
    response.unknown_tagged_fields.get(&TAG).map(|json| &json[..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_field_keeps_its_bytes_and_its_limit_is_bounded() {
        let query = Query { since_ms: 0, until_ms: -1, topic: Some([7; 16]), limit: 258 };
        let bytes = [&[0; 8][..], &[255; 8], &[7; 16], &[1, 2]].concat();
        assert_eq!(query.request().unknown_tagged_fields[&10_002], bytes);
        assert_eq!(Query::of(&query.request()), Some(query));
        assert_eq!(Query::of(&Query::worst(u16::MAX).request()), Some(Query::worst(LIMIT_MAX)));
    }
}
