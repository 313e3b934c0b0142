//! Reads at some positions of one leader, with memory that is reserved before the request is sent.

use std::sync::Arc;
use std::time::Duration;

use client::ClientError;
use http_server::{Bytes, Charge};
use metadata::NodeId;
use protocol::ErrorCode;

use super::offsets::{self, OutOfRange};
use super::permits::Queue;
use super::request::{self, Wanted};
use super::watches;
use crate::error::{GatewayError, Result};
use crate::memory::Access;
use crate::topic_partition::{Positions, TopicPartition};
use crate::user::User;

const BYTES_MAX: i32 = 512 << 10;
/// A throttled reader asks again after this time, in case its quota has changed. The leader returns
/// no records while it is far over the quota.
const THROTTLE_PAUSE_MAX: Duration = Duration::from_secs(5);
/// A fetch with an error returns at once, so the next one is delayed.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);

/// The batches that one fetch has returned for a partition.
#[derive(Clone)]
pub(super) struct Buffer {
    pub partition: TopicPartition,
    /// The first offset that no page has covered.
    pub next: i64,
    pub batches: Bytes,
    /// Producer ids and first offsets.
    pub aborted: Vec<(i64, i64)>,
    /// For the whole response, which `batches` keeps in memory.
    pub memory: Arc<Charge>,
}

#[derive(Default)]
pub(super) struct Fetched {
    pub buffers: Vec<Buffer>,
    pub out_of_range: Vec<OutOfRange>,
    /// The offsets from which on the leader has had nothing to return.
    pub ends: Vec<(TopicPartition, i64)>,
    /// An error that another fetch would not change, or a lack of memory.
    pub failure: Option<GatewayError>,
    /// Whether there was an error that another fetch may change.
    pub is_unavailable: bool,
    /// The time until the next fetch from this leader.
    pub pause: Duration,
}

impl Fetched {
    fn fail(&mut self, error: GatewayError) {
        self.pause = self.pause.max(FAILURE_PAUSE);
        match error {
            GatewayError::Unavailable(_) => self.is_unavailable = true,
            error => self.failure = Some(error),
        }
    }
}

/// Reads at these positions. If each `is_at_end` of its log, it first waits for a change.
pub(super) async fn fetch(
    user: &User,
    leader: NodeId,
    wanted: &Wanted,
    is_at_end: bool,
) -> Fetched {
    let mut fetched = Fetched::default();
    if let Err(error) = fill(&mut fetched, user, leader, wanted, is_at_end).await {
        fetched.fail(error);
    }
    fetched
}

/// The size of a response, unless a batch is larger than a body or than its topic allows by now.
fn expected_bytes_max(user: &User, wanted: &Wanted) -> Result<usize> {
    let image = user.image()?;
    let topics = wanted.iter().filter_map(|it| image.topic_by_id(it.0.id));
    let batch_bytes = topics.map(|it| it.config.max_message_bytes).max().unwrap_or(0);
    Ok(batch_bytes.min(user.gateway.memory.body_bytes_max).max(BYTES_MAX as usize))
}

async fn fill(
    fetched: &mut Fetched,
    user: &User,
    leader: NodeId,
    wanted: &Wanted,
    is_at_end: bool,
) -> Result<()> {
    // A watch has no ACLs, so a user who has lost one gets the error from its own fetch.
    let may_read =
        || wanted.chunk_by(|a, b| a.0.id == b.0.id).all(|it| user.may_read(&it[0].0.topic));
    if is_at_end && may_read() && !watches::has_changed(user, leader, wanted).await? {
        return Ok(());
    }
    let (first, permits) = (&wanted[0].0, &user.gateway.fetch_permits);
    let permit = permits.acquire(Queue { leader, topic: first.id, is_at_end }).await?;
    let reservation = user.reservation(Access::Read(&first.topic));
    let mut bytes = expected_bytes_max(user, wanted)?;
    // A larger response that finds no memory is dropped, and fetched again when there is room.
    let (response, memory) = loop {
        reservation.await_input(bytes).await?;
        let (response, throttle) = request::send(user, leader, wanted, 0, BYTES_MAX).await?;
        fetched.pause = throttle.min(THROTTLE_PAUSE_MAX);
        let all = response.responses.iter().flat_map(|topic| &topic.partitions);
        bytes = all.filter_map(|found| found.records.as_ref()).map(Bytes::len).sum();
        match reservation.charge_input(bytes) {
            Ok(memory) => break (response, Arc::new(memory)),
            Err(shortage) if !throttle.is_zero() => return Err(shortage.into()),
            Err(_) => {}
        }
    };
    reservation.shrink(0);
    drop(permit);
    let mut outside = Positions::new();
    for ((partition, offset), found) in request::results(response, wanted) {
        match ClientError::check(|| format!("read {partition}"), found.error_code, None) {
            // A log may have records that are still being loaded from the object store.
            Ok(()) if bytes == 0 => fetched.ends.push((partition.clone(), *offset)),
            Ok(()) => {
                fetched.ends.push((partition.clone(), found.last_stable_offset));
                let aborted = found.aborted_transactions.into_iter().flatten();
                let batches = found.records.filter(|it| !it.is_empty());
                fetched.buffers.extend(batches.map(|batches| Buffer {
                    partition: partition.clone(),
                    next: *offset,
                    batches,
                    aborted: aborted.map(|it| (it.producer_id.0, it.first_offset)).collect(),
                    memory: memory.clone(),
                }));
            }
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                outside.insert(partition.clone(), *offset);
            }
            Err(error) => fetched.fail(error.into()),
        }
    }
    if !outside.is_empty() {
        fetched.pause = fetched.pause.max(FAILURE_PAUSE);
        fetched.out_of_range = offsets::bounds(user, outside).await?;
    }
    Ok(())
}
