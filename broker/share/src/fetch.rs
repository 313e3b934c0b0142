//! A share fetch across shards: acquire from one shard after the other, then respond, or wait and
//! try again.
//!
//! Runs on the shard that accepted the connection. Shards take turns because the limits apply to the
//! whole request, and records that were acquired cannot be dropped from the response.

use std::rc::Rc;
use std::time::Duration;

use context::Sharded;
use futures_util::future::{Either, select};
use metadata::{Offset, PartitionId};
use replica::SubscriptionHandle;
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
    let plan = shard.by_shard(seen, |seen| seen.id);
    let mut subscription = shard.subscriptions.open();
    let handle = subscription.extend_to(plan.iter().map(|(to, _)| *to));

    for (to, seen) in plan {
        let member = member.clone();
        let handle = handle.clone();
        shard.send_to(to, move |there| subscribe(there, &member, &handle, &seen));
    }
    subscription.changed().await;
}

/// Subscribes to the share partitions, and to the partitions whose new records would help. One that
/// has changed since the fetch saw it notifies the subscription at once.
fn subscribe(shard: &ShareShard, member: &Member, handle: &SubscriptionHandle, seen: &[Seen]) {
    let awaiting_records = seen.iter().filter(|it| it.high_watermark.is_some()).map(|it| it.id);
    let signal = shard.subscriptions.subscribe(handle, awaiting_records);

    for seen in seen {
        let current = shard.led(seen.id).map(|it| Offset(it.state().high_watermark()));
        let has_records = seen.high_watermark.is_some_and(|before| current != Ok(before));
        match Hosted::find(shard, &member.group_id, seen.id) {
            Ok(Some(hosted)) if hosted.last_wake() == seen.last_wake && !has_records => {
                hosted.wait_for_change(&signal);
            }
            _ => signal.note_change(seen.id),
        }
    }
}
