//! The topics that the source has promoted from the asking cluster: both ends of that request.

use metadata::{BatchSummary, Image, Topic, TopicId};
use protocol::link::{PARTITION, PROMOTIONS, TOPIC};
use runtime::task::yield_if_slice_used;
use runtime::time::wall_clock_ms;

use super::summary;
use super::text::{Words, describe, id_text, malformed};
use crate::error::SourceError;
use crate::source::Pool;

/// A topic of the source that was a mirror of one here.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PromotedTopic {
    pub name: String,
    pub id: TopicId,
    /// The id of the topic that it mirrored.
    pub original_id: TopicId,
    /// Compaction may have removed tombstones that were written since the promotion, or may do so
    /// before a mirror has caught up.
    pub may_lack_tombstones: bool,
    /// One for each partition that it has now.
    pub partitions: Vec<PromotedPartition>,
}

/// What a partition had copied at its promotion, with the offsets of its `PartitionPoint`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PromotedPartition {
    pub end: i64,
    pub stable: i64,
    /// The last committed batch below `stable`, if it is known.
    pub last_batch: Option<BatchSummary>,
}

/// The entries of the response to [`PROMOTIONS`].
pub async fn describe_promotions(
    image: &Image,
    cluster_id: &str,
    may_read: impl Fn(&Topic) -> bool,
) -> Vec<(&'static str, String)> {
    let mut entries = Vec::new();
    for (id, point) in image.links.promotion_points() {
        yield_if_slice_used().await;
        let topic = image.topic_by_id(id).filter(|_| point.source_cluster_id == cluster_id);
        let Some(topic) = topic.filter(|topic| may_read(topic)) else { continue };
        let age_ms = wall_clock_ms().saturating_sub(point.promoted_at_ms);
        let may_lack_tombstones =
            topic.config.cleanup_policy.compact && age_ms >= topic.config.delete_retention_ms / 2;
        let (id, original_id) = (id_text(id), id_text(point.source_id));
        entries.push((TOPIC, format!("{} {id} {original_id} {may_lack_tombstones}", topic.name)));
        entries.extend((0..topic.partitions.len()).map(|index| {
            let point = point.partitions.get(index).copied().unwrap_or_default();
            let last_batch = image.links.last_batch(topic.id, index);
            let last_batch = last_batch.map(|it| format!(" {}", summary::to_text(&it)));
            (PARTITION, format!("{} {}{}", point.end, point.stable, last_batch.unwrap_or_default()))
        }));
    }
    entries
}

pub(super) async fn read_promoted(
    pool: &Pool,
    own_cluster_id: &str,
) -> Result<Vec<PromotedTopic>, SourceError> {
    let mut topics = Vec::new();
    for entry in describe(pool, PROMOTIONS, vec![own_cluster_id.to_owned()]).await? {
        let value = entry.value.as_deref().unwrap_or_default();
        add_entry(&mut topics, &entry.name, value).ok_or_else(malformed)?;
        yield_if_slice_used().await;
    }
    match topics.iter().any(|topic| topic.partitions.is_empty()) {
        true => Err(malformed()),
        false => Ok(topics),
    }
}

fn add_entry(topics: &mut Vec<PromotedTopic>, key: &str, value: &str) -> Option<()> {
    let mut words = Words::of(value, ' ');
    if key == TOPIC {
        topics.push(PromotedTopic {
            name: words.parse().filter(|name: &String| context::excerpt(name) == name)?,
            id: words.topic_id()?,
            original_id: words.topic_id()?,
            may_lack_tombstones: words.parse()?,
            partitions: Vec::new(),
        });
    } else if key == PARTITION {
        let (end, stable) = (words.offset()?, words.offset()?);
        let last_batch = match words.0.next() {
            Some(text) => Some(summary::parse(text)?),
            None => None,
        };
        topics.last_mut()?.partitions.push(PromotedPartition { end, stable, last_batch });
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entries_keep_their_text_and_bad_ones_are_rejected() {
        let mut topics = Vec::new();
        assert_eq!(add_entry(&mut topics, PARTITION, "5 3"), None);
        assert_eq!(add_entry(&mut topics, TOPIC, "t 1 x true"), None);
        add_entry(&mut topics, TOPIC, "t 1 ff true").unwrap();
        assert_eq!(add_entry(&mut topics, PARTITION, "-1 0"), None);
        add_entry(&mut topics, PARTITION, "5 3").unwrap();
        assert_eq!(add_entry(&mut topics, PARTITION, "5 3 1:2"), None);
        add_entry(&mut topics, PARTITION, "5 3 1:2:7:true:false:false").unwrap();
        let last_batch = summary::parse("1:2:7:true:false:false");
        let point = PromotedPartition { end: 5, stable: 3, last_batch: None };
        let expected = PromotedTopic {
            name: "t".into(),
            id: TopicId(1u128.to_be_bytes()),
            original_id: TopicId(255u128.to_be_bytes()),
            may_lack_tombstones: true,
            partitions: vec![point, PromotedPartition { last_batch, ..point }],
        };
        assert_eq!(topics, [expected]);
    }
}
