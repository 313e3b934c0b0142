//! The topics of an image, with the indexes that spare their readers a walk over all of them.
//!
//! All maps are persistent: a clone shares them, and a change copies one path of each. Lookups are
//! on the produce and fetch path and use hash maps, because a persistent B-tree is slower than
//! `std`'s. The hash maps are never iterated, so their order cannot affect a simulation.
//!
//! Invariant: every index describes exactly the topics in `by_id`. Only `Topics::replace` writes.

use std::borrow::Cow;
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use config::{BrokerValues, ConditionalAppend, TopicConfig, TopicOverrides};
use imbl::shared_ptr::DefaultSharedPtr;
use imbl::{GenericHashMap, OrdMap, OrdSet};
use runtime::collections::BuildHasher;

use crate::delta::{TopicChange, changed_entries};
use crate::group_class::class_of;
use crate::group_partitions::GroupPartitions;
use crate::ids::{PartitionId, TopicId};
use crate::image::Topic;
use crate::visits;

/// One version of a topic. Versions are equal if they are the same allocation, so that comparing
/// two images never looks into a topic.
#[derive(Debug)]
struct Version(Arc<Topic>);

impl Clone for Version {
    fn clone(&self) -> Version {
        visits::record(1);
        Version(self.0.clone())
    }
}

impl PartialEq for Version {
    fn eq(&self, other: &Version) -> bool {
        visits::record(1);
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Version {
    fn visit(&self) -> &Arc<Topic> {
        visits::record(1);
        &self.0
    }
}

type Lookup<K> = GenericHashMap<K, Version, BuildHasher, DefaultSharedPtr>;

/// All live topics.
#[derive(Clone, Debug)]
pub(crate) struct Topics {
    by_name: OrdMap<Arc<str>, Version>,
    /// Keyed by [`TopicId::as_u128`]: integers compare and hash faster than bytes.
    by_id: OrdMap<u128, Version>,
    name_lookup: Lookup<Arc<str>>,
    id_lookup: Lookup<u128>,
    pub(crate) by_group: GroupPartitions,
    /// Compacted topics by their `max.compaction.lag.ms`.
    compaction_lags: OrdSet<(i64, TopicId)>,
    /// The topics whose leaders are pinned to racks.
    pinned: OrdSet<TopicId>,
    /// The topics with a partition in a group of another class than theirs.
    in_other_class: OrdSet<TopicId>,
    /// The topics that are being deleted.
    deleting: OrdSet<TopicId>,
    pub(crate) defaults: Arc<BrokerValues>,
    /// Shared by all topics without overrides.
    default_config: Arc<TopicConfig>,
}

impl Topic {
    /// The overrides that `config` reflects. An internal topic does not inherit `memory`
    /// durability: its records decide the outcome of transactions on `disk` topics too.
    pub fn overrides_in_effect(&self, defaults: &BrokerValues) -> Cow<'_, TopicOverrides> {
        let durability = || TopicConfig::resolve(&self.overrides, defaults).durability;
        match self.internal && durability() == config::Durability::Memory {
            true => Cow::Owned(self.overrides.synced_by_default()),
            false => Cow::Borrowed(&self.overrides),
        }
    }
}

impl Topics {
    pub(crate) fn new(defaults: Arc<BrokerValues>) -> Topics {
        Topics {
            by_name: OrdMap::new(),
            by_id: OrdMap::new(),
            name_lookup: Lookup::default(),
            id_lookup: Lookup::default(),
            by_group: GroupPartitions::default(),
            compaction_lags: OrdSet::new(),
            pinned: OrdSet::new(),
            in_other_class: OrdSet::new(),
            deleting: OrdSet::new(),
            default_config: Arc::new(TopicConfig::resolve(&TopicOverrides::default(), &defaults)),
            defaults,
        }
    }

    pub(crate) fn by_name(&self, name: &str) -> Option<&Arc<Topic>> {
        self.name_lookup.get(name).map(Version::visit)
    }

    pub(crate) fn by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.id_lookup.get(&id.as_u128()).map(Version::visit)
    }

    /// All topics, by name.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<Topic>> {
        self.by_name.values().map(Version::visit)
    }

    /// Topics from `name` (inclusive) on, by name.
    pub(crate) fn iter_from(&self, name: &str) -> impl Iterator<Item = &Arc<Topic>> + use<'_> {
        let names = (Bound::Included(name), Bound::Unbounded);
        self.by_name.range::<_, str>(names).map(|(_, topic)| topic.visit())
    }

    /// Topics in a range of ids, by id.
    pub(crate) fn with_ids(&self, ids: RangeInclusive<u128>) -> impl Iterator<Item = &Arc<Topic>> {
        self.by_id.range(ids).map(|(_, topic)| topic.visit())
    }

    /// The topics that differ from those of `before`, by id.
    pub(crate) fn changes_since<'a>(
        &'a self,
        before: &'a Topics,
    ) -> impl Iterator<Item = TopicChange<'a>> {
        changed_entries(&before.by_id, &self.by_id).map(|(id, before, after)| TopicChange {
            id: TopicId(id.to_be_bytes()),
            before: before.map(Version::visit),
            after: after.map(Version::visit),
        })
    }

    pub(crate) fn compaction_lag_ms_min(&self) -> Option<i64> {
        self.compaction_lags.get_min().map(|(lag_ms, _)| *lag_ms)
    }

    /// The topics whose leaders are pinned to racks, by id.
    pub(crate) fn pinned(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.pinned.iter().filter_map(|id| self.by_id(*id))
    }

    /// The topics with a partition in a group of another class than theirs, by id.
    pub(crate) fn in_other_class(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.in_other_class.iter().filter_map(|id| self.by_id(*id))
    }

    /// The topics that are being deleted, by id.
    pub(crate) fn deleting(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.deleting.iter().filter_map(|id| self.by_id(*id))
    }

    /// The config of a topic with these overrides.
    pub(crate) fn resolve(&self, overrides: &TopicOverrides) -> Arc<TopicConfig> {
        match overrides.is_empty() {
            true => self.default_config.clone(),
            false => Arc::new(TopicConfig::resolve(overrides, &self.defaults)),
        }
    }

    /// Replaces the broker defaults. Topics change only if a value that they inherit does.
    pub(crate) fn set_defaults(&mut self, defaults: Arc<BrokerValues>) {
        let inherited = TopicConfig::resolve(&TopicOverrides::default(), &defaults);
        self.defaults = defaults;
        if inherited == *self.default_config {
            return;
        }
        self.default_config = Arc::new(inherited);
        for topic in self.clone().iter() {
            self.insert(Topic { config: self.resolve(&topic.overrides), ..(**topic).clone() });
        }
    }

    /// Adds a topic, or replaces the one with its id.
    pub(crate) fn insert(&mut self, mut topic: Topic) {
        if let Cow::Owned(overrides) = topic.overrides_in_effect(&self.defaults) {
            topic.config = self.resolve(&overrides);
        }
        // The schema registries of all nodes agree on ids by conditional appends.
        if *topic.name == *crate::protected_topics::SCHEMAS_TOPIC
            && topic.config.conditional_append == ConditionalAppend::Off
        {
            Arc::make_mut(&mut topic.config).conditional_append = ConditionalAppend::Allowed;
        }
        if topic.config.read_only != topic.is_read_only() {
            Arc::make_mut(&mut topic.config).read_only = topic.is_read_only();
        }
        if topic.config.deletion != topic.deletion {
            Arc::make_mut(&mut topic.config).deletion = topic.deletion;
        }
        self.replace(topic.id, Some(Arc::new(topic)));
    }

    pub(crate) fn remove(&mut self, id: TopicId) {
        self.replace(id, None);
    }

    fn replace(&mut self, id: TopicId, after: Option<Arc<Topic>>) {
        let before = self.by_id(id).cloned();
        if after.is_none() {
            self.by_id.remove(&id.as_u128());
            self.id_lookup.remove(&id.as_u128());
        }
        if let Some(topic) = &before {
            if after.as_ref().is_none_or(|after| after.name != topic.name) {
                self.by_name.remove(&topic.name);
                self.name_lookup.remove(&topic.name);
            }
            self.compaction_lags.remove(&(topic.config.max_compaction_lag_ms, id));
            self.pinned.remove(&id);
            self.in_other_class.remove(&id);
            self.deleting.remove(&id);
        }
        if let Some(topic) = &after {
            let version = || Version(topic.clone());
            self.by_id.insert(id.as_u128(), version());
            self.id_lookup.insert(id.as_u128(), version());
            self.by_name.insert(topic.name.clone(), version());
            self.name_lookup.insert(topic.name.clone(), version());
            if topic.config.cleanup_policy.compact {
                self.compaction_lags.insert((topic.config.max_compaction_lag_ms, id));
            }
            if topic.deletion.is_some() {
                self.deleting.insert(id);
            }
            if !topic.config.leader_racks.is_empty() {
                self.pinned.insert(id);
            }
            if topic.partitions.iter().any(|it| class_of(it.group) != topic.config.class) {
                self.in_other_class.insert(id);
            }
        }
        let change = TopicChange { id, before: before.as_ref(), after: after.as_ref() };
        for (index, before, after) in change.changed_records() {
            let id = PartitionId { topic: id, index };
            if let Some(record) = before {
                self.by_group.remove(record.group, id);
            }
            if let Some(record) = after {
                self.by_group.insert(record.group, id);
            }
        }
    }
}
