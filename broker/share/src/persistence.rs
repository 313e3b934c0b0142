//! The task of a hosted share partition: loads its state, stores every change, and removes it when
//! it is idle or leadership has moved.
//!
//! One write is in flight at a time and carries the whole state, so the acknowledgements that arrive
//! meanwhile share the next write, and a failed write needs only to be repeated.

use std::rc::Rc;
use std::time::Duration;

use config::ShareOffsetReset;
use metadata::LeaderEpoch;
use replica::{ReadError, timestamp};
use runtime::Mutant;
use runtime::time::{sleep, timeout, wall_clock_ms};
use share_coordinator::{Epochs, Request, Response, ShareError, ShareState};

use crate::hosted::Hosted;
use crate::leader_call::{call_share_coordinator, has_members};
use crate::{ShareGroupError, dead_letters, partition_key};

pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long the error of a failed load is returned before the load is tried again.
const LOAD_ERROR_DURATION: Duration = Duration::from_millis(500);
/// A share partition without locks is removed after this long without a request.
const IDLE_TIME_MAX: Duration = Duration::from_secs(60);
const SLEEP_MS_MAX: i64 = 10_000;

pub(crate) async fn run(hosted: Rc<Hosted>) {
    let error = match load(&hosted).await {
        Ok(epochs) => store_changes(&hosted, epochs).await,
        Err(error) => {
            hosted.close(error);
            sleep(LOAD_ERROR_DURATION).await;
            error
        }
    };
    hosted.remove(error);
}

async fn load(hosted: &Hosted) -> Result<Epochs, ShareGroupError> {
    // `latest` means the time of the first fetch, however long the coordinators take to start.
    let latest = hosted.shard.led(hosted.id)?.state().high_watermark();
    let mut initial_offset = None;
    while hosted.is_current() && hosted.idle_time() < IDLE_TIME_MAX {
        let request = Request::Read {
            group_id: hosted.group_id.to_string(),
            partition: partition_key(hosted.id),
            leader_epoch: hosted.leader_epoch,
            initial_offset,
        };
        match call_share_coordinator(&hosted.shard, request).await {
            Ok(Response::State(epochs, state)) => {
                hosted.finish_load(&mutated(state));
                return Ok(epochs);
            }
            Err(ShareError::FencedLeaderEpoch) => return Err(ShareGroupError::Fenced),
            Err(ShareError::Uninitialized) if initial_offset.is_none() => {
                match has_members(&hosted.shard, &hosted.group_id).await {
                    Some(true) => initial_offset = Some(start_offset(hosted, latest).await?),
                    Some(false) => return Err(ShareGroupError::InactiveGroup),
                    None => sleep(RETRY_PAUSE).await,
                }
            }
            _ => sleep(RETRY_PAUSE).await,
        }
    }
    Err(ReadError::NotLeader.into())
}

fn mutated(mut state: ShareState) -> ShareState {
    if Mutant::ShareBatchesForgotten.is_on() {
        state.batches.clear();
    }
    if let Some(first) = state.batches.first().filter(|_| Mutant::ShareGapsSkipped.is_on()) {
        state.start_offset = first.first_offset;
    }
    state
}

/// Applies `share.auto.offset.reset`.
async fn start_offset(hosted: &Hosted, latest: i64) -> Result<i64, ReadError> {
    let timestamp = match hosted.config().offset_reset {
        ShareOffsetReset::Latest => return Ok(latest),
        ShareOffsetReset::Earliest => timestamp::EARLIEST,
        ShareOffsetReset::ByDuration(ms) => wall_clock_ms().saturating_sub(ms).max(0),
    };
    let epoch = LeaderEpoch(hosted.leader_epoch);
    let found = hosted.shard.lookups.list_offset(hosted.id, timestamp, epoch, false).await;
    let offset = found.map_err(|_| ReadError::Storage)?.offset.0;
    Ok(if offset < 0 { latest } else { offset })
}

/// Returns the error for the requests that still wait.
async fn store_changes(hosted: &Rc<Hosted>, epochs: Epochs) -> ShareGroupError {
    while hosted.is_current() {
        let inspected = hosted.update(|machine, now_ms| {
            // A lock that is acquired during the sleep cannot expire before the sleep ends.
            let sleep_ms_max = machine.settings.lock_duration_ms.min(SLEEP_MS_MAX);
            let until_expiry = machine.next_deadline().map(|deadline| deadline - now_ms);
            let has_dead_letters = machine.dead_letters().next().is_some();
            (machine.state(), until_expiry, sleep_ms_max, has_dead_letters)
        });
        let Some((state, until_expiry, sleep_ms_max, has_dead_letters)) = inspected else { break };
        if has_dead_letters {
            dead_letters::start(hosted);
        }
        if let Some(revision) = hosted.unstored_revision() {
            let (group_id, partition) = (hosted.group_id.to_string(), partition_key(hosted.id));
            let request = Request::Write { group_id, partition, epochs, state };
            match call_share_coordinator(&hosted.shard, request).await {
                Ok(_) => hosted.mark_stored(revision),
                Err(ShareError::FencedLeaderEpoch | ShareError::FencedStateEpoch) => {
                    return ShareGroupError::Fenced;
                }
                // The state topic was deleted.
                Err(ShareError::Uninitialized) => return ShareGroupError::Fenced,
                Err(_) => sleep(RETRY_PAUSE).await,
            }
        } else if until_expiry.is_none() && !has_dead_letters && hosted.idle_time() > IDLE_TIME_MAX
        {
            return ShareGroupError::NotLoaded;
        } else {
            let sleep_ms = until_expiry.unwrap_or(sleep_ms_max).clamp(1, sleep_ms_max);
            let _ =
                timeout(Duration::from_millis(sleep_ms as u64), hosted.changed.notified()).await;
        }
    }
    ReadError::NotLeader.into()
}
