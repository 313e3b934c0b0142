//! The peer call for the log start offsets of other replicas.
//!
//! The retention task of a follower asks the leader for an offset that the Raft log does not
//! deliver. There are two such cases. A follower that is short of space rejects entries with
//! produced batches, so it never reaches the later entry that would let it free space. And a leader
//! of an earlier release applies retention without replicating it.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cluster::messages::UNAVAILABLE;
use cluster::{Method, PeerCall, Peers};
use context::Images;
use futures_util::future::join_all;
use metadata::PartitionId;
use replica::{Obsolete, Partition, Partitions};
use rpc::{CallError, CallFailure, PeerId};
use serde::{Deserialize, Serialize};

/// Concurrent calls to one leader.
const CALLS_MAX: usize = 32;
/// Timeout for one replica when there are others to try.
pub(crate) const REPLICA_WAIT_MAX: Duration = Duration::from_secs(2);

/// Asks for a replica's log start offset.
#[derive(Debug, Serialize, Deserialize)]
struct LogStart(PartitionId);

impl PeerCall for LogStart {
    const METHOD: Method = Method::LogStart;
    type Response = i64;
}

/// The log start offset that another replica has reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerLogStart(i64);

impl Obsolete for PeerLogStart {
    fn end_offset(&self) -> i64 {
        self.0
    }
}

async fn ask(peers: &Peers, replica: PeerId, id: PartitionId) -> Result<PeerLogStart, CallError> {
    peers.call_remote(replica, LogStart(id), REPLICA_WAIT_MAX).await.map(PeerLogStart)
}

/// The lowest log start offset among the other replicas that respond.
pub async fn log_start_of_peers(peers: &Peers, id: PartitionId) -> Option<PeerLogStart> {
    let mut starts = Vec::new();
    for replica in peers.other_replicas(id) {
        starts.extend(ask(peers, replica, id).await);
    }
    starts.into_iter().min()
}

/// Serves this shard's log start offsets, and adopts those of leaders.
pub(crate) struct LogStartPeers {
    images: Images,
    partitions: Partitions,
    peers: Rc<Peers>,
}

impl LogStartPeers {
    pub fn new(images: &Images, partitions: &Partitions, peers: &Rc<Peers>) -> Rc<LogStartPeers> {
        let (images, partitions) = (images.clone(), partitions.clone());
        let part = Rc::new(LogStartPeers { images, partitions, peers: peers.clone() });
        peers
            .register_fallible(&part, async |call: LogStart, part: Rc<Self>, _| part.serve(call.0));
        part
    }

    fn serve(&self, id: PartitionId) -> Result<i64, CallFailure> {
        let start = self.partitions.get(id).map(|it| it.state().log_start_offset());
        start.ok_or_else(|| CallFailure::new(UNAVAILABLE, "no such partition"))
    }

    /// Schedules the leader's log start offset for the next checkpoint of each partition.
    pub async fn adopt_leaders_log_starts(&self, partitions: Vec<Rc<Partition>>) {
        let mut by_leader: BTreeMap<PeerId, Vec<Rc<Partition>>> = BTreeMap::new();
        for partition in partitions {
            if let Some(leader) = self.remote_leader(partition.id) {
                by_leader.entry(leader).or_default().push(partition);
            }
        }
        let ask_leader = async |(leader, partitions): (PeerId, Vec<Rc<Partition>>)| {
            for chunk in partitions.chunks(CALLS_MAX) {
                let calls = chunk.iter().map(|partition| self.adopt_log_start(leader, partition));
                if join_all(calls).await.contains(&false) {
                    return;
                }
            }
        };
        join_all(by_leader.into_iter().map(ask_leader)).await;
    }

    /// Returns whether the leader responded.
    async fn adopt_log_start(&self, leader: PeerId, partition: &Partition) -> bool {
        match ask(&self.peers, leader, partition.id).await {
            Ok(start) => {
                partition.delete_records_at_checkpoint(&start);
                true
            }
            Err(error) => matches!(error, CallError::Failed(_)),
        }
    }

    fn remote_leader(&self, id: PartitionId) -> Option<PeerId> {
        let image = self.images.current();
        let placement = image.placement_by_id(id)?;
        let leader = placement.leader.filter(|leader| *leader != image.node)?;
        Some(PeerId { node: leader.0, shard: self.peers.host_on(leader, placement.group)? })
    }
}
