//! Check: `millrace restore` reads from a bucket what consumers have read from the cluster.
//! Whichever objects are lost, it gives no aborted record, and leaves no hole without saying so.
//!
//! It runs the command's reader on copies of the bucket. The feature `topic-copy` covers the
//! loading of those batches into a cluster.

use std::collections::BTreeMap;
use std::future::ready;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use record::{BatchView, EndTxnMarker};
use remote_archive::{Archive, ArchiveError, ArchivedPartition, PointInTime};
use remote_log::{Layout, ObjectStore, Response, StoreError};

use super::contents::{Contents, Isolation, offset_of};
use super::damage::{Damage, Objects};
use super::store::State;
use super::workload::LATEST_TIERED;
use crate::cluster::client::Client;
use crate::cluster::partition_view::EARLIEST;
use crate::cluster::topic_kind::TopicKind;
use crate::cluster::{Cluster, TopicPartition};

/// Restores the tiered topic from the bucket as it is, and as it was at some time during the faults.
/// Then checks the backups of the other topics.
pub async fn check_tiered_topic(cluster: &Rc<Cluster>) -> Result<(), String> {
    let (at, mut client) = ((TopicKind::Tiered.name().to_owned(), 0), Client::new(cluster));
    let committed = Contents::fetch(cluster, &at, Isolation::Committed).await?;
    let start = offset_of(&mut client, &at, EARLIEST).await;
    let uploaded_end = offset_of(&mut client, &at, LATEST_TIERED).await + 1;
    let expected = Expected { at: &at, committed: &committed, start };
    let (objects, earlier) = {
        let state = cluster.store.state();
        (state.objects.clone(), state.earlier.clone())
    };
    let intact = restore(&objects, &at, false).map_err(|it| format!("a restore failed: {it}"))?;
    if start < uploaded_end && intact.offsets.end < uploaded_end {
        return Err(format!("a restore of {at:?} gave {:?} of ..{uploaded_end}", intact.offsets));
    }
    expected.check(&earlier)?;
    expected.check_with_damage(cluster, &objects)?;
    super::backup::check(cluster).await
}

/// What consumers have read from a partition.
pub struct Expected<'a> {
    pub at: &'a TopicPartition,
    pub committed: &'a Contents,
    /// The log start offset at that time.
    pub start: i64,
}

impl Expected<'_> {
    /// Restores the bucket as it is, and with each kind of damage.
    pub fn check_with_damage(&self, cluster: &Cluster, objects: &Objects) -> Result<(), String> {
        let intact = self.check(objects)?;
        let Some(dir) = directory(objects, self.at) else { return Ok(()) };
        for damage in Damage::ALL {
            let mut objects = objects.clone();
            damage.apply(cluster, &mut objects, &dir);
            let restored = self.check(&objects).map_err(|it| format!("{it}\n{damage:?}"))?;
            if damage == Damage::Nothing && intact.is_some() && restored != intact {
                return Err(format!("lost indexes changed the restore of {:?}", self.at));
            }
            cluster.mark(match restored {
                Some(_) => "a damaged bucket was restored in full",
                None => "a restore skipped lost records",
            });
        }
        Ok(())
    }

    /// Restores with and without `--allow-data-loss`. Returns the result if it needs no such flag.
    pub fn check(&self, objects: &Objects) -> Result<Option<Restored>, String> {
        let Expected { at, committed, start } = *self;
        let restored = restore(objects, at, true);
        let restored = restored.map_err(|it| format!("--allow-data-loss did not skip: {it}"))?;
        if let Some(offset) = restored.committed.first_missing_from(committed, start..) {
            return Err(format!("a restore of {at:?} commits a wrong batch at offset {offset}"));
        }
        match restore(objects, at, false) {
            Err(_) if restored.has_skipped => return Ok(None),
            Ok(strict) if strict == restored => {}
            _ => return Err(format!("--allow-data-loss changes a restore of {at:?} silently")),
        }
        let decided = restored.offsets.start..restored.stable_end;
        let present = restored.committed.trimmed_at(start);
        match committed.trimmed_at(start).first_missing_from(&present, decided) {
            Some(offset) => Err(format!("a restore of {at:?} silently lacks offset {offset}")),
            None => Ok(Some(restored)),
        }
    }
}

/// A partition after a restore.
#[derive(Default, PartialEq, Eq)]
pub struct Restored {
    pub offsets: Range<i64>,
    /// The first offset of the transactions that the promotion aborts, or the end.
    stable_end: i64,
    pub committed: Contents,
    has_skipped: bool,
}

/// Nothing is restored if the bucket has no catalog with the topic yet.
pub fn restore(
    objects: &Objects,
    at: &TopicPartition,
    allows_data_loss: bool,
) -> Result<Restored, ArchiveError> {
    let Some(mut archive) = open(objects) else { return Ok(Restored::default()) };
    if allows_data_loss {
        archive.allow_data_loss();
    }
    let Some(topic) = archive.catalog.topics.iter().find(|topic| topic.name == at.0) else {
        return Ok(Restored::default());
    };
    let partition = &archive.partitions(topic, &archive.offsets()?.0)?[at.1 as usize];
    read(&archive, partition, None)
}

/// Restores a partition that may have been cut at `until`.
pub fn read(
    archive: &Archive,
    partition: &ArchivedPartition,
    until: Option<&PointInTime>,
) -> Result<Restored, ArchiveError> {
    let (mut committed, mut open) = (Contents::default(), BTreeMap::<i64, Vec<_>>::new());
    let (mut reader, mut batches) = (archive.read(partition, partition.start_offset), Vec::new());
    while let Some(batch) = reader.next_batch()? {
        batches.push(until.map_or(batch.clone(), |until| until.adjust(batch)));
    }
    for batch in batches.iter().map(|bytes| BatchView::parse(bytes).expect("a whole batch")) {
        let producer_id = batch.header.producer_id;
        if let Some(marker) = EndTxnMarker::of(batch.bytes()) {
            let ended = open.remove(&producer_id).into_iter().flatten();
            ended.filter(|_| marker.commit).for_each(|batch| committed.add(&batch));
        } else if batch.header.is_transactional() {
            open.entry(producer_id).or_default().push(batch);
        } else {
            committed.add(&batch);
        }
    }
    let open_starts = open.values().map(|batches| batches[0].header.base_offset);
    Ok(Restored {
        offsets: partition.start_offset..partition.end_offset,
        stable_end: open_starts.fold(partition.end_offset, i64::min),
        committed,
        has_skipped: !archive.take_skipped().is_empty(),
    })
}

pub fn open(objects: &Objects) -> Option<Archive> {
    let directory = objects.keys().find_map(|key| key.strip_suffix("/catalog/topics"))?;
    let copy = BucketCopy(State { objects: objects.clone(), ..State::default() });
    Some(Archive::open(Arc::new(copy), directory).expect("no fault hits the catalog"))
}

/// The partition's directory, once the catalog has its topic.
pub fn directory(objects: &Objects, at: &TopicPartition) -> Option<String> {
    let archive = open(objects)?;
    let topic = archive.catalog.topics.iter().find(|topic| topic.name == at.0)?;
    Some(Layout(archive.directory()).partition(topic.id, at.1))
}

/// A bucket that responds at once, because the reader blocks its thread.
#[derive(Debug)]
struct BucketCopy(State);

impl ObjectStore for BucketCopy {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Bytes> {
        let Range { start, end } = range.unwrap_or(0..u64::MAX);
        let slice = |it: &Bytes| it.slice(it.len().min(start as usize)..it.len().min(end as usize));
        Box::pin(ready(self.0.objects.get(key).map(slice).ok_or(StoreError::NotFound)))
    }

    fn list(&self, dir: &str) -> Response<Vec<String>> {
        Box::pin(ready(Ok(self.0.list(dir))))
    }

    fn list_objects(&self, dir: &str) -> Response<Vec<(String, u64)>> {
        Box::pin(ready(Ok(self.0.list_objects(dir))))
    }

    fn put(&self, key: &str, _: Vec<Bytes>) -> Response<()> {
        panic!("a restore wrote {key}")
    }

    fn delete_dir(&self, dir: &str) -> Response<()> {
        panic!("a restore deleted {dir}")
    }
}
