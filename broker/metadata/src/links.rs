//! Links to other clusters, and the topics that they mirror.
//!
//! The progress of a mirror is not metadata: it is the end of each partition's log.
//!
//! Invariants: every mirror belongs to a link and to a live topic, every promotion point to a live
//! topic, all last batches to a promotion point, and every owned entry to a link.

mod access_entry;
mod promotion_point;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

pub use self::access_entry::AccessEntry;
pub(crate) use self::access_entry::apply_security;
pub use self::promotion_point::{BatchSummary, PartitionPoint, PromotionPoint, RecordChecksum};
use crate::ids::TopicId;
use crate::image::Image;

/// A change of the links; it needs format version 5 or later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkRecord {
    /// Creates or replaces a link.
    SetLink(Link),
    /// Removes a link and its mirrors, but neither their topics nor the entries that it owns.
    RemoveLink {
        /// The link's name.
        name: String,
    },
    /// Makes a topic a mirror, or changes the state of that mirror.
    SetMirror {
        /// The topic in this cluster.
        topic: TopicId,
        /// Its source and state.
        mirror: Mirror,
    },
    /// Records what a topic had copied when it was promoted.
    SetPromotionPoint {
        /// The topic in this cluster.
        topic: TopicId,
        /// Its source and offsets.
        point: PromotionPoint,
    },
    /// Makes a link the owner of an ACL, role member or quota; follows the record that sets it.
    OwnAccess {
        /// The link's name.
        link: String,
        /// The entry.
        entry: AccessEntry,
    },
    /// Adds to a topic's promotion point the last committed batch that each partition had copied.
    SetLastBatches {
        /// The topic in this cluster.
        topic: TopicId,
        /// By index; `None` if the partition had none, or it could not be read.
        batches: Vec<Option<BatchSummary>>,
    },
}

/// A link to a source cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// Unique in the cluster.
    pub name: String,
    /// The id that the source had when the link was created.
    pub source_cluster_id: String,
    /// How to reach the source, and what to mirror.
    pub settings: LinkSettings,
    /// The whole link was promoted, so it mirrors no further topics.
    pub is_promoted: bool,
    /// Source topics that were promoted singly. They are never mirrored again.
    pub promoted_topics: BTreeSet<String>,
}

/// The settings of a link by key. They include secrets, so `Debug` shows only the keys.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkSettings(pub BTreeMap<String, String>);

impl fmt::Debug for LinkSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// The source of a mirror topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    /// The name of its link.
    pub link: String,
    /// The topic's name in the source.
    pub source_name: String,
    /// The topic's id in the source; zero if the source has no topic ids.
    pub source_id: TopicId,
    /// Whether it is being copied.
    pub state: MirrorState,
}

/// The state of a mirror topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorState {
    /// Read-only, and following the source.
    Mirroring,
    /// Read-only, and stopped because the source has diverged in the way that the text describes.
    Failed(String),
    /// An ordinary topic.
    Promoted,
    /// Read-only, but still with only its own records: a reversal has stopped its producers, and
    /// either makes it a mirror or is cancelled.
    Reversing {
        /// Distinguishes this reversal from one that was cancelled before.
        id: u64,
    },
}

/// The links and mirrors of an image.
#[derive(Clone, Debug, Default)]
pub struct Links {
    links: OrdMap<String, Arc<Link>>,
    mirrors: OrdMap<TopicId, Arc<Mirror>>,
    promotion_points: OrdMap<TopicId, Arc<PromotionPoint>>,
    last_batches: OrdMap<TopicId, Arc<[Option<BatchSummary>]>>,
    /// The name of the link that created each entry.
    owners: OrdMap<AccessEntry, Arc<str>>,
}

impl Links {
    /// The link of that name.
    pub fn get(&self, name: &str) -> Option<&Arc<Link>> {
        self.links.get(name)
    }

    /// All links, by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Link>> {
        self.links.values()
    }

    /// Whether the cluster has no link.
    pub fn is_empty(&self) -> bool {
        self.links.is_empty()
    }

    /// The mirror that a topic is or was.
    pub fn mirror(&self, topic: TopicId) -> Option<&Arc<Mirror>> {
        self.mirrors.get(&topic)
    }

    /// The mirrors of one link, in any state, by topic id.
    pub fn mirrors_of<'a>(
        &'a self,
        link: &'a str,
    ) -> impl Iterator<Item = (TopicId, &'a Arc<Mirror>)> {
        let all = self.mirrors.iter().map(|(topic, mirror)| (*topic, mirror));
        all.filter(move |(_, mirror)| mirror.link == link)
    }

    /// The id of the unfinished reversal that has made a topic read-only.
    pub fn reversal_of(&self, topic: TopicId) -> Option<u64> {
        match self.mirror(topic)?.state {
            MirrorState::Reversing { id } => Some(id),
            MirrorState::Mirroring | MirrorState::Failed(_) | MirrorState::Promoted => None,
        }
    }

    /// The id of a link's unfinished reversal.
    pub fn reversal_by(&self, link: &str) -> Option<u64> {
        self.mirrors_of(link).find_map(|(topic, _)| self.reversal_of(topic))
    }

    /// The topics that were promoted from format version 9 on, by id.
    pub fn promotion_points(&self) -> impl Iterator<Item = (TopicId, &PromotionPoint)> {
        self.promotion_points.iter().map(|(topic, point)| (*topic, &**point))
    }

    /// The last committed batch that a partition had copied at its promotion, if that is known.
    pub fn last_batch(&self, topic: TopicId, index: usize) -> Option<BatchSummary> {
        *self.last_batches.get(&topic)?.get(index)?
    }

    /// The link that created an entry, unless an operator has set it since.
    pub fn owner_of(&self, entry: &AccessEntry) -> Option<&str> {
        self.owners.get(entry).map(|link| &**link)
    }

    /// The entries that a link owns.
    pub fn owned_by<'a>(&'a self, link: &'a str) -> impl Iterator<Item = &'a AccessEntry> {
        self.owners.iter().filter(move |(_, owner)| ***owner == *link).map(|(entry, _)| entry)
    }

    /// Whether a link or mirror differs from `before`; it costs what changed.
    pub fn differs_from(&self, before: &Links) -> bool {
        before.links.diff(&self.links).next().is_some()
            || before.mirrors.diff(&self.mirrors).next().is_some()
    }

    pub(crate) fn forget_topic(&mut self, topic: TopicId) {
        self.mirrors.remove(&topic);
        self.forget_promotion(topic);
    }

    fn forget_promotion(&mut self, topic: TopicId) {
        self.promotion_points.remove(&topic);
        self.last_batches.remove(&topic);
    }

    /// The records of the owners, which must follow the security records in a snapshot.
    pub(crate) fn owner_records(&self) -> impl Iterator<Item = LinkRecord> {
        let owners = self.owners.iter();
        owners.map(|(entry, link)| LinkRecord::OwnAccess {
            link: link.to_string(),
            entry: entry.clone(),
        })
    }

    pub(crate) fn to_records(&self) -> impl Iterator<Item = LinkRecord> {
        let Links { links, mirrors, promotion_points, last_batches, owners: _ } = self;
        let points = promotion_points.iter().map(|(topic, point)| LinkRecord::SetPromotionPoint {
            topic: *topic,
            point: (**point).clone(),
        });
        let links = links.values().map(|link| LinkRecord::SetLink((**link).clone()));
        let mirrors = mirrors.iter().map(|(topic, mirror)| LinkRecord::SetMirror {
            topic: *topic,
            mirror: (**mirror).clone(),
        });
        let batches = last_batches.iter().map(|(topic, batches)| LinkRecord::SetLastBatches {
            topic: *topic,
            batches: batches.to_vec(),
        });
        links.chain(mirrors).chain(points).chain(batches)
    }
}

impl LinkRecord {
    pub(crate) fn apply_to(&self, image: &mut Image) -> Result<(), String> {
        match self {
            LinkRecord::SetLink(link) => {
                image.links.links.insert(link.name.clone(), Arc::new(link.clone()));
            }
            LinkRecord::RemoveLink { name } => {
                let topics: Vec<_> = image.links.mirrors_of(name).map(|(id, _)| id).collect();
                topics.iter().for_each(|topic| drop(image.links.mirrors.remove(topic)));
                let owned: Vec<_> = image.links.owned_by(name).cloned().collect();
                owned.iter().for_each(|entry| drop(image.links.owners.remove(entry)));
                image.links.links.remove(name);
            }
            LinkRecord::SetMirror { topic, mirror } => {
                if image.topic_by_id(*topic).is_none() || image.links.get(&mirror.link).is_none() {
                    return Err(format!("topic {topic} or link {} does not exist", mirror.link));
                }
                image.links.mirrors.insert(*topic, Arc::new(mirror.clone()));
                if mirror.state == MirrorState::Mirroring {
                    image.links.forget_promotion(*topic);
                }
            }
            LinkRecord::SetPromotionPoint { topic, point } => {
                if image.topic_by_id(*topic).is_none() {
                    return Err(format!("topic {topic} does not exist"));
                }
                image.links.forget_promotion(*topic);
                image.links.promotion_points.insert(*topic, Arc::new(point.clone()));
            }
            LinkRecord::SetLastBatches { topic, batches } => {
                if !image.links.promotion_points.contains_key(topic) {
                    return Err(format!("topic {topic} has no promotion point"));
                }
                image.links.last_batches.insert(*topic, batches.as_slice().into());
            }
            LinkRecord::OwnAccess { link, entry } => {
                if image.links.get(link).is_none() {
                    return Err(format!("link {link} does not exist"));
                }
                image.links.owners.insert(entry.clone(), link.as_str().into());
            }
        }
        Ok(())
    }
}

/// The text of the audit log. It has no secrets.
impl fmt::Display for LinkRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LinkRecord::SetLink(link) if link.is_promoted => {
                write!(f, "promoted link {}", link.name)
            }
            LinkRecord::SetLink(Link { name, source_cluster_id, settings, .. }) => {
                write!(f, "set link {name} to cluster {source_cluster_id}")?;
                let shown = ["bootstrap.servers", "topics", "groups", "copy"];
                let mut shown = settings.0.iter().filter(|(key, _)| shown.contains(&key.as_str()));
                shown.try_for_each(|(key, value)| write!(f, ", {key}={value}"))
            }
            LinkRecord::RemoveLink { name } => write!(f, "deleted link {name}"),
            LinkRecord::SetMirror { mirror: Mirror { link, source_name, state, .. }, .. } => {
                let verb = match state {
                    MirrorState::Mirroring => "started",
                    MirrorState::Failed(_) => "stopped",
                    MirrorState::Promoted => "promoted",
                    MirrorState::Reversing { .. } => "began a reversal to",
                };
                write!(f, "{verb} the mirror of topic {source_name} in link {link}")
            }
            LinkRecord::SetPromotionPoint { topic, .. } => {
                write!(f, "recorded the offsets at which topic {topic} was promoted")
            }
            LinkRecord::SetLastBatches { topic, .. } => {
                write!(f, "recorded the last batches that topic {topic} had copied")
            }
            LinkRecord::OwnAccess { link, .. } => write!(f, "link {link} copied an access rule"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link() -> LinkRecord {
        LinkRecord::SetLink(Link {
            name: "l".into(),
            source_cluster_id: "c".into(),
            settings: LinkSettings([("sasl.password".into(), "xyz".into())].into()),
            is_promoted: false,
            promoted_topics: ["t".into()].into(),
        })
    }

    #[test]
    fn the_records_keep_their_bytes() {
        let bytes = |record: &LinkRecord| postcard::to_vec(record).unwrap();
        assert_eq!(bytes(&link()), b"\0\x01l\x01c\x01\x0dsasl.password\x03xyz\0\x01\x01t");
        assert_eq!(bytes(&LinkRecord::RemoveLink { name: "l".into() }), b"\x01\x01l");
        for (state, tail) in [
            (MirrorState::Mirroring, &b"\0"[..]),
            (MirrorState::Failed("e".into()), b"\x01\x01e"),
            (MirrorState::Promoted, b"\x02"),
        ] {
            let source_id = TopicId([8; 16]);
            let mirror = Mirror { link: "l".into(), source_name: "t".into(), source_id, state };
            let record = LinkRecord::SetMirror { topic: TopicId([9; 16]), mirror };
            assert_eq!(
                bytes(&record),
                [&[2][..], &[9; 16], b"\x01l\x01t", &[8; 16], tail].concat()
            );
        }
    }

    #[test]
    fn no_text_form_shows_a_secret() {
        assert!(!format!("{0} {0:?}", link()).contains("xyz"));
    }
}
