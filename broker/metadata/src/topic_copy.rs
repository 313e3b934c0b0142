//! Topics that are copies of a topic elsewhere, and read-only until they are promoted.
//!
//! Invariant: a topic becomes a copy only in the entry that creates it, and promotion is final. A
//! node whose image shows a writable topic therefore never has to reject its producers later.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ids::TopicId;
use crate::image::Topic;
use crate::record::MetadataRecord;
use crate::topics::Topics;

/// The part of the system that fills a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyWriter {
    /// A client, such as `millrace import`.
    Client,
    /// A cluster link.
    Link,
}

/// The origin and state of a copied topic. It remains after promotion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicCopy {
    /// Who appends to it.
    pub writer: CopyWriter,
    /// Identifies the original, in a form that the writer chooses.
    pub source: String,
    /// It has not been promoted yet.
    pub is_read_only: bool,
}

/// A change of a [`TopicCopy`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyRecord {
    /// Makes a topic a read-only copy; follows its `CreateTopic` in the same entry.
    Begin {
        /// The new topic.
        topic: TopicId,
        /// See [`TopicCopy::writer`].
        writer: CopyWriter,
        /// See [`TopicCopy::source`].
        source: String,
    },
    /// Ends the copying and opens the topic to producers. Has no effect on a writable topic.
    Promote {
        /// The topic.
        topic: TopicId,
    },
}

impl CopyRecord {
    pub(crate) fn apply_to(&self, topics: &mut Topics) -> Result<(), String> {
        let (CopyRecord::Begin { topic: id, .. } | CopyRecord::Promote { topic: id }) = self;
        let topic = topics.by_id(*id).ok_or_else(|| format!("topic {id} does not exist"))?;
        let copy = match (self, topic.copy.as_deref()) {
            (CopyRecord::Begin { writer, source, .. }, None) => {
                TopicCopy { writer: *writer, source: source.clone(), is_read_only: true }
            }
            (CopyRecord::Begin { .. }, Some(_)) => return Err(format!("topic {id} is a copy")),
            (CopyRecord::Promote { .. }, Some(copy)) if copy.is_read_only => {
                TopicCopy { is_read_only: false, ..copy.clone() }
            }
            (CopyRecord::Promote { .. }, _) => return Ok(()),
        };
        let topic = Topic { copy: Some(Arc::new(copy)), ..(**topic).clone() };
        topics.insert(topic);
        Ok(())
    }
}

impl Topic {
    /// Whether the topic is a copy that has not been promoted.
    pub fn is_read_only(&self) -> bool {
        self.copy.as_ref().is_some_and(|copy| copy.is_read_only)
    }
}

impl TopicCopy {
    /// The records that recreate this state of `topic` in a snapshot.
    pub(crate) fn to_records(&self, topic: TopicId) -> impl Iterator<Item = MetadataRecord> {
        let TopicCopy { writer, source, is_read_only } = self;
        let begin = CopyRecord::Begin { topic, writer: *writer, source: source.clone() };
        let promotion = (!is_read_only).then_some(CopyRecord::Promote { topic });
        [begin].into_iter().chain(promotion).map(MetadataRecord::Copy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FormatVersion, Image, NodeId, SnapshotEncoder, decode_records, encode_records};

    const TOPIC: TopicId = TopicId([b'T'; 16]);

    fn begin() -> MetadataRecord {
        let (writer, source) = (CopyWriter::Link, "s".to_owned());
        MetadataRecord::Copy(CopyRecord::Begin { topic: TOPIC, writer, source })
    }

    fn image_of(records: &[MetadataRecord]) -> Image {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/d").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        records.iter().for_each(|record| image.apply(record).unwrap());
        image
    }

    #[test]
    fn the_records_keep_their_bytes() {
        assert_eq!(encode_records(&[begin()]), b"\x05\x01\x16\x00TTTTTTTTTTTTTTTT\x01\x01s");
        let promote = MetadataRecord::Copy(CopyRecord::Promote { topic: TOPIC });
        assert_eq!(encode_records(&[promote]), b"\x05\x01\x16\x01TTTTTTTTTTTTTTTT");
    }

    #[test]
    fn a_copy_and_its_promotion_survive_a_snapshot() {
        let (name, partitions, configs) = ("t".to_owned(), Vec::new(), Vec::new());
        let mut records = vec![
            MetadataRecord::FinalizeFormat { version: FormatVersion::V5 },
            MetadataRecord::CreateTopic { topic: TOPIC, name, partitions, configs },
        ];
        let promote = MetadataRecord::Copy(CopyRecord::Promote { topic: TOPIC });
        for (record, is_read_only) in [(begin(), true), (promote, false)] {
            records.push(record);
            let snapshot = SnapshotEncoder::default().encode(&image_of(&records));
            let image = image_of(&decode_records(&snapshot).unwrap());
            let topic = image.topic("t").unwrap();
            assert_eq!(
                (topic.is_read_only(), topic.config.read_only),
                (is_read_only, is_read_only)
            );
            assert_eq!(topic.copy.as_ref().unwrap().source, "s");
        }
    }
}
