//! A shard's encoded topics, which its Metadata responses share.
//!
//! After a change of leaders every client asks for the same topics at once. The first request
//! encodes them while the others wait, and all responses then refer to the same bytes. The entries
//! do not depend on the client; `request_context/topic_list.rs` selects what a client may see.
//!
//! Bound: the shard's part of [`MemoryShare::Listings`], or one entry. A new image empties it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use context::{MemoryReservation, MemoryShare, NodeContext};
use metadata::{Image, TopicId};
use protocol::ErrorCode;
use runtime::sync::Semaphore;

/// Everything besides the image that the bytes depend on.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// `None` for all topics.
    pub topic: Option<TopicId>,
    pub version: i16,
    pub authorized_operations: i32,
    pub listener: Rc<str>,
    pub shows_shards: bool,
}

/// Topics of one image, in the order of their names.
pub struct EncodedTopics {
    pub image: Arc<Image>,
    pub bytes: Bytes,
    pub topics: Vec<EncodedTopic>,
    /// Whether any partition has an error.
    pub has_errors: bool,
}

/// The position of a topic in [`EncodedTopics::bytes`].
pub struct EncodedTopic {
    pub end: usize,
    /// The first error of its partitions.
    pub error: ErrorCode,
}

pub struct MetadataCache {
    entries: RefCell<BTreeMap<Key, (Rc<EncodedTopics>, MemoryReservation)>>,
    bytes: Cell<usize>,
    /// Held while all topics are encoded, and while a single one is.
    encoding: [Semaphore; 2],
}

impl Default for MetadataCache {
    fn default() -> MetadataCache {
        let encoding = [Semaphore::new(1), Semaphore::new(1)];
        MetadataCache { entries: RefCell::default(), bytes: Cell::new(0), encoding }
    }
}

impl MetadataCache {
    /// The entry of `key` if its image passes `is_usable`, or else the result of `encode`.
    pub async fn get(
        &self,
        node: &NodeContext,
        key: Key,
        is_usable: impl Fn(&Image) -> bool,
        encode: impl AsyncFnOnce() -> EncodedTopics,
    ) -> Rc<EncodedTopics> {
        let cached = || {
            let entries = self.entries.borrow();
            entries.get(&key).map(|(entry, _)| entry.clone()).filter(|it| is_usable(&it.image))
        };
        if let Some(entry) = cached() {
            return entry;
        }
        let _encoding = self.encoding[usize::from(key.topic.is_some())].acquire(1).await;
        if let Some(entry) = cached() {
            return entry;
        }
        let entry = Rc::new(encode().await);
        let bytes = entry.size();
        let replaced = self.entries.borrow_mut().remove(&key);
        self.bytes.set(self.bytes.get() - replaced.map_or(0, |(entry, _)| entry.size()));
        if self.bytes.get() + bytes > node.memory.shard_bytes(MemoryShare::Listings) {
            self.clear();
        }
        self.bytes.set(self.bytes.get() + bytes);
        let memory = node.memory.reserve(MemoryShare::Listings, bytes);
        self.entries.borrow_mut().insert(key, (entry.clone(), memory));
        entry
    }

    /// Frees outdated entries, unless requests that arrived before the new image wait for them.
    pub fn image_installed(&self) {
        if !self.encoding.iter().any(Semaphore::is_awaited) {
            self.clear();
        }
    }

    fn clear(&self) {
        self.entries.borrow_mut().clear();
        self.bytes.set(0);
    }
}

impl EncodedTopics {
    fn size(&self) -> usize {
        self.bytes.len() + self.topics.capacity() * size_of::<EncodedTopic>()
    }
}
