//! The values that side threads read.

use std::sync::Arc;
use std::time::Duration;

use crate::HistogramBuckets;

/// The topics and groups of this node.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// Wall-clock time of the collection; 0 before the first one.
    pub taken_at_ms: i64,
    /// How long the shards took to collect it, including their other work meanwhile.
    pub took: Duration,
    /// The topics with a replica or past traffic on this node, by name.
    pub topics: Vec<TopicStats>,
    /// The groups that this node coordinates, by name.
    pub groups: Vec<GroupStats>,
    /// The links to other clusters.
    pub links: Vec<super::LinkStats>,
}

/// One topic on this node.
#[derive(Clone, Debug, Default)]
pub struct TopicStats {
    pub name: Arc<str>,
    /// Records appended as leader since the node started.
    pub records_in: u64,
    pub bytes_in: u64,
    /// Records sent to consumers since the node started.
    pub records_out: u64,
    pub bytes_out: u64,
    /// The size of the partitions led here.
    pub size_bytes: u64,
    /// The size of all replicas on this node.
    pub replica_size_bytes: u64,
    /// The sum of the log start offsets of the partitions led here.
    pub start_offset: i64,
    /// The sum of their high watermarks.
    pub end_offset: i64,
    pub partitions_led: u64,
    /// Partitions led here that have a replica out of the ISR.
    pub partitions_under_replicated: u64,
    /// The partitions led here, by index.
    pub partitions: Vec<PartitionStats>,
    /// The other replicas on this node, by index.
    pub followed: Vec<PartitionStats>,
}

/// One replica on this node.
#[derive(Clone, Copy, Debug)]
pub struct PartitionStats {
    pub index: i32,
    pub size_bytes: u64,
    /// The log start offset.
    pub start_offset: i64,
    /// The high watermark.
    pub end_offset: i64,
}

/// One group of any type.
#[derive(Clone, Debug)]
pub struct GroupStats {
    /// The group id. Clients choose it, so it may hold any text.
    pub name: Arc<str>,
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: &'static str,
    /// Kafka's name of the state.
    pub state: &'static str,
    pub members: u64,
    /// Rebalances since the group was created.
    pub rebalances: u64,
    /// The partitions with a committed offset; those of a topic are adjacent.
    pub partitions: Vec<PartitionLag>,
}

impl GroupStats {
    /// The lag over all partitions.
    pub fn lag(&self) -> Option<Lag> {
        Lag::over(&self.partitions)
    }
}

/// The position of a group in one partition.
#[derive(Clone, Debug)]
pub struct PartitionLag {
    pub topic: Arc<str>,
    pub index: i32,
    /// For a share group, its start offset.
    pub committed_offset: i64,
    /// `None` if no replica reported the end of the partition.
    pub lag: Option<Lag>,
}

/// How much a group has left to consume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lag {
    /// Offsets between the group's position and the high watermark.
    pub records: u64,
    /// Time since the timestamp of the first unconsumed record, or 0 if there is none. `None` if
    /// the record was not read in time or has no timestamp.
    pub age_ms: Option<u64>,
}

impl Lag {
    /// The sum of the known record counts and the largest known age.
    pub fn over(partitions: &[PartitionLag]) -> Option<Lag> {
        let known = || partitions.iter().filter_map(|partition| partition.lag);
        let records = known().map(|lag| lag.records).reduce(u64::saturating_add)?;
        // An age of 0 from the other partitions must not hide an unknown one.
        let is_complete = known().all(|lag| lag.age_ms.is_some());
        let age_ms = known().filter_map(|lag| lag.age_ms).max();
        Some(Lag { records, age_ms: age_ms.filter(|age_ms| is_complete || *age_ms > 0) })
    }
}

/// How far the replicas on one other node lag behind the leaders on this one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FollowerLag {
    /// Committed bytes that they lack, as far as the Raft logs reach back.
    pub bytes: u64,
    /// The longest time since one of them had everything committed.
    pub time: Duration,
}

impl FollowerLag {
    /// Includes the lag of further replicas.
    pub fn include(&mut self, other: FollowerLag) {
        *self = FollowerLag { bytes: self.bytes + other.bytes, time: self.time.max(other.time) };
    }
}

/// The load of one shard. Times and counts are totals since the node started.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShardStats {
    pub shard: usize,
    /// CPU time spent on work.
    pub busy: Duration,
    /// Tasks that are ready to run.
    pub queue_depth: u64,
    /// Client requests that have started and not completed, including long polls.
    pub requests_in_flight: u64,
    /// Times that the shard ran no other task for more than 10 ms.
    pub stalls: u64,
    pub stalled: Duration,
    pub requests: u64,
    /// Replicas owned.
    pub partitions: u64,
    /// Latency of durable WAL writes.
    pub wal_sync: HistogramBuckets,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_sums_records_and_takes_the_largest_known_age() {
        let over = |lags: &[Option<(u64, Option<u64>)>]| {
            let partition = |lag: &Option<(u64, Option<u64>)>| PartitionLag {
                topic: "t".into(),
                index: 0,
                committed_offset: 0,
                lag: lag.map(|(records, age_ms)| Lag { records, age_ms }),
            };
            let partitions: Vec<_> = lags.iter().map(partition).collect();
            Lag::over(&partitions).map(|lag| (lag.records, lag.age_ms))
        };
        assert_eq!(over(&[Some((2, Some(7))), None, Some((3, Some(5)))]), Some((5, Some(7))));
        assert_eq!(over(&[Some((2, Some(7))), Some((3, None))]), Some((5, Some(7))));
        assert_eq!(over(&[Some((0, Some(0))), Some((3, None))]), Some((3, None)));
        assert_eq!(over(&[None]), None);
    }
}
