//! Authorizes and locates the partitions of a fetch, and derives its limits.

use std::hash::{DefaultHasher, Hasher};
use std::time::Duration;

use metadata::{LeaderEpoch, Offset};
use protocol::fetch::FetchRequestView;
use protocol::{ErrorCode, Uuid};
use replica::{Read, ReadLimits, ReadPart};
use runtime::collections::HashSet;
use runtime::task::yield_if_slice_used;

use crate::error_codes::KafkaCode;
use crate::fetch::{PartitionKey, Reader, SessionPartitions};
use crate::request_context::{
    AuthorizedTopic, ByShard, MetadataView, Operation, RequestContext, TopicError,
};

/// Consumers may read from followers from this version on.
const ANY_REPLICA_FROM: i16 = 11;
/// The partitions handled between two checks of the time slice.
const PARTITIONS_PER_CHECK: usize = 128;
/// No broker has a longer rack, because Metadata responses could not carry it.
const RACK_BYTES_MAX: usize = i16::MAX as usize;

/// One partition of the response.
pub struct PartitionResponse {
    pub key: PartitionKey,
    pub result: Result<Read, ErrorCode>,
}

/// The fields of a request that planning needs after the request's frame is released.
pub struct Fetcher {
    /// Topics are named by id.
    pub by_id: bool,
    pub is_follower: bool,
    /// Empty unless a preferred read replica is to be selected.
    rack: String,
}

impl Fetcher {
    pub fn of(ctx: &RequestContext, request: &FetchRequestView) -> Fetcher {
        let selects = ctx.config().rack_aware_reads && request.rack_id().len() <= RACK_BYTES_MAX;
        Fetcher {
            by_id: request.names_topics_by_id(),
            is_follower: request.replica_id >= 0,
            rack: if selects { request.rack_id().to_owned() } else { String::new() },
        }
    }

    /// Tells this fetch's rack from others.
    pub fn rack_hash(&self) -> u64 {
        if self.rack.is_empty() {
            return 0;
        }
        let mut hasher = DefaultHasher::new();
        hasher.write(self.rack.as_bytes());
        hasher.finish()
    }
}

/// One read of a fetch's due partitions.
pub struct Plan {
    pub parts: ByShard<ReadPart>,
    /// One response per partition, in order, which is final for partitions that are not read.
    pub results: Vec<PartitionResponse>,
    /// The metadata index at which they were authorized.
    pub authorized_at: u64,
    /// The partitions that are not read.
    pub failed: HashSet<PartitionKey>,
    /// The client must fetch one of those from another port.
    pub is_redirected: bool,
}

/// Plans the reads by shard.
pub async fn prepare(
    ctx: &RequestContext,
    fetcher: &Fetcher,
    partitions: &SessionPartitions,
) -> Plan {
    let is_follower = fetcher.is_follower;
    let view = match is_follower {
        true => ctx.metadata().or_on_cluster(Operation::ClusterAction),
        false => ctx.metadata(),
    };
    let denied = is_follower && ctx.cluster(Operation::ClusterAction).is_err();

    let mut parts = ByShard::default();
    let mut failed = HashSet::default();
    let mut is_redirected = false;
    let mut results = Vec::with_capacity(partitions.due().len());

    let reader = Reader { rack: &fetcher.rack, listener: ctx.client_listener() };
    let selects = !reader.rack.is_empty();

    // A topic's partitions are mostly adjacent, and share one lookup and access check.
    let mut previous: Option<(&PartitionKey, Result<AuthorizedTopic<'_>, TopicError>)> = None;
    for (slot, (key, requested)) in partitions.selected().enumerate() {
        let topic = match previous {
            _ if denied => Err(TopicError::Denied),
            Some((other, topic)) if is_same_topic(other, key) => topic,
            _ => find_topic(&view, fetcher.by_id, key),
        };
        previous = Some((key, topic));

        let located = topic.map_err(|error| error.code()).and_then(|topic| {
            if selects && topic.returns_consumers(key.index) {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            let partition = ctx.locate(&topic, key.index)?;
            Ok((topic, partition))
        });

        let result = match located {
            // Replicas replicate through Raft, so a follower fetch never comes from a replica.
            Ok(_) if is_follower => Err(ErrorCode::NotLeaderOrFollower),
            Ok((topic, partition)) => {
                let mut preferred = None;
                if selects && let Some(node) = topic.preferred_replica(key.index, &reader) {
                    preferred = Some(topic.broker_id(key.index, node, ctx.client_listener()));
                }

                let part = ReadPart {
                    preferred,
                    slot: slot as u32,
                    partition: partition.id,
                    offset: Offset(requested.fetch_offset),
                    bytes_max: usize::try_from(requested.bytes_max).ok(),
                    current_leader_epoch: LeaderEpoch(requested.current_leader_epoch),
                    last_fetched_epoch: LeaderEpoch(requested.last_fetched_epoch),
                };
                parts.push(partition, part);

                // A placeholder, which the result of the read replaces.
                Err(ErrorCode::UnknownServerError)
            }
            Err(code) => {
                failed.insert(key.clone());
                is_redirected |= code == ErrorCode::NotLeaderOrFollower;
                Err(code)
            }
        };

        results.push(PartitionResponse { key: key.clone(), result });
        pace(slot).await;
    }

    Plan { parts, results, authorized_at: view.index(), failed, is_redirected }
}

/// The request's limits, within those of the node and the client's quota.
pub fn read_limits(ctx: &RequestContext, request: &FetchRequestView) -> ReadLimits {
    let bytes_max = request.max_bytes.clamp(0, i32::MAX) as usize;
    let node_limits = &ctx.config().limits;
    let bytes_max = bytes_max.min(node_limits.fetch_bytes_max);
    let bytes_max = bytes_max.min(ctx.fetch_quota_bytes().unwrap_or(usize::MAX));

    // Capped because a disconnect goes unnoticed if the client has pipelined another request.
    let wait =
        Duration::from_millis(request.max_wait_ms.max(0) as u64).min(node_limits.idle_timeout);

    ReadLimits {
        bytes_max,
        bytes_min: (request.min_bytes.max(0) as usize).min(bytes_max),
        read_committed: request.isolation_level == 1,
        from_any_replica: request.version() >= ANY_REPLICA_FROM,
        deadline: ctx.received + wait,
    }
}

/// Yields between the partitions of a large fetch; a small one does not even read the clock.
pub async fn pace(partitions_done: usize) {
    if partitions_done % PARTITIONS_PER_CHECK == PARTITIONS_PER_CHECK - 1 {
        yield_if_slice_used().await;
    }
}

pub fn find_topic<'a>(
    view: &'a MetadataView<'_>,
    by_id: bool,
    key: &PartitionKey,
) -> Result<AuthorizedTopic<'a>, TopicError> {
    view.find_topic(Operation::Read, by_id, &key.topic_name, Uuid::from_bytes(key.topic_id.0))
}

pub fn is_same_topic(a: &PartitionKey, b: &PartitionKey) -> bool {
    a.topic_id == b.topic_id && a.topic_name == b.topic_name
}

/// Replaces what was read from topics that the client lost access to while the fetch waited.
pub fn withhold_revoked(view: &MetadataView<'_>, by_id: bool, results: &mut [PartitionResponse]) {
    for topic in results.chunk_by_mut(|a, b| is_same_topic(&a.key, &b.key)) {
        if topic.iter().any(|response| response.result.is_ok())
            && let Err(error @ TopicError::Denied) = find_topic(view, by_id, &topic[0].key)
        {
            for response in topic.iter_mut() {
                response.result = Err(error.code());
            }
        }
    }
}
