//! Presents the metadata image and its changes to state machines.

use std::fmt;
use std::sync::Arc;

use coordinator_core::{ClusterMetadata, MetadataDelta, TopicMetadata};
use metadata::{ConfigResource, Image, ImageDelta, Topic, TopicId};

struct ImageMetadata(Arc<Image>);

/// The view of `image` that state machines keep.
pub(crate) fn view(image: Arc<Image>) -> Arc<dyn ClusterMetadata> {
    Arc::new(ImageMetadata(image))
}

/// The changes to topics between two images.
pub(crate) fn delta(delta: &ImageDelta<'_>) -> MetadataDelta {
    let deleted = delta.deleted_topics();
    let changed = delta.topics.iter().filter_map(|change| {
        let before = change.before.map_or(0, |topic| topic.partitions.len());
        change.after.filter(|topic| topic.partitions.len() != before)
    });
    MetadataDelta {
        is_initial: false,
        changed_topics: changed.map(|topic| topic.name.clone()).collect(),
        deleted_topics: deleted.map(|topic| (topic.name.clone(), topic.id.0)).collect(),
    }
}

fn describe(topic: &Arc<Topic>) -> TopicMetadata {
    let partitions = topic.partitions.len() as i32;
    TopicMetadata { name: topic.name.clone(), id: topic.id.0, partitions }
}

impl ClusterMetadata for ImageMetadata {
    fn topic(&self, name: &str) -> Option<TopicMetadata> {
        self.0.topic(name).map(describe)
    }

    fn topic_by_id(&self, id: &[u8; 16]) -> Option<TopicMetadata> {
        self.0.topic_by_id(TopicId(*id)).map(describe)
    }

    fn topics(&self) -> Box<dyn Iterator<Item = TopicMetadata> + '_> {
        Box::new(self.0.topics().map(describe))
    }

    fn group_config(&self, group_id: &str, key: &str) -> Option<&str> {
        let overrides = self.0.configs.get(&ConfigResource::Group(group_id.to_owned()))?;
        overrides.get(key).map(String::as_str)
    }

    fn broker_config(&self, key: &str) -> Option<&str> {
        self.0.defaults().get(key)
    }
}

impl fmt::Debug for ImageMetadata {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ImageMetadata").finish_non_exhaustive()
    }
}
