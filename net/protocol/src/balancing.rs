//! Millrace's tagged field in the two reassignment APIs, which know nothing of shards or load.
//!
//! | message | content of the field |
//! |---|---|
//! | AlterPartitionReassignments request | a compact array with the shard (int16) of each partition, in request order; it may be empty |
//! | ListPartitionReassignments request | a [`Query`] (int8) |
//! | ListPartitionReassignments response | the result of the query, as JSON |
//!
//! Kafka and earlier releases ignore the field, so their response has none.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
};

use crate::wire::{Reader, WireError, WriteWire};

/// Far above the tags that Kafka assigns, which count from 0.
const TAG: i32 = 10_000;

/// What a ListPartitionReassignments request asks for instead of the reassignments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Query {
    /// The number of partitions that are moving between nodes or shards.
    Progress = 0,
    /// The moves between shards that would spread every topic.
    ShardPlan = 1,
    /// The balancer's state, the load of nodes and shards, and the balancer's plan.
    Balancer = 2,
}

impl Query {
    /// The request for this query. It lists no topics.
    pub fn request(self) -> ListPartitionReassignmentsRequest {
        let mut request =
            ListPartitionReassignmentsRequest::default().with_topics(Some(Vec::new()));
        request.unknown_tagged_fields.insert(TAG, Bytes::copy_from_slice(&[self as u8]));
        request
    }

    /// The query of a request, if it has a known one.
    pub fn of(request: &ListPartitionReassignmentsRequest) -> Option<Query> {
        let field = request.unknown_tagged_fields.get(&TAG)?;
        let all = [Query::Progress, Query::ShardPlan, Query::Balancer];
        all.into_iter().find(|query| field[..] == [*query as u8])
    }
}

/// Adds the result of a query to a response.
pub fn set_result(response: &mut ListPartitionReassignmentsResponse, json: Bytes) {
    response.unknown_tagged_fields.insert(TAG, json);
}

/// The result of a query; `None` if the broker does not know the query.
pub fn result(response: &ListPartitionReassignmentsResponse) -> Option<&Bytes> {
    response.unknown_tagged_fields.get(&TAG)
}

/// Names the target shard of each partition of a request. With -1 the broker chooses it.
pub fn set_shards(request: &mut AlterPartitionReassignmentsRequest, shards: &[i16]) {
    let mut field = BytesMut::new();
    field.put_array_len(true, Some(shards.len()));
    shards.iter().for_each(|shard| field.put_i16(*shard));
    request.unknown_tagged_fields.insert(TAG, field.freeze());
}

/// The target shards of a request; empty if it names none.
///
/// # Errors
/// The field is malformed.
pub fn shards(request: &AlterPartitionReassignmentsRequest) -> Result<Vec<i16>, WireError> {
    let Some(field) = request.unknown_tagged_fields.get(&TAG) else { return Ok(Vec::new()) };
    let mut reader = Reader::new(field);
    (0..reader.array_len(true)?).map(|_| reader.i16()).collect()
}

/// Whether the request has the field, as those of Millrace's own client do. The first replica of
/// each target is then to lead, even if leaders are not rebalanced automatically.
pub fn first_leads(request: &AlterPartitionReassignmentsRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&TAG)
}
