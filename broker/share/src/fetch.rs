//! A share fetch across shards: acquire from one shard after the other, then respond, or wait and
//! try again.
//!
//! Runs on the shard that accepted the connection. Shards take turns because the limits apply to the
//! whole request, and records that were acquired cannot be dropped from the response.

use std::rc::Rc;
use std::time::Duration;

use context::Sharded;
use futures_util::future::{Either, select, select_all};
use metadata::PartitionId;
use replica::WatchId;
use runtime::shards::ShardId;
use runtime::time::{Instant, timeout};

use crate::acquire::{Progress, Seen, acquire_parts};
use crate::hosted::Hosted;
use crate::{Acquired, FetchLimits, FetchPart, Member, ShareGroupError, ShareShard};

/// Nothing wakes a fetch of remote records when the cache has room again, when a failed load may be
/// repeated, or if the load ends before the watch begins.
const LOAD_POLL_INTERVAL: Duration = Duration::from_millis(50);

impl ShareShard {
    /// Acquires records, and waits until `deadline` while there are none. Returns the partitions
    /// with records or errors.
    ///
    /// `limits` is called before each attempt, and its second value is kept during the attempt. It
    /// may wait for memory, and ends the fetch with `None`.
    /// `gone` resolves when the client disconnects.
    pub async fn fetch<Reservation>(
        self: &Rc<Self>,
        member: &Member,
        parts: Vec<FetchPart>,
        limits: impl AsyncFn() -> Option<(FetchLimits, Reservation)>,
        deadline: Instant,
        gone: impl Future<Output = ()>,
    ) -> Vec<(PartitionId, Result<Acquired, ShareGroupError>)> {
        let mut gone = std::pin::pin!(gone);
        for (to, added) in self.by_shard(parts.iter().filter(|it| it.is_new).copied(), |it| it.id) {
            let group_id = member.group_id.clone();
            self.send_to(to, move |there| {
                let hosted = added.iter().map(|part| Hosted::open(there, &group_id, part.id));
                hosted.flatten().for_each(|hosted| hosted.validate());
            });
        }
        loop {
            let Some((limits, reservation)) = limits().await else { return Vec::new() };
            let mut progress =
                Progress { limits, results: Vec::new(), seen: Vec::new(), has_records: false };
            for (to, parts) in self.by_shard(parts.iter().copied(), |part| part.id) {
                if !progress.is_full() {
                    let member = member.clone();
                    progress =
                        self.on(to, |there| acquire_parts(there, member, parts, progress)).await;
                }
            }
            drop(reservation);
            let wait = deadline.saturating_duration_since(Instant::now());
            if !progress.results.is_empty() || progress.seen.is_empty() || wait.is_zero() {
                return progress.results;
            }
            let polls = wait > LOAD_POLL_INTERVAL && progress.seen.iter().any(|it| it.is_loading);
            let wait = if polls { LOAD_POLL_INTERVAL } else { wait };
            let changed =
                std::pin::pin!(timeout(wait, wait_for_change(self, member, progress.seen)));
            match select(changed, gone.as_mut()).await {
                Either::Left((changed, _)) if changed.is_ok() || polls => {}
                _ => return Vec::new(),
            }
        }
    }
}

/// Resolves when any of the partitions may have acquirable records. Safe to cancel.
async fn wait_for_change(shard: &Rc<ShareShard>, member: &Member, seen: Vec<Seen>) {
    let id = (shard.context.id, shard.watcher.next_watch());
    let plan = shard.by_shard(seen, |seen| seen.id);
    let _watches = Watches { shard, id, on: plan.iter().map(|(to, _)| *to).collect() };
    let changed = plan.into_iter().map(|(to, seen)| {
        let member = member.clone();
        Box::pin(shard.on(to, move |there| watch(&there, &member, id, &seen)))
    });
    select_all(changed).await;
}

/// Extends a watch of the partitions' high watermarks to the share partitions. The call registers
/// it, not the first poll, so that a later end message always finds it.
fn watch(
    shard: &ShareShard,
    member: &Member,
    id: WatchId,
    seen: &[Seen],
) -> impl Future<Output = ()> + use<> {
    let watcher = &shard.watcher;
    let high_watermarks = seen.iter().filter_map(|it| Some((it.id, it.high_watermark?)));
    let ended = watcher.watch(id, high_watermarks.collect());
    let mut registration = Registration { id, with: Vec::new() };
    for seen in seen {
        match Hosted::find(shard, &member.group_id, seen.id) {
            Ok(Some(hosted)) if hosted.last_wake() == seen.last_wake => {
                hosted.watches.borrow_mut().insert(id);
                registration.with.push(hosted);
            }
            _ => watcher.end_watch(id),
        }
    }
    async move {
        ended.await;
        drop(registration);
    }
}

/// Guard that removes a watch from its share partitions.
struct Registration {
    id: WatchId,
    with: Vec<Rc<Hosted>>,
}

impl Drop for Registration {
    fn drop(&mut self) {
        for hosted in &self.with {
            hosted.watches.borrow_mut().remove(&self.id);
        }
    }
}

/// Guard that ends the watches of one wait on all its shards, however the wait ends.
struct Watches<'a> {
    shard: &'a Rc<ShareShard>,
    id: WatchId,
    on: Vec<ShardId>,
}

impl Drop for Watches<'_> {
    fn drop(&mut self) {
        let id = self.id;
        for to in &self.on {
            self.shard.send_to(*to, move |there| there.watcher.end_watch(id));
        }
    }
}
