//! Cuts a large AlterPartitionReassignments request into pieces that are committed one by one.
//!
//! Every node validates or applies a metadata entry without yielding, so one entry for 10,000
//! partitions would hold all metadata shards at once. Partitions succeed or fail separately anyway.

use protocol::balancing::{first_leads, set_shards, shards};
use protocol::messages::alter_partition_reassignments_request::ReassignableTopic;
use protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};

const PIECE_PARTITIONS_MAX: usize = 1024;

pub(super) struct Piece {
    pub request: AlterPartitionReassignmentsRequest,
    /// Its first topic is the last one of the previous piece.
    pub continues_topic: bool,
}

/// At least one piece; each is built when it is needed.
pub(super) fn pieces(request: AlterPartitionReassignmentsRequest) -> impl Iterator<Item = Piece> {
    let has_field = first_leads(&request);
    // The request guard has validated the field.
    let mut shards = shards(&request).unwrap_or_default().into_iter();
    let allow = request.allow_replication_factor_change;
    let topics = request.topics.into_iter().map(|topic| (topic.name, topic.partitions.into_iter()));
    let (mut topics, mut is_first, mut is_cut) = (topics.peekable(), true, false);
    std::iter::from_fn(move || {
        if !std::mem::take(&mut is_first) {
            topics.peek()?;
        }
        let mut request = AlterPartitionReassignmentsRequest::default()
            .with_allow_replication_factor_change(allow);
        let (continues_topic, mut count) = (is_cut, 0);
        while count < PIECE_PARTITIONS_MAX
            && let Some((name, rest)) = topics.peek_mut()
        {
            let partitions: Vec<_> = rest.by_ref().take(PIECE_PARTITIONS_MAX - count).collect();
            count += partitions.len();
            let topic = ReassignableTopic::default().with_name(name.clone());
            request.topics.push(topic.with_partitions(partitions));
            is_cut = rest.len() > 0;
            if !is_cut {
                topics.next();
            }
        }
        if has_field {
            set_shards(&mut request, &Vec::from_iter(shards.by_ref().take(count)));
        }
        Some(Piece { request, continues_topic })
    })
}

/// Appends the response to a piece to that of the pieces before it.
pub(super) fn join(
    response: &mut AlterPartitionReassignmentsResponse,
    next: AlterPartitionReassignmentsResponse,
    continues_topic: bool,
) {
    let mut topics = next.responses.into_iter();
    if let Some(last) = response.responses.last_mut().filter(|_| continues_topic) {
        last.partitions.extend(topics.next().into_iter().flat_map(|topic| topic.partitions));
    }
    response.responses.extend(topics);
}
