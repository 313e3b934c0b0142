//! Topics that are copies of a topic elsewhere, and read-only until they are promoted.
//!
//! A topic becomes a copy in the entry that creates it, so no leader has ever accepted a producer.
//! The exception is the reversal of a link. Leaders with older metadata still accept producers after
//! its `Demote`, so it writes a metadata barrier to each partition before it relies on the log end.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ids::TopicId;
use crate::image::Topic;
use crate::record::MetadataRecord;
use crate::topics::Topics;

/// The part of the system that fills a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorWriter {
    /// A client, such as `millrace import`.
    Client,
    /// A cluster link.
    Link,
}

/// The origin and state of a copied topic. It remains after promotion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicOrigin {
    /// Who appends to it.
    pub writer: MirrorWriter,
    /// Identifies the original, in a form that the writer chooses.
    pub source: String,
    /// It has not been promoted yet.
    pub is_read_only: bool,
}

/// A change of a [`TopicOrigin`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OriginRecord {
    /// Makes a topic a read-only copy; follows its `CreateTopic` in the same entry.
    Begin {
        /// The new topic.
        topic: TopicId,
        /// See [`TopicOrigin::writer`].
        writer: MirrorWriter,
        /// See [`TopicOrigin::source`].
        source: String,
    },
    /// Ends the copying and opens the topic to producers. Has no effect on a writable topic.
    Promote {
        /// The topic.
        topic: TopicId,
    },
    /// Makes a writable topic a read-only copy that a link fills.
    Demote {
        /// The topic.
        topic: TopicId,
        /// See [`TopicOrigin::source`].
        source: String,
    },
}

impl OriginRecord {
    pub(crate) fn apply_to(&self, topics: &mut Topics) -> Result<(), String> {
        let (OriginRecord::Begin { topic: id, .. }
        | OriginRecord::Promote { topic: id }
        | OriginRecord::Demote { topic: id, .. }) = self;
        let topic = topics.by_id(*id).ok_or_else(|| format!("topic {id} does not exist"))?;
        let origin = match (self, topic.origin.as_deref()) {
            (OriginRecord::Begin { writer, source, .. }, None) => {
                TopicOrigin { writer: *writer, source: source.clone(), is_read_only: true }
            }
            (OriginRecord::Begin { .. }, Some(_)) => return Err(format!("topic {id} is a copy")),
            (OriginRecord::Promote { .. }, Some(origin)) if origin.is_read_only => {
                TopicOrigin { is_read_only: false, ..origin.clone() }
            }
            (OriginRecord::Promote { .. }, _) => return Ok(()),
            (OriginRecord::Demote { .. }, Some(origin)) if origin.is_read_only => {
                return Err(format!("topic {id} is read-only"));
            }
            (OriginRecord::Demote { source, .. }, _) => {
                let writer = MirrorWriter::Link;
                TopicOrigin { writer, source: source.clone(), is_read_only: true }
            }
        };
        let topic = Topic { origin: Some(Arc::new(origin)), ..(**topic).clone() };
        topics.insert(topic);
        Ok(())
    }
}

impl Topic {
    /// Whether the topic is a copy that has not been promoted.
    pub fn is_read_only(&self) -> bool {
        self.origin.as_ref().is_some_and(|origin| origin.is_read_only)
    }
}

impl TopicOrigin {
    /// The records that recreate this state of `topic` in a snapshot.
    pub(crate) fn to_records(&self, topic: TopicId) -> impl Iterator<Item = MetadataRecord> {
        let TopicOrigin { writer, source, is_read_only } = self;
        let begin = OriginRecord::Begin { topic, writer: *writer, source: source.clone() };
        let promotion = (!is_read_only).then_some(OriginRecord::Promote { topic });
        [begin].into_iter().chain(promotion).map(MetadataRecord::Origin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FormatVersion, Image, NodeId, SnapshotEncoder, decode_records, encode_records};

    const TOPIC: TopicId = TopicId([b'T'; 16]);

    fn begin() -> MetadataRecord {
        let (writer, source) = (MirrorWriter::Link, "s".to_owned());
        MetadataRecord::Origin(OriginRecord::Begin { topic: TOPIC, writer, source })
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
        let promote = MetadataRecord::Origin(OriginRecord::Promote { topic: TOPIC });
        assert_eq!(encode_records(&[promote]), b"\x05\x01\x16\x01TTTTTTTTTTTTTTTT");
    }

    #[test]
    fn a_copy_and_its_promotion_survive_a_snapshot() {
        let (name, partitions, configs) = ("t".to_owned(), Vec::new(), Vec::new());
        let mut records = vec![
            MetadataRecord::FinalizeFormat { version: FormatVersion::V5 },
            MetadataRecord::CreateTopic { topic: TOPIC, name, partitions, configs },
        ];
        let promote = MetadataRecord::Origin(OriginRecord::Promote { topic: TOPIC });
        for (record, is_read_only) in [(begin(), true), (promote, false)] {
            records.push(record);
            let snapshot = SnapshotEncoder::default().encode(&image_of(&records));
            let image = image_of(&decode_records(&snapshot).unwrap());
            let topic = image.topic("t").unwrap();
            assert_eq!(
                (topic.is_read_only(), topic.config.read_only),
                (is_read_only, is_read_only)
            );
            assert_eq!(topic.origin.as_ref().unwrap().source, "s");
        }
    }
}
