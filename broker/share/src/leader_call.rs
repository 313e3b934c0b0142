//! The operations that share groups need from the leaders of other partitions, on this node or on
//! another. Each returns its retriable outcome if the leader does not respond.
//!
//! Requests and responses cross nodes as postcard, so their variants and fields keep their order.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster::{Extended, Method, PeerCall};
use group_coordinator::GroupError;
use metadata::{PartitionId, PartitionPlacement};
use replica::{AppendError, AppendPart, Origin};
use serde::{Deserialize, Serialize};
use share_coordinator::{Request, Response, ShareError};

use crate::ShareShard;
use crate::dead_letter_time::with_timestamp;
use crate::dead_letters::Failure;

/// Short enough that an acknowledgement can try a new coordinator within its own timeout.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Dead letters are validated like the batches of this Produce version.
const PRODUCE_VERSION: i16 = 13;

/// Serves the calls of other nodes on this shard.
pub(crate) fn register(shard: &Rc<ShareShard>) {
    let peers = &shard.peers;
    peers.register(shard, CoordinatorCall::serve);
    peers.register(shard, HasMembers::serve);
    peers.register(shard, HighWatermark::serve);
    peers.register(shard, Append::serve);
}

async fn call<C: PeerCall>(
    shard: &ShareShard,
    partition: Option<PartitionPlacement>,
    call: C,
) -> Option<C::Response> {
    let peers = &shard.peers;
    peers.call(peers.leader_of(&partition?)?, call, CALL_TIMEOUT).await
}

#[derive(Serialize, Deserialize)]
struct CoordinatorCall(Request);

impl PeerCall for CoordinatorCall {
    const METHOD: Method = Method::ShareCoordinator;
    type Response = Result<Response, ShareError>;
}

impl CoordinatorCall {
    pub(crate) async fn serve(self, shard: Rc<ShareShard>) -> Result<Response, ShareError> {
        let group_id = self.0.group_id().to_owned();
        shard.coordinators.call_coordinator(&group_id, self.0).await?
    }
}

/// Only a request that creates state creates the state topic. Without the topic, others fail with
/// [`ShareError::Uninitialized`].
pub(crate) async fn call_share_coordinator(
    shard: &Rc<ShareShard>,
    request: Request,
) -> Result<Response, ShareError> {
    if !shard.has_state() {
        if !matches!(request, Request::Read { initial_offset: Some(_), .. } | Request::Reset { .. })
        {
            return Err(ShareError::Uninitialized);
        }
        shard.coordinators.ensure_topic().await.map_err(|_| ShareError::CoordinatorNotAvailable)?;
    }
    let partition = shard.coordinators.placement_of(request.group_id());
    call(shard, partition, CoordinatorCall(request))
        .await
        .unwrap_or(Err(ShareError::CoordinatorNotAvailable))
}

#[derive(Serialize, Deserialize)]
struct HasMembers(String);

impl PeerCall for HasMembers {
    const METHOD: Method = Method::ShareHasMembers;
    type Response = Option<bool>;
}

impl HasMembers {
    pub(crate) async fn serve(self, shard: Rc<ShareShard>) -> Option<bool> {
        let group_id = Arc::from(&*self.0);
        let request = group_coordinator::Request::CheckShareGroup { group_id, create: false };
        match shard.groups.call_coordinator(&self.0, request).await {
            Ok(group_coordinator::Response::CheckShareGroup(checked)) => match checked {
                Ok(is_empty) => Some(!is_empty),
                Err(GroupError::GroupIdNotFound | GroupError::InvalidGroupId) => Some(false),
                Err(_) => None,
            },
            _ => None,
        }
    }
}

/// Whether a share group exists and has members; `None` if its coordinator is not available.
pub(crate) async fn has_members(shard: &Rc<ShareShard>, group_id: &str) -> Option<bool> {
    let Some(partition) = shard.groups.placement_of(group_id) else { return Some(false) };
    call(shard, Some(partition), HasMembers(group_id.to_owned())).await?
}

#[derive(Serialize, Deserialize)]
struct HighWatermark(PartitionId);

impl PeerCall for HighWatermark {
    const METHOD: Method = Method::ShareHighWatermark;
    /// Extended by the earliest offset.
    type Response = Extended<Option<i64>, i64>;
}

impl HighWatermark {
    pub(crate) async fn serve(self, shard: Rc<ShareShard>) -> Extended<Option<i64>, i64> {
        let Ok(partition) = shard.led(self.0) else { return Extended(None, None) };
        let state = partition.state();
        Extended(Some(state.high_watermark()), Some(state.earliest_offset()))
    }
}

/// The offsets from the earliest to the high watermark.
pub(crate) async fn retained_offsets(
    shard: &Rc<ShareShard>,
    id: PartitionId,
) -> Option<Range<i64>> {
    let partition = shard.images.current().placement_by_id(id);
    let Extended(end, start) = call(shard, partition, HighWatermark(id)).await?;
    Some(start.unwrap_or(0)..end?)
}

#[derive(Serialize, Deserialize)]
struct Append(PartitionId, Vec<u8>);

impl PeerCall for Append {
    const METHOD: Method = Method::ShareAppend;
    type Response = Result<(), Failure>;
}

impl Append {
    pub(crate) async fn serve(self, shard: Rc<ShareShard>) -> Result<(), Failure> {
        // Validation rejects an invalid batch with the reason.
        let records = with_timestamp(&self.1, runtime::time::wall_clock_ms());
        let records = records.unwrap_or_else(|| self.1.into());
        let part = AppendPart { slot: 0, partition: self.0, records, missing: None };
        let origin = Origin::Client {
            api_version: PRODUCE_VERSION,
            all: true,
            sender: replica::Sender::NODE,
        };
        let mut appended = shard.appender.append(vec![part], origin, Some(CALL_TIMEOUT)).await;
        appended.remove(0).1.map(drop).map_err(|rejected| match rejected.error {
            error @ (AppendError::Batch(_)
            | AppendError::InvalidRecord { .. }
            | AppendError::TooLarge { .. }) => {
                Failure::Permanent(format!("the topic rejected the batch: {error}"))
            }
            _ => Failure::Retriable,
        })
    }
}

/// Appends a batch as a producer with `acks=all` does.
pub(crate) async fn append(
    shard: &Rc<ShareShard>,
    id: PartitionId,
    batch: Bytes,
) -> Result<(), Failure> {
    let partition = shard.images.current().placement_by_id(id);
    call(shard, partition, Append(id, batch.into())).await.unwrap_or(Err(Failure::Retriable))
}
