//! The uploads that a partition had when its history was abandoned. Pure.
//!
//! After a fork, the directory holds uploads of several histories with the same offsets, and possibly
//! the same leader epochs. An inventory is written before the next history uploads or marks anything,
//! so the uploads that it names are those of one history.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::backup::GenerationName;
use crate::envelope::decode_object;
use crate::layout::Layout;
use crate::segment::SegmentName;

const FORK_PREFIX: &str = "inventory-fork-";
const MARKING_PREFIX: &str = "inventory-marking-";

/// A remote segment, or a segment of a generation.
pub type UploadName = (Option<GenerationName>, SegmentName);

/// Names an [`Inventory`] within its partition's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum InventoryName {
    /// The cluster forked after the manifest with this sequence.
    Fork(u64),
    /// A leader was about to mark uploads. The number is the checksum of the inventory.
    Marking(u32),
}

impl InventoryName {
    /// The inverse of `to_string`; `None` for any other text.
    pub fn parse(text: &str) -> Option<InventoryName> {
        match text.strip_prefix(FORK_PREFIX) {
            Some(sequence) => sequence.parse().ok().map(InventoryName::Fork),
            None => text.strip_prefix(MARKING_PREFIX)?.parse().ok().map(InventoryName::Marking),
        }
    }

    /// Its directory, given that of its partition.
    pub fn dir(self, partition: &str) -> String {
        format!("{partition}/{self}")
    }

    /// The key of its object.
    pub fn key(self, partition: &str) -> String {
        format!("{partition}/{self}/uploads")
    }
}

impl fmt::Display for InventoryName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            InventoryName::Fork(sequence) => write!(f, "{FORK_PREFIX}{sequence}"),
            InventoryName::Marking(checksum) => write!(f, "{MARKING_PREFIX}{checksum}"),
        }
    }
}

/// The uploads of a partition that had no marker at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory(pub BTreeSet<UploadName>);

impl Inventory {
    /// The present inventory, given the objects below a partition's directory.
    pub fn of(objects: &[(String, u64)]) -> Inventory {
        Listing::parse(objects).unmarked
    }

    /// The inventory in an object, unless the object is corrupt.
    pub fn decode(object: Bytes) -> Option<Inventory> {
        decode_object(&object).ok()
    }
}

/// The objects below a partition's directory.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// The uploads that lack no part before their last one.
    pub uploads: BTreeMap<UploadName, Objects>,
    pub unmarked: Inventory,
    pub inventories: BTreeSet<InventoryName>,
}

/// The objects of one upload.
#[derive(Debug, Default)]
pub(crate) struct Objects {
    pub has_index: bool,
    parts: u64,
    last_part: u32,
    /// From the first to the last offset that it has left out.
    pub lost: Option<Range<i64>>,
}

impl Listing {
    pub fn parse(objects: &[(String, u64)]) -> Listing {
        let entries = || objects.iter().filter_map(|(key, _)| key.split_once('/'));
        let marked = BTreeSet::from_iter(entries().filter_map(|(entry, _)| Layout::kept_by(entry)));
        // Until the leader has written its markers, any upload may be another history's.
        let is_taken_over = entries().any(|(entry, _)| Layout::keeps_unlisted(entry));

        let mut listing = Listing::default();
        for (entry, rest) in entries() {
            listing.inventories.extend(InventoryName::parse(entry));
            let generation = GenerationName::parse(entry);
            let (segment, object) = match generation {
                Some(_) => rest.split_once('/').unwrap_or_default(),
                None => (entry, rest),
            };
            let Some(segment) = SegmentName::parse(segment) else { continue };
            listing.uploads.entry((generation, segment)).or_default().add(object);
            if !is_taken_over && !marked.contains(entry) {
                listing.unmarked.0.insert((generation, segment));
            }
        }

        listing.uploads.retain(|_, it| it.parts == u64::from(it.last_part) + 1);
        listing.unmarked.0.retain(|name| listing.uploads.contains_key(name));
        listing
    }
}

impl Objects {
    fn add(&mut self, name: &str) {
        self.has_index |= name == "index";
        if let Some(part) = name.strip_suffix(".log").and_then(|it| it.parse().ok()) {
            self.parts += 1;
            self.last_part = self.last_part.max(part);
        }
        let lost = SegmentName::parse_loss(name).into_iter().chain(self.lost.take());
        self.lost = lost.reduce(|one, other| one.start.min(other.start)..one.end.max(other.end));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encode_object;

    #[test]
    fn an_inventory_keeps_its_names_and_bytes() {
        let names = [InventoryName::Fork(7), InventoryName::Marking(9)];
        let keys = ["p/inventory-fork-7/uploads", "p/inventory-marking-9/uploads"];
        assert_eq!(names.map(|it| it.key("p")), keys);
        assert_eq!(names.map(|it| InventoryName::parse(&it.to_string())), names.map(Some));

        let generation = GenerationName { number: 1, leader_epoch: 2, id: 3 };
        let segment = SegmentName { base_offset: 4, end_offset: 5, leader_epoch: 6, id: 7 };
        let object = encode_object(&Inventory([(Some(generation), segment)].into()));
        assert_eq!(object[12..], [1, 1, 1, 4, 3, 8, 10, 12, 7]);
    }
}
