//! Measures the lag of the groups that a shard coordinates.
//!
//! A position is compared with the replica on this node if that is in sync, and otherwise with the
//! partition's leader. The positions for one shard travel together, so the number of calls depends
//! on the number of shards and hardly on the number of groups.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cluster::Extended;
use context::snapshot::{GroupStats, Lag};
use metadata::{Image, PartitionId};
use rpc::PeerId;
use runtime::task::{self, Class, yield_if_slice_used};
use runtime::time::{Instant, wall_clock_ms};

use crate::MonitorShard;
use crate::group_positions::{Groups, Position};
use crate::partition_ends::{Next, PartitionEnd, PartitionEnds};

const POSITIONS_PER_CALL_MAX: usize = 2048;
/// How long one collection reads segments. Timestamps are cached, so the next one gets further.
const READ_TIME_MAX: Duration = Duration::from_millis(300);

pub(crate) async fn measure(shard: &Rc<MonitorShard>, groups: Groups) -> Vec<GroupStats> {
    let Groups { mut stats, positions, .. } = groups;
    let image = shard.images.current();
    let mut by_source = BTreeMap::<PeerId, Vec<Position>>::new();
    for position in positions {
        if let Some(source) = source_of(shard, &image, position.partition) {
            by_source.entry(source).or_default().push(position);
        }
        yield_if_slice_used().await;
    }
    let deadline = Instant::now() + READ_TIME_MAX;
    // One task per source: a single task would run a slice for each of them without yielding.
    let start = |(source, positions)| {
        task::spawn(Class::Latency, measure_at(shard.clone(), source, positions, deadline))
    };
    for measurement in by_source.into_iter().map(start).collect::<Vec<_>>() {
        for ((group, partition), lag) in measurement.await {
            stats[group].partitions[partition].lag = Some(lag);
            yield_if_slice_used().await;
        }
    }
    stats
}

fn source_of(shard: &MonitorShard, image: &Image, id: PartitionId) -> Option<PeerId> {
    let placement = image.placement_by_id(id)?;
    match placement.in_sync.contains(&image.node) {
        true => Some(PeerId { node: image.node.0, shard: placement.shard }),
        false => shard.peers.leader_of(&placement),
    }
}

async fn measure_at(
    shard: Rc<MonitorShard>,
    source: PeerId,
    mut positions: Vec<Position>,
    deadline: Instant,
) -> Vec<((usize, usize), Lag)> {
    // If time runs out, it must not be the same groups whose records are never read.
    let first = runtime::random::u64() as usize % positions.len();
    positions.rotate_left(first);
    let mut lags = Vec::with_capacity(positions.len());
    for chunk in positions.chunks(POSITIONS_PER_CALL_MAX) {
        let call = PartitionEnds {
            positions: chunk.iter().map(|it| (it.partition, it.offset)).collect(),
            read_ms_max: (deadline - Instant::now()).as_millis() as u32,
        };
        let Some(Extended(ends, starts)) = shard.call(source, call).await else { break };
        let now_ms = wall_clock_ms();
        let starts = starts.into_iter().flatten().chain(std::iter::repeat(0));
        for ((position, start), end) in chunk.iter().zip(starts).zip(ends) {
            lags.extend(end.map(|end| (position.slot, lag_of(position, start, end, now_ms))));
        }
        task::yield_now().await;
    }
    lags
}

fn lag_of(position: &Position, start: i64, end: PartitionEnd, now_ms: i64) -> Lag {
    let unconsumed = (end.high_watermark - position.offset).saturating_sub(position.completed);
    let records = unconsumed.min(end.high_watermark - start).max(0) as u64;
    let age_ms = match end.next {
        _ if records == 0 => Some(0),
        Next::Nothing => Some(0),
        Next::Record { timestamp: at @ 0.. } => Some((now_ms - at).max(0) as u64),
        Next::Record { .. } | Next::Unknown => None,
    };
    Lag { records, age_ms }
}
