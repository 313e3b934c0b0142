//! Per-shard counters and latencies, and the newest image, for the thread that serves `/metrics`.
//!
//! Only the owning shard writes its metrics (relaxed stores, no contention); any thread may read.
//! Latencies are HDR histograms (1 us to 60 s, two significant digits) under a lock, which the
//! owner holds for nanoseconds and a reader holds while it copies. The histograms of all shards are
//! merged; percentiles are never averaged.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use hdrhistogram::Histogram;
use metadata::{Image, NodeId};
use runtime::load::Load;

use crate::snapshot::{FollowerLag, ShardStats, Snapshot, SnapshotExchange};
use crate::{ApiMetrics, ApiStats, HistogramCounters, WalReason, WalRouteBytes};

/// A counter or gauge with a single writer, its shard.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `n`; only the owning shard calls it.
    pub fn add(&self, n: u64) {
        self.0.store(self.get().wrapping_add(n), Ordering::Relaxed);
    }

    /// Sets a gauge; only the owning shard calls it.
    pub fn set(&self, n: u64) {
        self.0.store(n, Ordering::Relaxed);
    }

    /// The value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A latency distribution in microseconds.
#[derive(Debug)]
pub struct Latency(Mutex<Histogram<u32>>);

impl Default for Latency {
    fn default() -> Latency {
        let bounds = Histogram::new_with_bounds(1, 60_000_000, 2);
        Latency(Mutex::new(bounds.expect("constant bounds are valid")))
    }
}

impl Latency {
    /// Adds one observation.
    pub fn record(&self, took: Duration) {
        let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX).max(1);
        if let Ok(mut h) = self.0.lock() {
            h.saturating_record(us);
        }
    }

    /// Adds this histogram's observations to `all`.
    pub fn merge_into(&self, all: &mut Histogram<u32>) {
        if let Ok(h) = self.0.lock() {
            let _ = all.add(&*h);
        }
    }
}

/// A value with its exported name and help text.
#[derive(Clone, Debug)]
pub struct Metric<T> {
    /// The name, without the prefix `millrace_`.
    pub name: &'static str,
    /// The help text.
    pub help: String,
    /// The value on one shard.
    pub value: T,
}

impl<T> Metric<T> {
    fn new(name: &'static str, help: &str, value: T) -> Metric<T> {
        Metric { name, help: help.trim().trim_end_matches('.').to_owned(), value }
    }

    fn of_network((name, help, value): (&'static str, &str, T)) -> Metric<T> {
        Metric::new(name, help, value)
    }
}

macro_rules! shard_metrics {
    (counters: $(#[doc = $cdoc:literal] $counter:ident),* ;
     gauges: $(#[doc = $gdoc:literal] $gauge:ident),* ;
     latencies: $(#[doc = $ldoc:literal] $latency:ident),* $(,)?) => {
        /// All metrics of one shard.
        #[derive(Debug, Default)]
        pub struct ShardMetrics {
            $(#[doc = $cdoc] pub $counter: Counter,)*
            $(#[doc = $gdoc] pub $gauge: Counter,)*
            $(#[doc = $ldoc] pub $latency: Latency,)*
            /// The counters of the shard's server. Set once it listens.
            pub network: OnceLock<Arc<server::Counters>>,
            /// The counters of each served API. Set once the shard has its API layer.
            pub apis: OnceLock<Arc<[ApiMetrics]>>,
            /// The load of the shard's thread. Set once the shard has its layers.
            pub load: OnceLock<Arc<Load>>,
            /// The latency of durable WAL writes.
            pub wal_sync: HistogramCounters,
            /// The bytes of batches that took the WAL instead of an extent, by reason.
            pub wal_route_bytes: WalRouteBytes,
            /// The lag of the followers of the Raft groups that the shard leads.
            pub follower_lag: Mutex<BTreeMap<NodeId, FollowerLag>>,
        }

        impl ShardMetrics {
            /// All counters.
            pub fn counters(&self) -> Vec<Metric<u64>> {
                let own = [$(Metric::new(stringify!($counter), $cdoc, self.$counter.get())),*];
                let network = self.network.get().cloned().unwrap_or_default().counters();
                own.into_iter().chain(network.into_iter().map(Metric::of_network)).collect()
            }

            /// All gauges.
            pub fn gauges(&self) -> Vec<Metric<u64>> {
                let own = [$(Metric::new(stringify!($gauge), $gdoc, self.$gauge.get())),*];
                let network = self.network.get().cloned().unwrap_or_default().gauges();
                own.into_iter().chain(network.into_iter().map(Metric::of_network)).collect()
            }

            /// All latency histograms.
            pub fn latencies(&self) -> Vec<Metric<&Latency>> {
                vec![$(Metric::new(stringify!($latency), $ldoc, &self.$latency)),*]
            }
        }
    };
}

shard_metrics! {
    counters:
        /// Requests handled.
        requests,
        /// Produce, Fetch and ShareFetch requests for a partition of another shard than the connection's.
        cross_shard_requests,
        /// Partitions rejected because their request came to the shard-direct port of another shard.
        shard_direct_redirects,
        /// Produce requests.
        produce_requests,
        /// Bytes of record batches appended.
        produce_bytes,
        /// Record batches appended.
        produce_batches,
        /// Records appended.
        produce_records,
        /// Partitions of produce requests that were rejected.
        produce_refused,
        /// Batches recognised as duplicates.
        produce_duplicates,
        /// Batches that were validated or recompressed off the shard because of their size.
        produce_offloaded_batches,
        /// Runs of batches that were written only to their segment, with a reference in the WAL.
        produce_extents,
        /// Bytes of batches that were written only to their segment, with a reference in the WAL.
        produce_extent_bytes,
        /// Bytes of batches from other leaders that were written only to their segment.
        follower_extent_bytes,
        /// Idle producer states evicted to stay within millrace.producer.ids.max.
        producer_state_evictions,
        /// Epochs of idle transactional producers dropped to stay within millrace.producer.ids.max.
        producer_fence_evictions,
        /// Batches of new producers rejected at millrace.producer.ids.max.
        producer_state_rejections,
        /// Fetch requests.
        fetch_requests,
        /// Bytes of records returned to fetches.
        fetch_bytes,
        /// Records acquired by members of share groups, including redeliveries.
        share_records_acquired,
        /// Records accepted by members of share groups.
        share_records_accepted,
        /// Records released by members of share groups.
        share_records_released,
        /// Records rejected by members of share groups.
        share_records_rejected,
        /// Records whose acquisition lock timed out.
        share_locks_expired,
        /// Records written to dead-letter topics.
        share_dead_letters,
        /// Records not written because their dead-letter topic is unusable or rejected them.
        share_dead_letters_dropped,
        /// Data points pushed by clients that were dropped at a limit.
        telemetry_points_dropped,
        /// Times that a request waited for the memory of unsent responses.
        response_memory_waits,
        /// Times that memory was returned to the system, near the budget or after ten idle minutes.
        memory_releases,
        /// Bytes that entered the tail caches.
        tail_cache_added_bytes,
        /// Partition reads served from the tail cache.
        tail_cache_hits,
        /// Reads of a partition, including those that found no records.
        partition_reads,
        /// Partition reads served from segments.
        segment_reads,
        /// Reads from segments that the read cache served without waiting for a file.
        segment_reads_in_place,
        /// Entries committed.
        entries_committed,
        /// Elections that this node has won, for the metadata or for a Raft group of partitions.
        elections,
        /// Invalid Raft messages that were dropped.
        raft_messages_rejected,
        /// Bytes flushed from the WAL to segments.
        destaged_bytes,
        /// Followers removed from the ISR of a Raft group led here.
        isr_shrinks,
        /// Followers added to the ISR of a Raft group led here.
        isr_expands,
        /// Times that producers had to wait for a lagging in-sync replica.
        replica_backpressure_waits,
        /// Transactions that coordinators on this node committed.
        transactions_committed,
        /// Transactions that coordinators on this node aborted, for any reason.
        transactions_aborted,
        /// Transactions that coordinators on this node aborted because they timed out.
        transactions_timed_out,
        /// Replicas that moved from one shard of this node to another.
        shard_moves,
        /// Partitions that continued without a majority of their replicas, while this node led the metadata.
        unclean_elections,
        /// Plans that the balancer has made on this node.
        balancer_plans,
        /// Reassignments that the balancer has begun on this node.
        balancer_moves,
        /// Reassignments of the balancer that it cancelled on this node.
        balancer_moves_cancelled,
        /// Bytes copied to this node for reassignments of the balancer.
        balancer_copied_bytes,
        /// Segments whose upload to the object store was committed.
        remote_uploaded_segments,
        /// Bytes of segments whose upload to the object store was committed.
        remote_uploaded_bytes,
        /// Uploaded segments that were released before their local retention, for a nearly full drive.
        remote_released_early_segments,
        /// Bytes read from the object store.
        remote_read_bytes,
        /// Expired segments and orphans deleted from the object store.
        remote_deleted_segments,
        /// Requests to the object store.
        remote_requests,
        /// Requests to the object store that failed or timed out.
        remote_request_errors,
        /// Requests to the object store without a response after five seconds.
        remote_slow_requests,
        /// Reads of remote segments that found an object corrupt or missing.
        remote_corrupt_objects,
        /// Indexes of remote segments that were rebuilt from the segments' records.
        remote_indexes_rebuilt,
        /// Offsets that an upload recorded as lost because no replica could read them.
        remote_lost_offsets,
        /// Checkpoints written.
        checkpoints,
        /// Segments removed by retention.
        segments_deleted,
        /// Reads of segments that failed.
        segment_read_errors,
        /// Corrupt segments rewritten from another replica.
        segments_repaired,
        /// Bytes of segments that the scrubber verified.
        scrubbed_bytes,
        /// Completed scrubber passes over the partitions of a shard.
        scrub_passes,
        /// Segments that the scrubber found corrupt or could not read.
        scrub_errors,
        /// Segments whose invalid indexes the scrubber rebuilt.
        indexes_rebuilt,
        /// Offsets that catch-up or reassignment skipped because no replica could supply them.
        copy_skipped_offsets,
        /// Bytes that catch-up copied while a Raft group needed it for a majority.
        catch_up_urgent_bytes,
        /// Times that a replica went offline.
        replica_failures,
        /// Offline replicas that were rebuilt.
        replicas_rebuilt,
        /// Bytes that compaction freed.
        compacted_bytes ;
    gauges:
        /// Open share sessions.
        share_sessions,
        /// Loaded share partitions.
        share_partitions,
        /// Partitions owned.
        partitions,
        /// Memory of the tail caches: their batches and the overhead of each.
        tail_cache_bytes,
        /// Memory of the read cache, which holds verified batches from segments.
        read_cache_bytes,
        /// Bytes not yet in segments.
        undestaged_bytes,
        /// Corrupt segments awaiting repair.
        segments_to_repair,
        /// Corrupt segments found in the last scrubber pass, or in the current one if more.
        scrub_corrupt_segments,
        /// Committed bytes that the slowest in-sync follower lacks, summed over groups led here.
        isr_lag_bytes,
        /// Raft groups that copy data which is no longer in their leader's log.
        raft_groups_catching_up,
        /// Voters of the metadata quorum, as far as this node knows.
        metadata_voters,
        /// Voters that the metadata quorum lacks to tolerate as many failures as intended.
        metadata_voters_missing,
        /// Replicas on this node that are offline.
        replicas_offline,
        /// Bytes in the spill logs of offline replicas.
        spill_bytes,
        /// Moves in the balancer's current plan; 0 except on the metadata leader.
        balancer_planned_moves,
        /// Percent by which the node or shard with the most leaders exceeds its fair share.
        balancer_leader_imbalance_percent,
        /// Percent by which the node or shard with the most traffic exceeds its fair share.
        balancer_traffic_imbalance_percent,
        /// Percent by which the node or shard with the most stored bytes exceeds its fair share.
        balancer_disk_imbalance_percent,
        /// Remote segments of the partitions led here.
        remote_segments,
        /// Bytes in the remote segments of the partitions led here.
        remote_bytes,
        /// Bytes in closed segments of partitions led here that are not uploaded yet.
        remote_upload_lag_bytes,
        /// Bytes held by the cache of remote segments.
        remote_cache_bytes,
        /// 1 while the last request to the object store has failed.
        remote_store_failing,
        /// 1 while the cluster's directory in the object store belongs to another history of the cluster, or has gone back in time.
        remote_store_conflict,
        /// Segments in the object store that the partitions led here do not list, and that are kept.
        remote_unknown_segments,
        /// Directories in the object store of topics that the cluster does not know, and that are kept.
        remote_unknown_topics,
        /// Remote segments of the partitions led here that the object store lacks.
        remote_missing_segments,
        /// Age of the oldest record that a restore would lack, among the tiered and backed-up partitions led here.
        backup_age_ms_max,
        /// How far that age exceeds millrace.backup.interval.ms, among the partitions that have one.
        backup_overdue_ms_max,
        /// Fetch sessions open.
        fetch_sessions,
        /// Producer states and fences held, one per producer and partition.
        producer_states,
        /// Transactions open on partitions led here, one per producer and partition.
        open_transactions,
        /// Age in milliseconds of the oldest transaction that is open on a partition led here.
        open_transaction_age_ms_max,
        /// Largest distance from last stable offset to high watermark on a partition led here.
        last_stable_offset_lag_max,
        /// Transactional ids coordinated by this node.
        transactional_ids,
        /// Consumer groups known.
        consumer_groups,
        /// Directories of log.dirs that have failed.
        log_dirs_offline,
        /// Directories of log.dirs whose partitions reject produce for lack of space.
        log_dirs_full,
        /// Replicas that are to move to another directory of this node.
        log_dir_moves,
        /// Directories with records that no replica holds, kept until an operator deletes them.
        stray_dirs,
        /// Copies that the WALs lack to reach millrace.wal.copies, or one on each directory.
        wal_copies_missing,
        /// Bytes free on the data directory's file system; the least, if there are several.
        disk_available_bytes,
        /// 1 while the node has withdrawn from the cluster because its writes do not complete.
        disk_stalled,
        /// 1 while produce is rejected because a drive is nearly full.
        disk_full ;
    latencies:
        /// Time from parsing a produce request until its response is ready.
        produce_latency,
        /// Time from parsing a fetch request until its response is ready, including long polls.
        fetch_latency,
}

/// The metrics of all shards of a node.
#[derive(Clone, Debug, Default)]
pub struct NodeMetrics {
    /// In shard order.
    pub shards: Arc<Vec<Arc<ShardMetrics>>>,
    /// The metrics that clients have pushed.
    pub client_series: Arc<telemetry::ExportedSeries>,
    /// The counters of the HTTP gateway.
    pub gateway: Arc<crate::GatewayMetrics>,
    /// Connects the readers of snapshots with their collector.
    pub snapshots: Arc<SnapshotExchange>,
    /// The image that shard 0 installed last, from which replica health is computed.
    image: Arc<Mutex<Option<Arc<Image>>>>,
}

impl NodeMetrics {
    /// Metrics for `count` shards.
    pub fn new(count: usize) -> NodeMetrics {
        let shards = (0..count).map(|_| Arc::new(ShardMetrics::default())).collect();
        NodeMetrics {
            shards: Arc::new(shards),
            client_series: Arc::default(),
            gateway: Arc::default(),
            snapshots: Arc::default(),
            image: Arc::default(),
        }
    }

    /// Records the image that shard 0 has installed.
    pub fn installed(&self, image: Arc<Image>) {
        if let Ok(mut newest) = self.image.lock() {
            *newest = Some(image);
        }
    }

    /// The newest image, once there is one.
    pub fn image(&self) -> Option<Arc<Image>> {
        self.image.lock().ok()?.clone()
    }

    /// Has the shards collect their topics and groups. Waits for as long as a shard is stalled.
    pub async fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshots.next().await
    }

    /// The last snapshot that anybody asked for.
    pub fn latest_snapshot(&self) -> Arc<Snapshot> {
        self.snapshots.latest()
    }

    /// The load of each shard.
    pub fn shard_stats(&self) -> Vec<ShardStats> {
        let stats = |(shard, metrics): (usize, &Arc<ShardMetrics>)| {
            let load = metrics.load.get().cloned().unwrap_or_default();
            let (stalls, stalled) = load.stalls();
            ShardStats {
                shard,
                busy: load.busy(),
                queue_depth: load.ready_tasks(),
                requests_in_flight: metrics.network.get().map_or(0, |it| it.calls_in_flight.get()),
                stalls,
                stalled,
                requests: metrics.requests.get(),
                partitions: metrics.partitions.get(),
                wal_sync: metrics.wal_sync.get(),
            }
        };
        self.shards.iter().enumerate().map(stats).collect()
    }

    /// The metrics of each served API, summed over shards.
    pub fn api_stats(&self) -> Vec<ApiStats> {
        let tables = || self.shards.iter().filter_map(|shard| shard.apis.get());
        let rows = 0..tables().next().map_or(0, |table| table.len());
        rows.map(|row| ApiStats::sum(tables().map(|table| &table[row]))).collect()
    }

    /// The bytes of batches that took the WAL for `reason`, summed over shards.
    pub fn wal_route_bytes(&self, reason: WalReason) -> u64 {
        self.shards.iter().map(|shard| shard.wal_route_bytes.of(reason).get()).sum()
    }

    /// The lag of each node that follows a Raft group led here.
    pub fn follower_lag(&self) -> BTreeMap<NodeId, FollowerLag> {
        let mut all = BTreeMap::<NodeId, FollowerLag>::new();
        for followers in self.shards.iter().filter_map(|shard| shard.follower_lag.lock().ok()) {
            followers.iter().for_each(|(node, lag)| all.entry(*node).or_default().include(*lag));
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_merge_into_one_distribution() {
        let metrics = NodeMetrics::new(2);
        metrics.shards[0].produce_latency.record(Duration::from_micros(100));
        metrics.shards[1].produce_latency.record(Duration::from_micros(300));
        metrics.shards[1].produce_latency.record(Duration::ZERO);
        let mut all = Histogram::<u32>::new_with_bounds(1, 60_000_000, 2).unwrap();
        for shard in metrics.shards.iter() {
            shard.produce_latency.merge_into(&mut all);
        }
        assert_eq!(all.len(), 3);
        assert!(all.max() >= 300);
    }

    #[test]
    fn every_metric_has_a_unique_name() {
        let m = ShardMetrics::default();
        m.requests.add(2);
        let mut names: Vec<_> = m.counters().iter().chain(&m.gauges()).map(|c| c.name).collect();
        names.extend(m.latencies().iter().map(|l| l.name));
        let all = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), all);
        let first = &m.counters()[0];
        assert_eq!((first.name, &*first.help, first.value), ("requests", "Requests handled", 2));
    }
}
