//! Millrace's tagged field in DescribeCluster, from version 2: what a node knows about the health of
//! its cluster that Kafka's APIs cannot express.
//!
//! | message | content of the field |
//! |---|---|
//! | request | a [`Query`] (int8) |
//! | response | the node's [`Freshness`] (int8), followed by the result of the query |
//!
//! Kafka and earlier releases ignore the field, so their response has none.

use bytes::Bytes;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

/// Far above the tags that Kafka assigns, which count from 0.
const TAG: i32 = 10_000;
/// The endpoint type of a client listener.
const BROKERS: i8 = 1;

/// What a DescribeCluster request asks for besides the brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Query {
    /// Only the node's freshness, which every client may know. The result is empty.
    Freshness = 0,
    /// The problems that the nodes report, as JSON. Needs DESCRIBE on the cluster.
    Report = 1,
}

/// How far a node's view of the cluster can be trusted; the best comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Freshness {
    /// The node follows the metadata leader and hears from the partition leaders.
    Current = 0,
    /// Some partitions may have a leader that the node does not know.
    LeadersInDoubt = 1,
    /// The node is cut off, or a majority of the voters is down.
    NoMetadataLeader = 2,
}

impl Query {
    /// The request for this query.
    pub fn request(self) -> DescribeClusterRequest {
        let mut request = DescribeClusterRequest::default().with_endpoint_type(BROKERS);
        request.unknown_tagged_fields.insert(TAG, Bytes::copy_from_slice(&[self as u8]));
        request
    }

    /// The query of a request, if it has a known one.
    pub fn of(request: &DescribeClusterRequest) -> Option<Query> {
        let field = request.unknown_tagged_fields.get(&TAG)?;
        [Query::Freshness, Query::Report].into_iter().find(|query| field[..] == [*query as u8])
    }
}

/// Adds the result of a query to a response.
pub fn set_result(response: &mut DescribeClusterResponse, freshness: Freshness, result: &[u8]) {
    response.unknown_tagged_fields.insert(TAG, [&[freshness as u8], result].concat().into());
}

/// The node's freshness and the result of the query; `None` if the broker does not know the query.
pub fn result(response: &DescribeClusterResponse) -> Option<(Freshness, &[u8])> {
    let (freshness, result) = response.unknown_tagged_fields.get(&TAG)?.split_first()?;
    let freshness = match freshness {
        0 => Freshness::Current,
        1 => Freshness::LeadersInDoubt,
        _ => Freshness::NoMetadataLeader,
    };
    Some((freshness, result))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_field_keeps_its_bytes() {
        let request = Query::Report.request();
        assert_eq!(request.unknown_tagged_fields[&TAG][..], [1]);
        assert_eq!(Query::of(&request), Some(Query::Report));
        let mut response = DescribeClusterResponse::default();
        assert_eq!(result(&response), None);
        set_result(&mut response, Freshness::NoMetadataLeader, b"{}");
        assert_eq!(response.unknown_tagged_fields[&TAG][..], *b"\x02{}");
        assert_eq!(result(&response), Some((Freshness::NoMetadataLeader, &b"{}"[..])));
    }
}
