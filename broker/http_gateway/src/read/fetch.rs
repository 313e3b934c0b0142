//! One Fetch request to one leader, without a session.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::{ClientError, Isolation};
use http_server::{Bytes, Charge};
use metadata::NodeId;
use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::{ErrorCode, Uuid};

use super::offsets::{self, OutOfRange};
use crate::error::{GatewayError, Result};
use crate::memory::Access;
use crate::topic_partition::{Positions, TopicPartition};
use crate::user::User;

/// Names topics by id, so that a recreated topic is not read at the old one's offsets.
const FETCH_VERSION: i16 = 13;
const WAIT_MS: i32 = 1_000;
const BYTES_MAX: i32 = 512 << 10;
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

/// Reads at these positions, and `may_wait` for records. The earlier partitions get the bytes first.
pub(super) async fn fetch(
    user: &User,
    leader: NodeId,
    wanted: &[(TopicPartition, i64)],
    may_wait: bool,
) -> Fetched {
    let mut fetched = Fetched::default();
    if let Err(error) = fill(&mut fetched, user, leader, wanted, may_wait).await {
        fetched.fail(error);
    }
    fetched
}

fn request(wanted: &[(TopicPartition, i64)], may_wait: bool) -> FetchRequest {
    let topics = wanted.chunk_by(|a, b| a.0.id == b.0.id).map(|own| {
        let partitions = own.iter().map(|(partition, offset)| {
            FetchPartition::default()
                .with_partition(partition.index)
                .with_fetch_offset(*offset)
                .with_partition_max_bytes(BYTES_MAX)
        });
        FetchTopic::default()
            .with_topic_id(Uuid::from_bytes(own[0].0.id.0))
            .with_partitions(partitions.collect())
    });
    FetchRequest::default()
        .with_isolation_level(Isolation::ReadCommitted as i8)
        .with_max_wait_ms(if may_wait { WAIT_MS } else { 0 })
        .with_min_bytes(1)
        .with_max_bytes(BYTES_MAX)
        .with_session_epoch(-1)
        .with_topics(topics.collect())
}

async fn fill(
    fetched: &mut Fetched,
    user: &User,
    leader: NodeId,
    wanted: &[(TopicPartition, i64)],
    may_wait: bool,
) -> Result<()> {
    let request = request(wanted, may_wait);
    let reservation = user.reservation(Access::Read(&wanted[0].0.topic));
    // A response that finds no memory is dropped, and fetched again when there is room for it.
    let (response, memory) = loop {
        let (response, throttle) = user.call(leader, FETCH_VERSION, &request).await?;
        fetched.pause = throttle;
        ClientError::check(|| format!("fetch from node {}", leader.0), response.error_code, None)?;
        let all = response.responses.iter().flat_map(|topic| &topic.partitions);
        let bytes: usize = all.filter_map(|found| found.records.as_ref()).map(Bytes::len).sum();
        match reservation.charge_input(bytes) {
            Ok(memory) => break (response, Arc::new(memory)),
            Err(shortage) if !throttle.is_zero() => return Err(shortage.into()),
            Err(_) => drop(response),
        }
        reservation.await_input(bytes.max(BYTES_MAX as usize)).await?;
    };
    reservation.shrink(0);
    let by_id: BTreeMap<_, _> = wanted.iter().map(|it| ((it.0.id.0, it.0.index), it)).collect();
    let mut outside = Positions::new();
    for topic in response.responses {
        for found in topic.partitions {
            let key = (*topic.topic_id.as_bytes(), found.partition_index);
            let Some(&(partition, offset)) = by_id.get(&key) else { continue };
            let batches = found.records.unwrap_or_default();
            let aborted = found.aborted_transactions.into_iter().flatten();
            match ClientError::check(|| format!("read {partition}"), found.error_code, None) {
                Ok(()) if batches.is_empty() => {}
                Ok(()) => fetched.buffers.push(Buffer {
                    partition: partition.clone(),
                    next: *offset,
                    batches,
                    aborted: aborted.map(|it| (it.producer_id.0, it.first_offset)).collect(),
                    memory: memory.clone(),
                }),
                Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                    outside.insert(partition.clone(), *offset);
                }
                Err(error) => fetched.fail(error.into()),
            }
        }
    }
    if !outside.is_empty() {
        fetched.pause = fetched.pause.max(FAILURE_PAUSE);
        fetched.out_of_range = offsets::bounds(user, outside).await?;
    }
    Ok(())
}
