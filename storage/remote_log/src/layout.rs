//! The keys of one cluster's objects.
//!
//! A cluster reads, writes and deletes only below its own directory. No key contains a name that
//! a client chose.

use std::fmt::Write;
use std::ops::Range;

use crate::segment::SegmentName;

/// The 16 bytes of a topic id.
pub type TopicId = [u8; 16];

/// Characters of the cluster id that go into the name of its directory.
const CLUSTER_ID_CHARS_MAX: usize = 64;

/// Follows the name of a segment or topic in the name of its marker.
const MARKER_SUFFIX: &str = ".kept";

/// Stands for all unlisted segments of a partition in the name of a marker.
const UNLISTED: &str = "unlisted";

/// The entry of a partition's directory that shows that an upload has ever left records out.
const LOSSY: &str = "lossy";

/// The directory of a cluster in the bucket.
#[derive(Clone, Copy, Debug)]
pub struct Layout<'a>(pub &'a str);

impl Layout<'_> {
    /// A name for the directory of a new cluster. The cluster id alone would not do: container
    /// images and copied files give many clusters the same one.
    pub fn new_directory(cluster_id: &str, random: u64) -> String {
        let safe = |c: char| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' };
        let id: String = cluster_id.chars().take(CLUSTER_ID_CHARS_MAX).map(safe).collect();
        format!("cluster-{id}-{random:016x}")
    }

    /// The key of the object that marks the directory. Only its existence matters.
    pub fn identity(self) -> String {
        format!("{}/identity", self.0)
    }

    /// The directory with one directory per claim and per starting node.
    pub fn owners(self) -> String {
        format!("{}/owners", self.0)
    }

    /// The directory that, if it exists, keeps the directory of a segment or topic from being deleted.
    pub fn marker(dir: &str) -> String {
        format!("{dir}{MARKER_SUFFIX}")
    }

    /// The name that an entry of a listing keeps, if the entry is a marker.
    pub fn kept_by(entry: &str) -> Option<&str> {
        entry.strip_suffix(MARKER_SUFFIX)
    }

    /// What a takeover marks in a partition's directory, until the leader has marked each segment
    /// that it does not list.
    pub fn unlisted(partition: &str) -> String {
        format!("{partition}/{UNLISTED}")
    }

    /// Whether an entry of a partition's directory is the marker of [`Layout::unlisted`].
    pub fn keeps_unlisted(entry: &str) -> bool {
        Layout::kept_by(entry) == Some(UNLISTED)
    }

    /// The directory that exists if some upload of the partition may have a
    /// [`SegmentName::loss_key`]. It spares other partitions a listing of all their objects.
    pub fn lossy(partition: &str) -> String {
        format!("{partition}/{LOSSY}")
    }

    /// Whether an entry of a partition's directory is [`Layout::lossy`].
    pub fn is_lossy(entry: &str) -> bool {
        entry == LOSSY
    }

    /// The empty object that makes a directory exist.
    pub fn placeholder(dir: &str) -> String {
        format!("{dir}/exists")
    }

    /// The key of the [`TopicCatalog`](crate::TopicCatalog).
    pub fn topic_catalog(self) -> String {
        format!("{}/catalog/topics", self.0)
    }

    /// The key of the [`ClusterCatalog`](crate::ClusterCatalog).
    pub fn cluster_catalog(self) -> String {
        format!("{}/catalog/cluster", self.0)
    }

    /// The key of the list of deleted topics whose uploads are incomplete: each id, with a sentence.
    pub fn deletion_losses(self) -> String {
        format!("{}/catalog/deletions", self.0)
    }

    /// The key of the [`NodeCatalog`](crate::NodeCatalog).
    pub fn node_catalog(self) -> String {
        format!("{}/catalog/node", self.0)
    }

    /// The directory with one [`GroupCatalog`](crate::GroupCatalog) per partition of
    /// `__consumer_offsets`.
    pub fn group_catalogs(self) -> String {
        format!("{}/catalog/groups", self.0)
    }

    /// The directory with one [`OffsetCatalog`](crate::OffsetCatalog) per Raft group.
    pub fn offset_catalogs(self) -> String {
        format!("{}/catalog/offsets", self.0)
    }

    /// The directory with one directory per [`Manifest`](crate::Manifest).
    pub fn manifests(self) -> String {
        format!("{}/manifests", self.0)
    }

    /// The key of the newest [`ManifestName`](crate::ManifestName). It is written after that
    /// manifest, so it shows the manifest's loss.
    pub fn newest_manifest(self) -> String {
        format!("{}/catalog/newest", self.0)
    }

    /// The directory with one directory per topic.
    pub fn topics(self) -> String {
        format!("{}/segments", self.0)
    }

    /// The directory of a topic.
    pub fn topic(self, topic: TopicId) -> String {
        format!("{}/segments/{:032x}", self.0, u128::from_be_bytes(topic))
    }

    /// The key of the [`CatalogTopic`](crate::CatalogTopic) of a topic that has left the catalog.
    pub fn saved_topic(self, topic: TopicId) -> String {
        format!("{}/topic", self.topic(topic))
    }

    /// The topic of an entry of [`Layout::topics`].
    pub fn parse_topic(name: &str) -> Option<TopicId> {
        let id = u128::from_str_radix(name, 16).ok()?;
        (format!("{id:032x}") == name).then(|| id.to_be_bytes())
    }

    /// The directory of a partition, with one directory per segment.
    pub fn partition(self, topic: TopicId, index: i32) -> String {
        let mut dir = self.topic(topic);
        let _ = write!(dir, "/{index}");
        dir
    }
}

impl SegmentName {
    /// The segment's directory, given that of its partition.
    pub fn dir(&self, partition: &str) -> String {
        format!("{partition}/{self}")
    }

    /// The key of its index.
    pub fn index_key(&self, partition: &str) -> String {
        format!("{partition}/{self}/index")
    }

    /// The key of an empty object that shows in a listing that its index has these offsets as lost.
    pub fn loss_key(&self, partition: &str, offsets: &Range<i64>) -> String {
        format!("{partition}/{self}/lost-{}-{}", offsets.start, offsets.end)
    }

    /// The offsets in the last component of a [`SegmentName::loss_key`].
    pub fn parse_loss(object: &str) -> Option<Range<i64>> {
        let (start, end) = object.strip_prefix("lost-")?.split_once('-')?;
        Some(start.parse().ok()?..end.parse().ok()?)
    }

    /// The key of one of its parts.
    pub fn part_key(&self, partition: &str, part: u32) -> String {
        format!("{partition}/{self}/{part:05}.log")
    }
}
