//! Releases uploaded segments before their local retention ends, when a drive is nearly full.
//!
//! Lives on: every shard; shard 0 measures the drives and runs the rounds. A round frees what is
//! released already, and then requests the oldest segments that cover the remaining shortage.
//!
//! This part only chooses segments. The leader releases them on all replicas, with the proof of
//! `release.rs`. Rounds choose the same segments until they are gone, so a slow leader causes no
//! further release.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Method, PeerCall, Peers};
use context::drives::Drive;
use context::{Images, LogRateLimiter, Router, ShardContext, Sharded};
use futures_util::future::join_all;
use local_store::log::LogStore;
use metadata::{METADATA_SHARD, PartitionId};
use replica::{
    Checkpointer, DiskState, Observers, OnlineLog, Partitions, ReplicaObserver,
    pause_between_passes,
};
use runtime::task::{self, Class};
use runtime::time::{Instant, next_round};
use serde::{Deserialize, Serialize};

use crate::headroom::{Candidate, Headroom, oldest};
use crate::schedule::RELEASE_BACKOFF;
use crate::scheduler::Scheduler;
use crate::state::{RemoteState, is_uploaded, local_start};

/// The pause between rounds while segments are being released.
const ROUND_PAUSE: Duration = Duration::from_millis(200);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(300);

/// Asks a leader to release the local records before an offset. The response is whether it will try.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReleaseLocal(PartitionId, i64);

impl PeerCall for ReleaseLocal {
    const METHOD: Method = Method::ReleaseLocal;
    type Response = bool;
}

impl ReleaseLocal {
    pub async fn serve(self, scheduler: Rc<Scheduler>) -> bool {
        scheduler.request_release(self.0, self.1)
    }
}

/// The tiered segments that one shard has on a drive.
#[derive(Default)]
struct Holdings {
    /// The size of the segments that are released and not deleted yet.
    released_bytes: u64,
    candidates: Vec<Candidate>,
}

/// Keeps the free space of the drives above their reserve.
pub(crate) struct LowSpace {
    pub shard: ShardContext,
    pub images: Images,
    pub partitions: Partitions,
    pub observers: Observers,
    pub log_store: Rc<LogStore>,
    pub checkpointer: Rc<Checkpointer>,
    pub peers: Rc<Peers>,
    pub scheduler: Rc<Scheduler>,
    pub warnings: LogRateLimiter,
}

impl LowSpace {
    async fn run_check_loop(self: Rc<Self>) {
        let mut headroom = Headroom::new(self.shard.data.space.reserve_bytes);
        let (mut rejected, mut is_releasing) = (BTreeMap::<PartitionId, Instant>::new(), false);
        loop {
            let pause = if is_releasing { ROUND_PAUSE } else { DiskState::CHECK_INTERVAL };
            next_round(pause_between_passes(&self.partitions, pause)).await;
            let shards = self.shard.node.metrics.shards.iter();
            headroom.observe(shards.map(|it| it.destaged_bytes.get()).sum(), Instant::now());
            rejected.retain(|_, at| at.elapsed() < RELEASE_BACKOFF);
            is_releasing = false;
            for drive in self.shard.node.drives.online() {
                is_releasing |= self.run_round(drive, &headroom, &mut rejected).await;
            }
        }
    }

    /// The bytes that a drive lacks. The disk monitor reports a drive that cannot be measured.
    async fn shortage(&self, drive: &Drive, headroom: &Headroom) -> u64 {
        let Ok(space) = runtime::fs::disk_space(&drive.path).await else { return 0 };
        let shards = self.shard.node.metrics.shards.iter();
        let unflushed: u64 = shards.map(|it| it.undestaged_bytes.get()).sum();
        headroom.wanted_bytes(space.total).saturating_add(unflushed).saturating_sub(space.available)
    }

    /// Returns whether segments of the drive are being released. Passes over the `rejected`
    /// partitions, and adds those whose leader does not accept the request.
    async fn run_round(
        self: &Rc<Self>,
        drive: Arc<Drive>,
        headroom: &Headroom,
        rejected: &mut BTreeMap<PartitionId, Instant>,
    ) -> bool {
        let bytes = self.shortage(&drive, headroom).await;
        if bytes == 0 || !self.checkpointer.is_settled() {
            return false;
        }
        let skipped: Arc<BTreeSet<_>> = Arc::new(rejected.keys().copied().collect());
        let shards = self.shards().map(|to| {
            let (drive, skipped) = (drive.clone(), skipped.clone());
            self.on(to, move |there| async move {
                let holdings = there.holdings(&drive, bytes, &skipped).await;
                there.free_released(&drive, &holdings).await;
                holdings
            })
        });
        let shards = join_all(shards).await;
        // A segment that was freed meanwhile counts twice, which the next round corrects.
        let released: u64 = shards.iter().map(|it| it.released_bytes).sum();
        let bytes = self.shortage(&drive, headroom).await.saturating_sub(released);
        let chosen = oldest(shards.into_iter().flat_map(|it| it.candidates).collect(), bytes);
        let mut ends = BTreeMap::new();
        ends.extend(chosen.iter().map(|it| (it.id, it.end_offset)));
        if !ends.is_empty() && self.warnings.is_due(WARNING_INTERVAL) {
            tracing::warn!(
                dir = %drive.path.display(),
                "the drive is nearly full; releasing its oldest uploaded segments early; lower \
                 local.retention.bytes or local.retention.ms to choose what stays local"
            );
        }
        let responses = join_all(ends.iter().map(|(id, end)| self.request(*id, *end))).await;
        let failed = ends.keys().zip(responses).filter(|(_, response)| *response != Some(true));
        rejected.extend(failed.map(|(id, _)| (*id, Instant::now())));
        released > 0 || !ends.is_empty()
    }

    async fn request(&self, id: PartitionId, end_offset: i64) -> Option<bool> {
        let leader = self.peers.leader_of(&self.images.current().placement_by_id(id)?)?;
        self.peers.call(leader, ReleaseLocal(id, end_offset), CALL_TIMEOUT).await
    }

    /// This shard's released segments on a drive, and its oldest candidates for `bytes`.
    async fn holdings(
        &self,
        drive: &Drive,
        bytes: u64,
        skipped: &BTreeSet<PartitionId>,
    ) -> Holdings {
        let mut holdings = Holdings::default();
        let ids: Vec<_> = self.scheduler.schedule.partitions.borrow().keys().copied().collect();
        for partition in ids.into_iter().filter_map(|id| self.partitions.get(id)) {
            task::yield_if_needed().await;
            if partition.drive().id != drive.id || partition.state().cold_end().is_none() {
                continue;
            }
            let (id, start) = (partition.id, local_start(&partition));
            let Ok(log) = OnlineLog::of(&partition) else { continue };
            let Ok(kept) = log.backlog(start).await else { continue };
            let kept_bytes = kept.closed_bytes + u64::from(kept.active.log_bytes);
            let released_bytes = partition.log_summary().bytes.saturating_sub(kept_bytes);
            if released_bytes > 0 {
                holdings.released_bytes += released_bytes;
                // After a start, they would wait for the periodic check.
                self.observers.notify(|it| it.log_start_advanced(id));
            }
            if !skipped.contains(&id) && is_uploaded(&partition, &self.images.current()) {
                let state = partition.state();
                let uploaded = state.remote().into_iter().flat_map(|it| it.segments_from(start));
                // A backup also uploads parts of the active segment, whose release frees nothing.
                let closed =
                    uploaded.take_while(|it| it.name.base_offset < kept.active.base_offset);
                holdings.candidates.extend(Candidate::of(id, closed));
                holdings.candidates = oldest(holdings.candidates, bytes);
            }
        }
        holdings
    }

    /// Skips the waits of a deletion: for the next checkpoint, and for `file.delete.delay.ms`.
    async fn free_released(&self, drive: &Drive, holdings: &Holdings) {
        if holdings.released_bytes > 0
            && self.checkpointer.is_settled()
            && let Err(error) = self.checkpointer.checkpoint_now().await
        {
            tracing::debug!(%error, "released segments wait for the next checkpoint");
        }
        self.log_store.remove_deleted_files(&drive.path).await;
    }
}

impl ReplicaObserver for LowSpace {
    fn hosting_started(self: Rc<Self>) {
        // Without a store, this node could not read the records back.
        if self.shard.id == METADATA_SHARD && self.scheduler.store.client.is_some() {
            self.spawn(Class::Latency, LowSpace::run_check_loop);
        }
    }
}

impl Sharded for LowSpace {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

#[cfg(test)]
mod tests {
    use cluster::messages::encode;
    use metadata::TopicId;

    use super::*;

    #[test]
    fn the_bytes_of_the_call_are_unchanged() {
        let id = PartitionId { topic: TopicId([b'T'; 16]), index: 1 };
        assert_eq!(encode(&ReleaseLocal(id, 3)), b"TTTTTTTTTTTTTTTT\x02\x06"[..]);
    }
}
