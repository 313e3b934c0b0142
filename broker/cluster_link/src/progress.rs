//! The call that asks the leaders of mirror partitions how far they have copied.
//!
//! It crosses nodes as postcard, so its fields keep their order.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cluster::{Method, PeerCall};
use futures_util::future::join_all;
use metadata::{PartitionId, TopicId};
use rpc::PeerId;
use runtime::task::yield_if_slice_used;
use serde::{Deserialize, Serialize};

use crate::LinkShard;

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const PARTITIONS_PER_CALL_MAX: usize = 2048;

#[derive(Serialize, Deserialize)]
pub(crate) struct ProgressCall {
    link: String,
    partitions: Vec<PartitionId>,
}

/// The state of a mirror partition on its leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    /// The source's high watermark at the last fetch.
    pub source_end: Option<i64>,
    /// The source is known to continue the mirror.
    pub is_verified: bool,
    pub error: Option<String>,
}

impl PeerCall for ProgressCall {
    const METHOD: Method = Method::LinkProgress;
    /// One entry per partition; `None` if the shard does not lead it.
    type Response = Vec<Option<Progress>>;
}

impl ProgressCall {
    pub(crate) async fn serve(self, shard: Rc<LinkShard>) -> Vec<Option<Progress>> {
        let fetchers = shard.fetchers(&self.link);
        let progress = |id| {
            let partition = shard.partitions.get(id)?;
            let (state, cursor) =
                (partition.state(), fetchers.as_ref().and_then(|it| it.cursor(id)));
            state.leads().then(|| Progress {
                high_watermark: state.high_watermark(),
                last_stable_offset: state.last_stable_offset(),
                source_end: cursor.as_ref().and_then(|it| it.source_end.get()),
                is_verified: cursor.as_ref().is_some_and(|it| it.is_verified.get()),
                error: cursor.as_ref().and_then(|it| it.error.borrow().clone()),
            })
        };
        self.partitions.into_iter().map(progress).collect()
    }
}

/// The progress of all partitions of `topics` whose leaders respond.
pub(crate) async fn collect(
    shard: &LinkShard,
    link: &str,
    topics: impl Iterator<Item = TopicId>,
) -> BTreeMap<PartitionId, Progress> {
    let image = shard.images.current();
    let mut by_leader = BTreeMap::<PeerId, Vec<PartitionId>>::new();
    for topic in topics.filter_map(|id| image.topic_by_id(id)) {
        for placement in (0..).map_while(|index| image.placement(topic, index)) {
            if let Some(leader) = shard.peers.leader_of(&placement) {
                by_leader.entry(leader).or_default().push(placement.id);
            }
            yield_if_slice_used().await;
        }
    }
    let ask = |(leader, partitions): (PeerId, Vec<PartitionId>)| async move {
        let mut found = Vec::new();
        for chunk in partitions.chunks(PARTITIONS_PER_CALL_MAX) {
            let call = ProgressCall { link: link.to_owned(), partitions: chunk.to_vec() };
            let Some(response) = shard.peers.call(leader, call, CALL_TIMEOUT).await else {
                break;
            };
            found.extend(chunk.iter().zip(response).filter_map(|(id, it)| Some((*id, it?))));
            yield_if_slice_used().await;
        }
        found
    };
    join_all(by_leader.into_iter().map(ask)).await.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_call_and_its_response_keep_their_bytes() {
        let partitions = vec![PartitionId { topic: TopicId([9; 16]), index: 1 }];
        let call = postcard::to_vec(&ProgressCall { link: "l".into(), partitions }).unwrap();
        assert_eq!(call, [&b"\x01l\x01"[..], &[9; 16], &[2]].concat());
        let progress = Progress {
            high_watermark: 2,
            last_stable_offset: 1,
            source_end: Some(3),
            is_verified: true,
            error: Some("e".into()),
        };
        assert_eq!(postcard::to_vec(&progress).unwrap(), [4, 2, 1, 6, 1, 1, 1, b'e']);
    }
}
