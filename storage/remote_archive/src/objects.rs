//! Waits for the responses of an object store, and names the object in its errors.

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;

use bytes::Bytes;
use remote_log::{CorruptObject, ObjectStore, Response, StoreError, read_until_valid};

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

/// A read that has been requested.
pub(crate) struct Read<'a> {
    store: &'a dyn ObjectStore,
    key: String,
    range: Option<Range<u64>>,
    response: Response<Bytes>,
}

impl<'a> Read<'a> {
    pub fn request(store: &'a dyn ObjectStore, key: &str, range: Option<Range<u64>>) -> Self {
        let response = store.get(key, range.clone());
        Read { store, key: key.to_owned(), range, response }
    }

    /// Waits for the response, and parses it. Invalid bytes are read again before they count as a loss.
    pub fn decode<T>(
        self,
        parse: impl Fn(Bytes) -> Result<T, CorruptObject>,
    ) -> Result<T, ArchiveError> {
        let Read { store, key, range, response } = self;
        let requested = Cell::new(Some(response));
        let read = || requested.take().unwrap_or_else(|| store.get(&key, range.clone()));

        let corruption = Cell::new(None);
        let decode = |bytes| parse(bytes).map_err(|error| corruption.set(Some(error))).ok();
        let decoded = block_on(read_until_valid(&key, read, decode));

        match (decoded, corruption.take()) {
            (Ok(Some(value)), _) => Ok(value),
            (Ok(None), Some(source)) => Err(ArchiveError::Corrupt { key, source }),
            (Ok(None), None) => Err(ArchiveError::Store { key, source: StoreError::NotFound }),
            (Err(source), _) => Err(ArchiveError::Store { key, source }),
        }
    }
}

/// Reads a whole object, and parses it.
pub(crate) fn decode<T>(
    store: &dyn ObjectStore,
    key: &str,
    parse: impl Fn(Bytes) -> Result<T, CorruptObject>,
) -> Result<T, ArchiveError> {
    Read::request(store, key, None).decode(parse)
}

/// Requests small objects, a few ahead of the caller.
pub(crate) fn get_all<'a>(
    store: &'a dyn ObjectStore,
    keys: &'a [String],
) -> impl Iterator<Item = Read<'a>> {
    let request = move |key: &String| Read::request(store, key, None);
    keys.chunks(READS_MAX).flat_map(move |keys| Vec::from_iter(keys.iter().map(request)))
}
