//! A shard's cache of what clients may do with topics. Searching thousands of ACLs takes a
//! noticeable part of a small Produce request, and a client asks about the same topics repeatedly.
//!
//! Invariant: an entry is used only for the metadata index, login, address and name that it was
//! computed for. It holds the login's `Rc`, so no other login can get the same pointer.

use std::cell::RefCell;
use std::net::IpAddr;
use std::rc::Rc;

use security::{Identity, OperationSet};

const SLOT_BITS: u32 = 10;
/// No topic has a longer name.
const NAME_BYTES_MAX: usize = 249;

/// Everything that a decision about a topic depends on.
#[derive(Clone, Copy)]
pub struct Key<'a> {
    pub metadata_index: u64,
    pub identity: &'a Rc<Identity>,
    pub address: IpAddr,
    pub topic: &'a str,
}

struct Entry {
    metadata_index: u64,
    identity: Rc<Identity>,
    address: IpAddr,
    topic: String,
    rights: OperationSet,
}

/// Each key has one slot, and replaces the entry in it. Empty until the first use.
#[derive(Default)]
pub struct TopicRights(RefCell<Vec<Option<Entry>>>);

impl TopicRights {
    /// The cached rights, or else the result of `decide`.
    pub fn get(&self, key: Key<'_>, decide: impl FnOnce() -> OperationSet) -> OperationSet {
        let Key { metadata_index, identity, address, topic } = key;
        if topic.len() > NAME_BYTES_MAX {
            return decide();
        }
        let mut slots = self.0.borrow_mut();
        slots.resize_with(1 << SLOT_BITS, || None);
        let slot = &mut slots[key.slot()];
        if let Some(entry) = slot.as_ref()
            && (entry.metadata_index, entry.address) == (metadata_index, address)
            && Rc::ptr_eq(&entry.identity, identity)
            && entry.topic == topic
        {
            return entry.rights;
        }
        let mut name = slot.take().map(|entry| entry.topic).unwrap_or_default();
        topic.clone_into(&mut name);
        let (identity, rights) = (Rc::clone(identity), decide());
        *slot = Some(Entry { metadata_index, identity, address, topic: name, rights });
        rights
    }
}

impl Key<'_> {
    /// Fibonacci hashing. A collision costs only the search that the cache saves.
    fn slot(&self) -> usize {
        let mix = |hash: u64, word: u64| (hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let (words, rest) = self.topic.as_bytes().as_chunks::<8>();
        let words = words.iter().map(|word| u64::from_le_bytes(*word));
        let words = words.chain(rest.iter().map(|byte| u64::from(*byte)));
        let hash = words.fold(mix(0, Rc::as_ptr(self.identity).addr() as u64), mix);
        (hash >> (u64::BITS - SLOT_BITS)) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decision_is_reused_only_for_the_same_metadata_login_address_and_topic() {
        let [identity, other] = [(); 2].map(|()| Rc::new(Identity::anonymous()));
        let address = IpAddr::from([127, 0, 0, 1]);
        let key = Key { metadata_index: 1, identity: &identity, address, topic: "t" };
        // More names than slots, so that some share the slot of `key`.
        let names: Vec<String> = (0..8 << SLOT_BITS).map(|number| format!("t{number}")).collect();
        let changed = [
            Key { metadata_index: 2, ..key },
            Key { identity: &other, ..key },
            Key { address: IpAddr::from([127, 0, 0, 2]), ..key },
        ];
        let cache = TopicRights::default();
        for changed in changed.into_iter().chain(names.iter().map(|topic| Key { topic, ..key })) {
            assert_eq!(cache.get(key, || OperationSet::ALL), OperationSet::ALL);
            assert_eq!(cache.get(key, OperationSet::default), OperationSet::ALL);
            assert_eq!(cache.get(changed, OperationSet::default), OperationSet::default());
        }
    }
}
