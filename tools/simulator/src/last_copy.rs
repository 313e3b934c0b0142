//! Check, in every run: whenever a node deletes or overwrites an acknowledged batch that nothing has
//! released, another valid copy exists.
//!
//! The disks report what each operation is about to destroy. A copy is a batch with intact bytes in a
//! segment or a WAL file of any node, in strays and spill logs too. A file is gone once it is renamed
//! for deletion. What faults destroy is not reported.

use crate::shared::TopicPartition;
use bytes::Bytes;
use runtime::sim::{DiskObserver, NodeHandle};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};

/// The position of a batch's magic byte. No broker changes what follows it.
const MAGIC: usize = 16;
/// The rest of the header, which identifies a batch.
const FINGERPRINT: Range<usize> = MAGIC + 1..61;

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

/// The run in which the check takes place.
pub trait Host {
    fn last_copies(&self) -> &LastCopies;
    fn nodes(&self) -> &[NodeHandle];
    /// Whether retention or a user may have released the batch.
    fn is_released(&self, batch: &Watched) -> bool;
    /// Whether its records are kept in another place or form than the files of the nodes have it.
    fn is_kept_otherwise(&self, batch: &Watched) -> bool;
    /// Whether a fault may have destroyed its copies in segments.
    fn may_be_damaged(&self, batch: &Watched) -> bool;
    fn report(&self, violation: String);
}

/// The acknowledged batches of a run.
#[derive(Default)]
pub struct LastCopies {
    by_fingerprint: RefCell<BTreeMap<Bytes, Rc<Watched>>>,
    bytes_max: Cell<usize>,
    /// The batches that the operation in progress destroys, with their files.
    threatened: RefCell<Vec<(Rc<Watched>, PathBuf)>>,
}

impl LastCopies {
    /// Starts the check on all nodes of a run.
    pub fn watch<H: Host + 'static>(host: &Rc<H>) {
        for (node, handle) in host.nodes().iter().enumerate() {
            let observer = Rc::new(Observer { host: Rc::downgrade(host), node });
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
    pub fn check(host: &impl Host, culprit: &str) {
        let mut threatened = host.last_copies().threatened.take();
        threatened.retain(|(batch, _)| !host.is_released(batch));
        let partitions: BTreeSet<_> = threatened.iter().map(|it| it.0.at.clone()).collect();
        for (topic, index) in partitions {
            retain_missing(host, &format!("/{topic}-{index}*.log"), &mut threatened);
        }
        threatened.retain(|(batch, _)| {
            batch.is_flushed.set(host.is_kept_otherwise(batch));
            !batch.is_flushed.get()
        });
        for pattern in ["/spill-*.log", "*.wal"] {
            retain_missing(host, pattern, &mut threatened);
        }
        threatened.retain(|(batch, path)| !(is_wal(path) && host.may_be_damaged(batch)));
        if let Some((batch, path)) = threatened.first() {
            let (at, offset, path) = (&batch.at, batch.base_offset, path.display());
            host.report(format!(
                "{culprit} destroyed the last copy of {at:?} at {offset}, in {path}"
            ));
        }
    }
}

/// Drops the batches that have a copy in a file that matches `pattern`.
fn retain_missing(host: &impl Host, pattern: &str, missing: &mut Vec<(Rc<Watched>, PathBuf)>) {
    for node in host.nodes() {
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

struct Observer<H> {
    host: Weak<H>,
    node: usize,
}

impl<H: Host> DiskObserver for Observer<H> {
    fn before(&self, path: &Path, content: &[u8], range: Range<usize>) {
        if let Some(host) = self.host.upgrade().filter(|_| holds_copies(path)) {
            host.last_copies().threaten(path, content, range);
        }
    }

    fn after(&self) {
        let is_due = |host: &Rc<H>| !host.last_copies().threatened.borrow().is_empty();
        if let Some(host) = self.host.upgrade().filter(is_due) {
            LastCopies::check(&*host, &format!("node {}", self.node));
        }
    }
}
