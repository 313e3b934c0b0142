//! Lends the node's memory for key maps to the cleaners of its shards.
//!
//! Lives on: the metadata shard grants, in order of arrival. A pass takes what its dirty records
//! need, so small passes run concurrently and a large one may have the whole buffer. An equal split
//! was rejected: with 32 shards, a log with a few million keys would need dozens of passes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use config::NodeConfig;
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
    /// Runs `pass` with the size of a key map for `keys` keys, or of the largest map if that is less.
    /// One call at a time per shard.
    pub async fn lend<T>(self: &Rc<Self>, keys: u64, pass: impl AsyncFnOnce(usize) -> T) -> T {
        let memory = &self.shard.node.memory;
        let (id, share_bytes) = (self.shard.id, memory.bytes(MemoryShare::Cleaner));
        let (bytes, parts) = size_map(&self.images.settings(), share_bytes, keys);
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

/// The bytes of a map for `keys` keys, and the parts of the buffer that it takes.
///
/// A configured `log.cleaner.dedupe.buffer.size` is the whole buffer. The default limits only one
/// map: a segment of small records needs all of it, so one shard would compact at a time.
fn size_map(settings: &NodeConfig, share_bytes: usize, keys: u64) -> (usize, usize) {
    let map_bytes_max = settings.cleaner_buffer_bytes.min(share_bytes).max(1);
    let total = match settings.values.set_value("log.cleaner.dedupe.buffer.size") {
        Some(_) => map_bytes_max,
        None => share_bytes.max(1),
    };
    let bytes = OffsetMap::bytes_for(keys).min(map_bytes_max);
    (bytes, bytes.div_ceil(total.div_ceil(PARTS)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The MiB of each map of a large pass, and how many shards have one at a time.
    fn large_passes(properties: &str, share_mib: usize) -> (usize, usize) {
        let properties = format!("node.id=1\nlog.dirs=/x\n{properties}");
        let (settings, _) = NodeConfig::from_properties(&properties).unwrap();
        let (bytes, parts) = size_map(&settings, share_mib << 20, 10_000_000);
        (bytes >> 20, PARTS / parts)
    }

    #[test]
    fn large_passes_fill_the_share_of_memory_unless_the_buffer_is_configured() {
        assert_eq!(large_passes("", 4_096), (128, 32));
        assert_eq!(large_passes("", 40), (40, 1));
        assert_eq!(large_passes("log.cleaner.dedupe.buffer.size=134217728", 4_096), (128, 1));
    }
}
