//! Encodes the snapshot of the metadata log for each checkpoint, reusing the previous encoding.
//!
//! Topics are nearly all of a snapshot, and their records are independent of each other. They are
//! kept encoded in chunks by id, and only chunks with a changed topic are encoded again.

use std::collections::{BTreeMap, BTreeSet};

use crate::format_version::FormatVersion;
use crate::image::Image;
use crate::record::MetadataRecord;
use crate::snapshot;
use crate::topics::Topics;

/// A topic's chunk is given by this many leading bits of its random id.
const CHUNK_BITS: u32 = 12;
const CHUNK_SHIFT: u32 = u128::BITS - CHUNK_BITS;

/// Produces what `encode_records` does for [`Image::to_records`], with topics in order of id.
#[derive(Default)]
pub struct SnapshotEncoder {
    /// The topics that `chunks` holds.
    encoded: Option<Topics>,
    chunks: BTreeMap<u128, EncodedRecords>,
}

struct EncodedRecords {
    count: usize,
    format: FormatVersion,
    bytes: Vec<u8>,
}

impl EncodedRecords {
    fn of(records: impl IntoIterator<Item = MetadataRecord>) -> EncodedRecords {
        let (mut count, mut format, mut bytes) = (0, FormatVersion::V1, Vec::new());
        for record in records {
            count += 1;
            format = format.max(record.format_version());
            postcard::to_extend(&record, &mut bytes).expect("metadata records are serialisable");
        }
        EncodedRecords { count, format, bytes }
    }
}

impl SnapshotEncoder {
    /// The snapshot of `image`, for `decode_records`.
    pub fn encode(&mut self, image: &Image) -> Vec<u8> {
        self.update_chunks(&image.topics);
        let (head, tail) = snapshot::records_around_topics(image);
        let (head, tail) = (EncodedRecords::of(head), EncodedRecords::of(tail));
        let parts = || [&head].into_iter().chain(self.chunks.values()).chain([&tail]);
        let format = parts().map(|part| part.format).fold(FormatVersion::V1, Ord::max);
        let count: usize = parts().map(|part| part.count).sum();
        // postcard encodes a list as its length followed by its elements.
        let mut out = vec![format.0];
        postcard::to_extend(&count, &mut out).expect("a length is serialisable");
        out.reserve(parts().map(|part| part.bytes.len()).sum());
        parts().for_each(|part| out.extend_from_slice(&part.bytes));
        out
    }

    fn update_chunks(&mut self, topics: &Topics) {
        let before = self.encoded.replace(topics.clone());
        let before = before.unwrap_or_else(|| Topics::new(topics.defaults.clone()));
        let changed = topics.changes_since(&before).map(|topic| topic.id.as_u128() >> CHUNK_SHIFT);
        for chunk in changed.collect::<BTreeSet<_>>() {
            let first = chunk << CHUNK_SHIFT;
            let members = topics.with_ids(first..=first | (u128::MAX >> CHUNK_BITS));
            self.chunks
                .insert(chunk, EncodedRecords::of(members.flat_map(|topic| topic.to_records())));
        }
    }
}
