//! Lends the node's `log.cleaner.dedupe.buffer.size` to the cleaners of its shards.
//!
//! Lives on: the metadata shard grants, in order of arrival. A pass takes what its dirty records
//! need, so small passes run concurrently and a large one may have the whole buffer. An equal split
//! was rejected: with 32 shards, a log with a few million keys would need dozens of passes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use context::{MemoryShare, Sharded};
use local_store::cleaner::OffsetMap;
use metadata::METADATA_SHARD;
use runtime::shards::ShardId;
use runtime::sync::{Permit, Semaphore};

use crate::shard::ReplicaShard;

/// The buffer is lent in this many parts, so that its size can change meanwhile.
const PARTS: usize = 1024;

/// The grants of the buffer, on the metadata shard.
pub(crate) struct CleanerBuffer {
    parts: Semaphore,
    granted: RefCell<BTreeMap<ShardId, Permit>>,
}

impl Default for CleanerBuffer {
    fn default() -> CleanerBuffer {
        CleanerBuffer { parts: Semaphore::new(PARTS), granted: RefCell::default() }
    }
}

/// Runs `pass` with the size of a key map for `keys` keys, or of the whole buffer if that is less.
/// One call at a time per shard.
pub(crate) async fn with_cleaner_buffer<T>(
    shard: &Rc<ReplicaShard>,
    keys: u64,
    pass: impl AsyncFnOnce(usize) -> T,
) -> T {
    let memory = &shard.node.memory;
    let total =
        shard.settings().cleaner_buffer_bytes.min(memory.bytes(MemoryShare::Cleaner)).max(1);
    let bytes = OffsetMap::bytes_for(keys).min(total);
    let (id, parts) = (shard.id, bytes.div_ceil(total.div_ceil(PARTS)));
    let grant = move |there: Rc<ReplicaShard>| async move {
        // The permit of a pass that was cancelled.
        there.cleaner_buffer.granted.borrow_mut().remove(&id);
        let permit = there.cleaner_buffer.parts.acquire(parts).await;
        there.cleaner_buffer.granted.borrow_mut().insert(id, permit);
    };
    shard.on(METADATA_SHARD, grant).await;
    let reservation = memory.reserve(MemoryShare::Cleaner, bytes);
    let result = pass(bytes).await;
    drop(reservation);
    shard.send_to(METADATA_SHARD, move |there| {
        there.cleaner_buffer.granted.borrow_mut().remove(&id);
    });
    result
}
