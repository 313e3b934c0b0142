//! What the logs of one shard share: open files, the read cache, the reaper, and the file systems.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use runtime::sync::Notify;

use super::open_files::OpenFiles;
use super::partition_metadata::TopicId;
use super::read_cache::ReadCache;
use super::reaper::Reaper;
use super::removal::RenameReason;
use super::sync_together::SYNCFS_LOGS_MIN;
use super::volumes::Volume;

type TopicDeletion = Box<dyn Fn(TopicId) -> Option<RenameReason>>;

/// State shared by the logs of one shard.
pub struct LogStore {
    pub(super) files: Rc<OpenFiles>,
    /// Verified batches for consumers. It keeps none until it is given a capacity.
    pub read_cache: ReadCache,
    pub(super) reaper: Rc<Reaper>,
    pub(super) next_log: Cell<u64>,
    pub(super) syncfs_logs_min: usize,
    /// The open data directories whose file system can be synced as a whole.
    pub(super) volumes: RefCell<Vec<Rc<Volume>>>,
    pub(super) has_several_drives: Cell<bool>,
    /// Whether the deletion of a topic is known to be committed.
    pub(super) deletion_of_topic: OnceCell<TopicDeletion>,
    /// A smaller batch never begins a run of extents; `None` if none are written.
    pub(super) extent_batch_bytes_min: Cell<Option<usize>>,
    /// Whether the format version allows freeing a segment in place.
    pub(super) allows_holes: Cell<bool>,
    /// Notified when a directory is set aside or one that was is deleted.
    pub(super) strays_changed: Notify,
    /// Cloned by each log that is moving records to a stray.
    pub(super) setting_aside: Rc<()>,
}

/// Limits of a [`LogStore`].
#[derive(Clone, Debug)]
pub struct LogStoreOptions {
    /// The maximum number of open segment files on the shard.
    pub open_files_max: usize,
    /// A file unused for this long is closed within twice this time. Must exceed the time that
    /// writes wait for their sync: the kernel may forget a write error once the file is closed.
    pub close_idle_after: Duration,
    /// The number of dirty logs from which one `syncfs` is used ([`LogStore::sync_all`]).
    pub syncfs_logs_min: usize,
}

impl Default for LogStoreOptions {
    fn default() -> LogStoreOptions {
        LogStoreOptions {
            open_files_max: 1024,
            close_idle_after: Duration::from_secs(30),
            syncfs_logs_min: SYNCFS_LOGS_MIN,
        }
    }
}

impl LogStore {
    /// Creates a shard's store, and starts the background tasks that remove deleted files and close
    /// idle ones.
    pub fn new(options: LogStoreOptions) -> Rc<LogStore> {
        Rc::new(LogStore {
            files: OpenFiles::start(options.open_files_max, options.close_idle_after),
            read_cache: ReadCache::new(options.open_files_max),
            reaper: Reaper::start(),
            next_log: Cell::new(0),
            syncfs_logs_min: options.syncfs_logs_min,
            volumes: RefCell::default(),
            has_several_drives: Cell::new(false),
            deletion_of_topic: OnceCell::new(),
            extent_batch_bytes_min: Cell::new(None),
            allows_holes: Cell::new(false),
            strays_changed: Notify::new(),
            setting_aside: Rc::new(()),
        })
    }

    /// Lets retention free a segment in place. Older releases would append after the hole.
    pub fn allow_holes(&self) {
        self.allows_holes.set(true);
    }

    /// The number of open segment files.
    pub fn open_files(&self) -> usize {
        self.files.len()
    }

    /// The number of files and directories waiting to be removed.
    pub fn files_to_remove(&self) -> usize {
        self.reaper.waiting()
    }
}
