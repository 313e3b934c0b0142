//! Removes the group offsets that only the old site has, just before its reversal finishes.
//!
//! Lives on: the shard that received the request, which calls the node of each coordinator. The
//! call needs format version 12, and crosses nodes as postcard, so its fields keep their order.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cluster::{Method, PeerCall};
use context::excerpt;
use group_coordinator::{GroupError, OffsetDeleteRequest, Request, Response};
use metadata::{METADATA_SHARD, PartitionId};
use rpc::PeerId;
use serde::{Deserialize, Serialize};

use crate::promotion::not_drained;
use crate::{LinkError, LinkShard};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The partitions in which each group is to lose its offset.
pub(super) type StaleOffsets = BTreeMap<String, Vec<PartitionId>>;

#[derive(Serialize, Deserialize)]
pub(crate) struct RemovalCall {
    group: String,
    partitions: Vec<PartitionId>,
}

impl PeerCall for RemovalCall {
    const METHOD: Method = Method::LinkOffsetRemoval;
    /// Why it failed.
    type Response = Option<String>;
}

impl RemovalCall {
    pub(crate) async fn serve(self, shard: Rc<LinkShard>) -> Option<String> {
        match self.remove(&shard).await.err()? {
            GroupError::GroupIdNotFound => None,
            GroupError::GroupSubscribedToTopic | GroupError::NonEmptyGroup => {
                Some("it has members in this cluster; stop them".to_owned())
            }
            error => Some(error.to_string()),
        }
    }

    async fn remove(&self, shard: &LinkShard) -> Result<(), GroupError> {
        let image = shard.images.current();
        let topics = self.partitions.chunk_by(|a, b| a.topic == b.topic).map(|ids| {
            // A delayed call must not outlive its reversal.
            image.links.reversal_of(ids[0].topic)?;
            let name = image.topic_by_id(ids[0].topic)?.name.clone();
            Some((name, ids.iter().map(|id| id.index).collect()))
        });
        let topics = topics.collect::<Option<_>>().ok_or(GroupError::NotCoordinator)?;
        let request = OffsetDeleteRequest { group_id: self.group.as_str().into(), topics };
        let response = shard.groups.call_coordinator(&self.group, Request::OffsetDelete(request));
        let Response::OffsetDelete(response) = response.await? else {
            return Err(GroupError::UnknownServerError);
        };
        let mut results = response.topics.iter().flat_map(|it| &it.partitions);
        response.error.or(results.find_map(|(_, error)| *error)).map_or(Ok(()), Err)
    }
}

/// Precedes the finish, after which a repeated command compares nothing.
pub(super) async fn remove_offsets(
    shard: &LinkShard,
    stale: StaleOffsets,
) -> Result<(), LinkError> {
    for (group, partitions) in stale {
        let failed = |reason: &str| {
            not_drained(format!("cannot remove the offsets of group {}: {reason}", excerpt(&group)))
        };
        let unavailable = || failed("its coordinator is not available");
        let node = shard.groups.coordinator_leader(&group).ok_or_else(unavailable)?;
        let to = PeerId { node: node.0, shard: METADATA_SHARD };
        let call = RemovalCall { group: group.clone(), partitions };
        if let Some(reason) =
            shard.peers.call(to, call, CALL_TIMEOUT).await.ok_or_else(unavailable)?
        {
            return Err(failed(&reason));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_call_keeps_its_bytes() {
        let partitions = vec![PartitionId { topic: metadata::TopicId([9; 16]), index: 1 }];
        let bytes = postcard::to_vec(&RemovalCall { group: "g".into(), partitions }).unwrap();
        assert_eq!(bytes, [&b"\x01g\x01"[..], &[9; 16], &[2]].concat());
    }
}
