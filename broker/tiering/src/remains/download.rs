//! Gives an elected replica the records that only the store has, and forecasts that for a plan.
//!
//! Lives on: the shard that owns the partition; any shard forecasts.
//!
//! Invariants:
//! - A replica with records is only extended, and never across a lost block: a marker may be in it.
//! - Records before the reported log start offset, which only restore points keep, never return.
//! - An upload that the partition does not continue with stays in the store. One after its end is
//!   unknown to the next leader. One before its start would pass for expired, so it gets a marker.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use cluster::{Peers, Stored, SurveyStore};
use futures_util::future::{join_all, try_join_all};
use local_store::log::LeaderEpochs;
use metadata::PartitionId;
use record::BatchHeader;
use recovery::{CopyError, ElectedReplica};
use remote_log::{Manifest, RemoteChange, RemoteSegment, SegmentName, StoreError};
use replica::{Obsolete, Partition};
use runtime::sync::Semaphore;
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep, timeout, wall_clock_ms};

use super::chain::Chain;
use super::markers::end_decided_transactions;
use crate::bucket::Bucket;
use crate::catalog::newest_manifest;
use crate::state::change_remote;
use crate::store::Store;

/// The partitions, or the indexes of one, that are read at a time.
const REQUESTS_MAX: usize = 32;
/// A plan takes the remaining partitions for unreadable once failed reads have cost this much time.
const FORECAST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long one reading of the manifest serves the partitions of a recovery.
const MANIFEST_LIFETIME: Duration = Duration::from_secs(5);

pub(super) fn failed(error: StoreError) -> CopyError {
    CopyError::Invalid(format!("cannot read the object store: {error}"))
}

/// The last log start offset that a leader has reported to the store's manifest.
#[derive(Clone, Copy)]
struct ReportedLogStart(i64);

impl Obsolete for ReportedLogStart {
    fn end_offset(&self) -> i64 {
        self.0
    }
}

/// Reads what lost replicas have uploaded.
pub(crate) struct Downloader {
    store: Rc<Store>,
    manifest: Rc<RefCell<Option<Manifest>>>,
    reading_manifest: Semaphore,
}

impl Downloader {
    pub fn new(store: &Rc<Store>, peers: &Peers) -> Rc<Downloader> {
        let part = Rc::new(context::part!(Downloader: store; manifest: Rc::default(),
            reading_manifest: Semaphore::new(1)));
        peers.register(&part, async |SurveyStore(asked), part| part.forecast(&asked).await);
        part
    }

    async fn forecast(&self, asked: &[(PartitionId, i64)]) -> Vec<Stored> {
        let (mut found, mut wasted) = (Vec::new(), Duration::ZERO);
        for asked in asked.chunks(REQUESTS_MAX) {
            let reads = asked.iter().map(|&(id, end)| async move {
                let Ok(Ok(remains)) = timeout(FORECAST_TIMEOUT, self.find(id)).await else {
                    return Stored::Unreadable;
                };
                let remains = remains.filter(|it| it.extends(end, end == 0));
                remains.map_or(Stored::Nothing, |it| Stored::Until(it.chain.end()))
            });
            let began = Instant::now();
            let read = join_all(reads).await;
            if read.contains(&Stored::Unreadable) {
                wasted += began.elapsed();
            }
            found.extend(read);
            if wasted >= FORECAST_TIMEOUT {
                break;
            }
        }
        found.resize(asked.len(), Stored::Unreadable);
        found
    }

    async fn find(&self, id: PartitionId) -> Result<Option<Remains>, StoreError> {
        let Some((bucket, dir)) = self.store.locate(id) else { return Ok(None) };
        let reported = self.log_start(&bucket, id).await?;
        let log_start = reported.end_offset();
        let chain = Chain::find(&bucket, &dir, log_start).await?;
        Ok(chain.map(|chain| Remains { bucket, chain, reported, log_start }))
    }

    /// The last log start offset that a leader of the partition has reported.
    async fn log_start(
        &self,
        bucket: &Bucket,
        id: PartitionId,
    ) -> Result<ReportedLogStart, StoreError> {
        let _lock = self.reading_manifest.acquire(1).await;
        if self.manifest.borrow().is_none() {
            self.manifest.replace(Some(newest_manifest(bucket).await?));
            let manifest = self.manifest.clone();
            let expire = async move {
                sleep(MANIFEST_LIFETIME).await;
                manifest.take();
            };
            task::spawn(Class::Background, expire).detach();
        }
        let manifest = self.manifest.borrow();
        let reported = manifest.as_ref().and_then(|it| it.partition(id.topic.0, id.index));
        Ok(ReportedLogStart(reported.map_or(0, |it| it.start_offset)))
    }

    /// See [`recovery::RemoteLogSource::download`].
    pub async fn download(&self, replica: &mut ElectedReplica) -> Result<(), CopyError> {
        let id = replica.partition().id;
        let Some((bucket, dir)) = self.store.locate(id) else { return Ok(()) };
        let reported = self.log_start(&bucket, id).await.map_err(failed)?;
        drop_deleted_segments(replica.partition(), reported);
        let Some(mut remains) = self.find(id).await.map_err(failed)? else {
            return skip_deleted_uploads(&bucket, &dir, replica, reported).await;
        };
        let (start, end, is_new) = {
            let state = replica.partition().state();
            (state.earliest_offset(), state.high_watermark(), state.is_adding())
        };
        if !is_new {
            remains.log_start = remains.log_start.max(start);
        }
        // A download would overwrite the extents of a tail that has more than the store.
        let is_in_tail = replica.last_uncommitted().is_some_and(|batch| {
            let last = remains.chain.last();
            batch.next_offset() > last.end_offset
                && batch.partition_leader_epoch >= last.leader_epoch
        });
        if remains.extends(end, start == end) && !is_in_tail {
            if remains.chain.is_tiered && remains.is_void(replica.partition()) {
                remains.list_segments(replica.partition(), remains.chain.end()).await?;
                replica.skip_to(remains.chain.end(), &remains.reported).await?;
            } else {
                remains.append_records(replica).await?;
                let reached = replica.partition().state().high_watermark();
                if remains.chain.is_tiered && reached > end {
                    remains.list_segments(replica.partition(), reached).await?;
                }
            }
            let (partition, to) =
                (replica.partition(), replica.partition().state().high_watermark());
            tracing::info!(
                partition = partition.name(),
                from = end,
                to,
                "recovered records from the object store"
            );
        }
        end_decided_transactions(&remains.bucket, &remains.chain, replica).await?;
        if is_new && !remains.chain.is_tiered {
            replica.partition().delete_records(&remains.reported);
        }
        remains.keep_skipped(replica).await
    }
}

/// Drops the remote segments whose deletion an elected replica has missed.
fn drop_deleted_segments(partition: &Partition, reported: ReportedLogStart) {
    let (is_tiered, local_start) = {
        let state = partition.state();
        (state.cold_end().is_some(), state.log_start_offset())
    };
    if is_tiered {
        change_remote(partition, |remote| remote.advance_start(reported.0.min(local_start)));
    }
}

/// Starts a new replica after the uploads in `dir`, if all their records are deleted. At offset 0, it
/// would make them the partition's records again.
async fn skip_deleted_uploads(
    bucket: &Bucket,
    dir: &str,
    replica: &mut ElectedReplica,
    reported: ReportedLogStart,
) -> Result<(), CopyError> {
    let is_new = {
        let state = replica.partition().state();
        state.is_adding() && state.high_watermark() < reported.0
    };
    let names = if is_new { bucket.list(dir).await.map_err(failed)? } else { Vec::new() };
    if !names.is_empty() {
        replica.skip_to(reported.0, &reported).await?;
    }
    if names.iter().any(|name| SegmentName::parse(name).is_some()) {
        change_remote(replica.partition(), |remote| remote.begin(reported.0));
    }
    Ok(())
}

/// What the store has of one partition.
struct Remains {
    bucket: Bucket,
    chain: Chain,
    reported: ReportedLogStart,
    /// The later of that offset and the start of a replica that has records.
    log_start: i64,
}

impl Remains {
    /// Whether the chain continues a replica that ends at `end`.
    fn extends(&self, end: i64, is_empty: bool) -> bool {
        end < self.chain.end() && (is_empty || end <= self.log_start || end >= self.chain.start())
    }

    /// Whether the replica has no record after the log start offset.
    fn is_void(&self, partition: &Partition) -> bool {
        let state = partition.state();
        state.high_watermark() <= state.earliest_offset().max(self.log_start)
    }

    async fn append_records(&self, replica: &mut ElectedReplica) -> Result<(), CopyError> {
        let Remains { bucket, chain: Chain { dir, segments, .. }, .. } = self;
        let from = replica.partition().state().high_watermark().max(self.log_start);
        for &name in segments.iter().filter(|name| name.end_offset > from) {
            let index = match bucket.read_index(dir, name).await.map_err(failed)? {
                Some(index) => index,
                None if self.is_void(replica.partition()) => continue,
                None => return Ok(()),
            };
            for (nth, block) in index.blocks.iter().enumerate().skip(index.block_of(from)) {
                let batches = match block.is_lost() {
                    true => None,
                    false => bucket.read_block(dir, name, *block).await.map_err(failed)?,
                };
                let is_void = self.is_void(replica.partition());
                if let Some(first) = batches.as_ref().and_then(|it| first_after(it, from))
                    && is_void
                {
                    let start = index.offsets_of(nth).start.max(from);
                    replica.skip_to(start.min(first.base_offset), &self.reported).await?;
                }
                match batches.filter(|it| continues(replica.partition(), it)) {
                    Some(batches) => replica.append(&batches, block.end_offset).await?,
                    None if is_void => {}
                    None => return Ok(()),
                }
            }
        }
        Ok(())
    }

    /// Adds the chain's segments up to `end` to the remote log. Segments that do not adjoin the
    /// listed ones are left to the next leader, which compares them with its own records.
    async fn list_segments(&self, partition: &Partition, end: i64) -> Result<(), CopyError> {
        let is_void = self.is_void(partition);
        let listed_end = partition.state().cold_end().filter(|_| !is_void);
        // A replica with records keeps its own log start offset.
        let log_start = if is_void { self.log_start } else { partition.state().earliest_offset() };
        let from = listed_end.unwrap_or(log_start);
        let mut names = self.chain.segments.clone();
        names.retain(|name| from < name.end_offset && name.end_offset <= end);
        let adjoins = |first: &SegmentName| match listed_end {
            Some(listed_end) => first.base_offset == listed_end,
            None => is_void || first.base_offset <= from,
        };
        if !names.first().is_some_and(adjoins) {
            names.clear();
        }
        let (mut segments, mut epochs) = (Vec::new(), LeaderEpochs::default());
        for names in names.chunks(REQUESTS_MAX) {
            let described = try_join_all(names.iter().map(|name| self.describe(*name))).await;
            for (segment, starts) in described.map_err(failed)? {
                starts.into_iter().for_each(|(epoch, start)| _ = epochs.assign(epoch, start));
                segments.push(segment);
            }
        }
        change_remote(partition, |remote| {
            if is_void {
                remote.apply(RemoteChange::Clear { version: remote.version() + 1 });
            }
            for segment in segments {
                let version = remote.version() + 1;
                remote.apply(RemoteChange::Add { version, log_start, segment });
            }
            remote.begin(end);
        });
        partition.merge_epochs(&epochs);
        Ok(())
    }

    /// A segment as its upload would have listed it, with its leader epochs.
    async fn describe(
        &self,
        name: SegmentName,
    ) -> Result<(RemoteSegment, Vec<(i32, i64)>), StoreError> {
        let (index, now_ms) =
            (self.bucket.read_index(&self.chain.dir, name).await?, wall_clock_ms());
        let blocks = || index.iter().flat_map(|index| &index.blocks);
        let max_timestamp = blocks().map(|block| block.max_timestamp).max().unwrap_or(now_ms);
        let bytes = blocks().map(|block| u64::from(block.bytes)).reduce(|sum, it| sum + it);
        let index_bytes = index.as_ref().map_or(0, |it| remote_log::encode_object(it).len());
        let segment = RemoteSegment {
            name,
            bytes: bytes.unwrap_or(self.chain.uploads[&name].bytes).try_into().unwrap_or(u32::MAX),
            index_bytes: index_bytes.try_into().unwrap_or(u32::MAX),
            max_timestamp,
            largest_ms: if max_timestamp < 0 { now_ms } else { max_timestamp.min(now_ms) },
        };
        Ok((segment, index.map(|it| it.epochs).unwrap_or_default()))
    }

    /// Marks the uploads with records between the log start offset and the replica's start.
    async fn keep_skipped(&self, replica: &ElectedReplica) -> Result<(), CopyError> {
        let Chain { dir, is_tiered, uploads, .. } = &self.chain;
        let start = replica.partition().state().earliest_offset();
        let skipped = uploads.keys().filter(|it| it.base_offset.max(self.log_start) < start);
        let mut dirs = Vec::from_iter(skipped.map(|it| match is_tiered {
            true => it.dir(dir),
            false => dir.clone(),
        }));
        dirs.dedup();
        if !dirs.is_empty() {
            // A download that is repeated after a crash does not read a marked generation.
            replica.checkpoint().await?;
        }
        for dir in dirs {
            self.bucket.keep(&dir).await.map_err(failed)?;
        }
        Ok(())
    }
}

/// The first of the batches that ends after `offset`.
fn first_after(batches: &Bytes, offset: i64) -> Option<BatchHeader> {
    let mut headers = record::batches(batches).map_while(Result::ok).map(|batch| batch.header);
    headers.find(|header| header.next_offset() > offset)
}

/// Whether the batches are of the replica's history. Those from before an earlier unclean election
/// have a lower leader epoch than the records that replaced them.
fn continues(partition: &Partition, batches: &Bytes) -> bool {
    let state = partition.state();
    let (end, epoch) = (state.high_watermark(), state.epochs().latest().map(|it| it.epoch));
    first_after(batches, end).is_none_or(|first| {
        first.records_count == 0
            || first.base_offset >= end && Some(first.partition_leader_epoch) >= epoch
    })
}
