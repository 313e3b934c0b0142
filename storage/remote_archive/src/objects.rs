//! Waits for the responses of an object store, and names the object in its errors.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;

use bytes::Bytes;
use remote_log::{CorruptObject, ObjectStore, Response, StoreError};

/// Small objects that are requested at a time.
const READS_MAX: usize = 16;

/// Why a bucket cannot be read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ArchiveError {
    /// A request failed.
    #[error("cannot read {key} in the object store: {source}")]
    Store {
        /// The object or directory.
        key: String,
        /// The store's error.
        source: StoreError,
    },
    /// An object is corrupt.
    #[error("the object {key} is corrupt: {source}")]
    Corrupt {
        /// The object.
        key: String,
        /// What is wrong with it.
        source: CorruptObject,
    },
    /// These offsets or later ones were uploaded, and no object has these.
    #[error("no object below {dir} has valid records for them")]
    Lost {
        /// The partition's directory.
        dir: String,
    },
    /// It is unknown how a transaction ended.
    #[error("its marker may be among the lost records at offset {offset}")]
    Undecided {
        /// The first of the lost offsets.
        offset: i64,
    },
    /// Records of that time may have been replaced by later ones.
    #[error("the store has it only after a later compaction, so it may lack keys")]
    Compacted,
    /// The restore point has the offsets of an earlier one.
    #[error("its leader did not report its offsets for this restore point")]
    Unconfirmed,
    /// The store may have other records at the offsets of the restore point.
    #[error("it lost records after this restore point, and has used their offsets again")]
    Forked,
    /// It is unknown whether a transaction committed before the restore point.
    #[error("it was open at this restore point, and the store lacks its marker")]
    MarkerMissing,
    /// Records cannot be restored, and may not be skipped.
    #[error("cannot restore {what}: {source}")]
    DataLoss {
        /// The records.
        what: String,
        /// The reason.
        source: Box<ArchiveError>,
    },
}

impl ArchiveError {
    /// Whether something is corrupt or missing, so that a retry does not help.
    pub fn is_data_loss(&self) -> bool {
        !matches!(self, Self::Store { source: StoreError::Failed(_), .. })
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Blocks until the request for `key` has ended.
pub(crate) fn wait<T>(key: &str, response: Response<T>) -> Result<T, ArchiveError> {
    block_on(response).map_err(|source| ArchiveError::Store { key: key.into(), source })
}

/// Blocks until a future that awaits only the store has ended.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    let mut future = std::pin::pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(outcome) => return outcome,
            Poll::Pending => std::thread::park(),
        }
    }
}

/// The names in a directory.
pub(crate) fn list(store: &dyn ObjectStore, dir: &str) -> Result<Vec<String>, ArchiveError> {
    wait(&format!("{dir}/"), store.list(dir))
}

/// Waits for the response to a read of `key`, and parses it.
pub(crate) fn decode<T>(
    key: &str,
    response: Response<Bytes>,
    parse: impl FnOnce(Bytes) -> Result<T, CorruptObject>,
) -> Result<T, ArchiveError> {
    parse(wait(key, response)?).map_err(|source| ArchiveError::Corrupt { key: key.into(), source })
}

/// Requests small objects, a few ahead of the caller.
pub(crate) fn get_all<'a>(
    store: &'a dyn ObjectStore,
    keys: &'a [String],
) -> impl Iterator<Item = (&'a str, Response<Bytes>)> {
    let get = move |key: &'a String| (key.as_str(), store.get(key, None));
    keys.chunks(READS_MAX).flat_map(move |keys| keys.iter().map(get).collect::<Vec<_>>())
}
