//! Check, in every run: whenever a node deletes or overwrites an acknowledged batch that nothing has
//! released, another valid copy exists.
//!
//! The disks report what each operation is about to destroy. A copy is a batch with intact bytes in a
//! segment or a WAL file of any node, in strays and spill logs too. A file is gone once it is renamed
//! for deletion. What faults destroy is not reported.

use super::stored::{self, Stored};
use super::topic_kind::TopicKind;
use super::{Cluster, TopicPartition};
use bytes::Bytes;
use runtime::sim::DiskObserver;
use runtime::time::sleep;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::time::Duration;

/// The position of a batch's magic byte. No broker changes what follows it.
const MAGIC: usize = 16;
/// The rest of the header, which identifies a batch.
const FINGERPRINT: Range<usize> = MAGIC + 1..61;
const BUCKET_INTERVAL: Duration = Duration::from_millis(100);

/// An acknowledged batch.
pub struct Watched {
    pub at: TopicPartition,
    pub base_offset: i64,
    pub values: Vec<u64>,
    records: Bytes,
    /// It was last found outside the WAL, whose copies are therefore obsolete.
    is_flushed: Cell<bool>,
}

impl Watched {
    pub fn next_offset(&self) -> i64 {
        self.base_offset + self.values.len() as i64
    }

    pub fn is_in(&self, content: &[u8]) -> bool {
        let mut found = memchr::memmem::find_iter(content, &self.records[FINGERPRINT]);
        found.any(|at| content[at..].starts_with(&self.records[FINGERPRINT.start..]))
    }
}

/// The acknowledged batches of a run.
#[derive(Default)]
pub struct LastCopies {
    by_fingerprint: RefCell<BTreeMap<Bytes, Rc<Watched>>>,
    bytes_max: Cell<usize>,
    /// The batches that the operation in progress destroys, with their files.
    threatened: RefCell<Vec<(Rc<Watched>, PathBuf)>>,
    /// The partition, node and base offset of each batch that [`LastCopies::hide`] was told of.
    hidden: RefCell<BTreeSet<(TopicPartition, usize, i64)>>,
}

impl LastCopies {
    /// Starts the check on all nodes of a run.
    pub fn watch(cluster: &Rc<Cluster>) {
        for (node, handle) in cluster.nodes.iter().enumerate() {
            let observer = Rc::new(Observer { cluster: Rc::downgrade(cluster), node });
            handle.with_disk(|disk| disk.observe(observer));
        }
    }

    pub fn acknowledged(
        &self,
        at: &TopicPartition,
        base_offset: i64,
        values: &[u64],
        records: &Bytes,
    ) {
        let (at, values, is_flushed) = (at.clone(), values.to_vec(), Cell::new(false));
        let batch = Watched { at, base_offset, values, records: records.clone(), is_flushed };
        self.bytes_max.set(self.bytes_max.get().max(records.len()));
        self.by_fingerprint.borrow_mut().insert(records.slice(FINGERPRINT), Rc::new(batch));
    }

    /// Stops watching the partitions of which a fault has destroyed every replica.
    pub fn forget(&self, is_lost: impl Fn(&TopicPartition) -> bool) {
        self.by_fingerprint.borrow_mut().retain(|_, batch| !is_lost(&batch.at));
    }

    /// Notes the batches in which a bit has just flipped on `node`, if their partition is being
    /// reassigned. That may have copied or read them already, so they still count as copies.
    pub fn hide(&self, cluster: &Cluster, node: usize, at: &TopicPartition, before: &Stored) {
        if cluster.is_reassigning(node, at) {
            let after = Stored::read(&cluster.nodes[node], at);
            let flipped = before.batches.difference(&after.batches);
            self.hidden.borrow_mut().extend(flipped.map(|offset| (at.clone(), node, *offset)));
        }
    }

    /// Notes that the flipped bits are restored.
    pub fn reveal(&self) {
        self.hidden.take();
    }

    fn is_hidden(&self, cluster: &Cluster, batch: &Watched) -> bool {
        self.hidden.borrow().iter().any(|(at, node, offset)| {
            (at, *offset) == (&batch.at, batch.base_offset)
                && !stored::segments(&cluster.nodes[*node], at).is_empty()
        })
    }

    /// Notes the batches of a file or an object that lose bytes in `range`.
    pub fn threaten(&self, path: &Path, content: &[u8], range: Range<usize>) {
        // A WAL file is overwritten from its start, so a batch loses its header first.
        let lookback = if is_wal(path) { MAGIC } else { self.bytes_max.get() };
        let searched = range.start.saturating_sub(lookback)..content.len().min(range.end + MAGIC);
        let known = self.by_fingerprint.borrow();
        for magic in memchr::memchr_iter(2, &content[searched.clone()]) {
            let Some(start) = (searched.start + magic).checked_sub(MAGIC) else { continue };
            let found = content[start..].get(FINGERPRINT).and_then(|it| known.get(it));
            if let Some(batch) = found
                && start + batch.records.len() > range.start
                && !(is_wal(path) && batch.is_flushed.get())
                && content[start + MAGIC..].starts_with(&batch.records[MAGIC..])
            {
                self.threatened.borrow_mut().push((batch.clone(), path.to_owned()));
            }
        }
    }

    /// Reports the first threatened batch that has no copy left. `culprit` has destroyed them.
    pub fn check(cluster: &Cluster, culprit: &str) {
        let mut threatened = cluster.last_copies.threatened.take();
        threatened.retain(|(batch, _)| !is_released(cluster, batch));
        let partitions: BTreeSet<_> = threatened.iter().map(|it| it.0.at.clone()).collect();
        for (topic, index) in partitions {
            retain_missing(cluster, &format!("/{topic}-{index}*.log"), &mut threatened);
        }
        threatened.retain(|(batch, _)| {
            batch.is_flushed.set(is_kept_otherwise(cluster, batch));
            !batch.is_flushed.get()
        });
        for pattern in ["/spill-*.log", "/uncommitted+*.log", "*.wal"] {
            retain_missing(cluster, pattern, &mut threatened);
        }
        threatened.retain(|(batch, path)| !(is_wal(path) && may_be_damaged(cluster, batch)));
        threatened.retain(|(batch, _)| !cluster.last_copies.is_hidden(cluster, batch));
        if let Some((batch, path)) = threatened.first() {
            let (at, offset, path) = (&batch.at, batch.base_offset, path.display());
            cluster.violation(format!(
                "{culprit} destroyed the last copy of {at:?} at {offset}, in {path}"
            ));
        }
    }
}

/// Watches an acknowledged batch, unless a power cut may take it, or compaction if it is aborted.
pub fn watch(cluster: &Cluster, at: &TopicPartition, base: i64, values: &[u64], records: &Bytes) {
    let is_transactional =
        record::BatchHeader::parse(records).is_ok_and(|it| it.is_transactional());
    let kind = TopicKind::of(&at.0);
    let is_durable = kind != TopicKind::Memory || cluster.plan.is_standalone();
    if is_durable && !(kind == TopicKind::Compacted && is_transactional) {
        cluster.last_copies.acknowledged(at, base, values, records);
    }
}

/// Checks the objects that nodes have deleted or replaced.
pub async fn watch_bucket(cluster: Rc<Cluster>) {
    loop {
        sleep(BUCKET_INTERVAL).await;
        let destroyed = std::mem::take(&mut cluster.store.state().destroyed);
        for (key, bytes) in destroyed.into_iter().filter(|(key, _)| !key.contains("/backup-")) {
            cluster.last_copies.threaten(Path::new(&key), &bytes, 0..bytes.len());
        }
        LastCopies::check(&cluster, "a request to the object store");
    }
}

/// The `retention` feature checks the limits itself.
fn is_released(cluster: &Cluster, batch: &Watched) -> bool {
    let deleted = cluster.deletions.borrow().get(&batch.at).map_or(0, |it| it.requested);
    batch.next_offset() <= deleted || TopicKind::of(&batch.at.0) == TopicKind::Retained
}

/// Whether its records are kept in another place or form than the files of the nodes have it.
fn is_kept_otherwise(cluster: &Cluster, batch: &Watched) -> bool {
    let kind = TopicKind::of(&batch.at.0);
    let deleted = cluster.deletion(&batch.at).requested;
    if kind != TopicKind::Compacted {
        let objects = &cluster.store.state().objects;
        // No consumer can read a backup.
        if objects.iter().any(|(key, it)| !key.contains("/backup-") && batch.is_in(it)) {
            return true;
        }
        if batch.base_offset >= deleted {
            return false;
        }
    }

    // Erasure rewrites the batch without its deleted records. So does compaction, which must keep
    // the records whose keys are unique.
    let is_needed = |(offset, value): &(i64, &u64)| match kind {
        TopicKind::Compacted => kind.has_unique_key(**value),
        _ => *offset >= deleted,
    };
    let mut needed: Vec<_> = (batch.base_offset..).zip(&batch.values).filter(is_needed).collect();
    for node in &cluster.nodes {
        if !needed.is_empty() {
            let stored = Stored::read(node, &batch.at);
            needed.retain(|(offset, value)| stored.values.get(offset) != Some(value));
        }
    }

    // An upload leaves the deleted records out too.
    let objects = &cluster.store.state().objects;
    let parts =
        objects.iter().filter(|(key, _)| key.ends_with(".log") && !key.contains("/backup-"));
    for (_, bytes) in parts {
        if !needed.is_empty() {
            let stored = Stored::of_part(bytes);
            needed.retain(|(offset, value)| stored.values.get(offset) != Some(value));
        }
    }
    needed.is_empty()
}

/// Whether a fault may have destroyed its copies in segments.
fn may_be_damaged(cluster: &Cluster, batch: &Watched) -> bool {
    let is_corrupt = |node| cluster.lasting.is_corrupt(&batch.at, node);
    cluster.corrupted.get() || (0..cluster.nodes.len()).any(is_corrupt)
}

/// Drops the batches that have a copy in a file that matches `pattern`.
fn retain_missing(cluster: &Cluster, pattern: &str, missing: &mut Vec<(Rc<Watched>, PathBuf)>) {
    for node in &cluster.nodes {
        if missing.is_empty() {
            return;
        }
        node.with_disk(|disk| {
            let mut files = disk.files(pattern);
            files.extend(disk.files(&format!("{pattern}.swap")));
            for path in files.iter().filter(|path| holds_copies(path)) {
                let is_missing = |batch: &Watched, content: &[u8]| {
                    batch.is_flushed.set(!is_wal(path));
                    !batch.is_in(content)
                };
                disk.inspect(path, |content| missing.retain(|it| is_missing(&it.0, content)));
            }
        });
    }
}

fn is_wal(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "wal")
}

fn holds_copies(path: &Path) -> bool {
    let path = path.to_string_lossy();
    [".log", ".log.swap", ".wal"].iter().any(|suffix| path.ends_with(suffix))
        && !["-delete/", "-future/", "/removed-"].iter().any(|part| path.contains(part))
}

struct Observer {
    cluster: Weak<Cluster>,
    node: usize,
}

impl DiskObserver for Observer {
    fn before(&self, path: &Path, content: &[u8], range: Range<usize>) {
        if let Some(cluster) = self.cluster.upgrade().filter(|_| holds_copies(path)) {
            cluster.last_copies.threaten(path, content, range);
        }
    }

    fn after(&self) {
        let is_due = |cluster: &Rc<Cluster>| !cluster.last_copies.threatened.borrow().is_empty();
        if let Some(cluster) = self.cluster.upgrade().filter(is_due) {
            LastCopies::check(&cluster, &format!("node {}", self.node));
        }
    }
}
