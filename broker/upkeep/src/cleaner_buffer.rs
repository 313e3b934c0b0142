//! Lends the node's `log.cleaner.dedupe.buffer.size` to the cleaners of its shards.
//!
//! Lives on: the metadata shard grants, in order of arrival. A pass takes what its dirty records
//! need, so small passes run concurrently and a large one may have the whole buffer. An equal split
//! was rejected: with 32 shards, a log with a few million keys would need dozens of passes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use context::{Images, MemoryShare, Router, ShardContext, Sharded};
use local_store::cleaner::OffsetMap;
use metadata::METADATA_SHARD;
use runtime::shards::ShardId;
use runtime::sync::{Permit, Semaphore};

/// The buffer is lent in this many parts, so that its size can change meanwhile.
const PARTS: usize = 1024;

/// The grants of the buffer, on the metadata shard.
pub(crate) struct Grants {
    parts: Semaphore,
    granted: RefCell<BTreeMap<ShardId, Permit>>,
}

impl Default for Grants {
    fn default() -> Grants {
        Grants { parts: Semaphore::new(PARTS), granted: RefCell::default() }
    }
}

/// A shard's access to the buffer.
pub(crate) struct CleanerBuffer {
    pub shard: ShardContext,
    pub images: Images,
    pub grants: Grants,
}

impl Sharded for CleanerBuffer {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

impl CleanerBuffer {
    /// Runs `pass` with the size of a key map for `keys` keys, or of the whole buffer if that is less.
    /// One call at a time per shard.
    pub async fn lend<T>(self: &Rc<Self>, keys: u64, pass: impl AsyncFnOnce(usize) -> T) -> T {
        let memory = &self.shard.node.memory;
        let total = self
            .images
            .settings()
            .cleaner_buffer_bytes
            .min(memory.bytes(MemoryShare::Cleaner))
            .max(1);
        let bytes = OffsetMap::bytes_for(keys).min(total);
        let (id, parts) = (self.shard.id, bytes.div_ceil(total.div_ceil(PARTS)));
        let grant = move |there: Rc<Self>| async move {
            // The permit of a pass that was cancelled.
            there.grants.granted.borrow_mut().remove(&id);
            let permit = there.grants.parts.acquire(parts).await;
            there.grants.granted.borrow_mut().insert(id, permit);
        };
        self.on(METADATA_SHARD, grant).await;
        let reservation = memory.reserve(MemoryShare::Cleaner, bytes);
        let result = pass(bytes).await;
        drop(reservation);
        self.send_to(METADATA_SHARD, move |there| {
            there.grants.granted.borrow_mut().remove(&id);
        });
        result
    }
}
