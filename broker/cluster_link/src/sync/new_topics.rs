//! Finds the source topics that a link selects and does not mirror yet, and creates their mirrors.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster::Change;
use context::{NodeContext, excerpt};
use metadata::{
    INTERNAL_TOPICS, Image, Link, LinkRecord, MetadataRecord, Mirror, MirrorState, MirrorWriter,
    OriginRecord, SCHEMAS_TOPIC, TopicId,
};
use protocol::StrBytes;
use protocol::messages::CreateTopicsRequest;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use runtime::task::yield_if_slice_used;

use super::configs::ConfigRules;
use crate::error::SourceError;
use crate::settings::Settings;
use crate::shard::{CreateTopics, LinkShard};
use crate::source::{Pool, SourceTopics, describe_configs, topic_name};

/// One metadata change creates about this many partitions; the next round continues.
const PARTITIONS_PER_CHANGE: usize = 1_000;

/// Mirror topics that are ready to be created.
pub(crate) struct NewTopics {
    create: CreateTopics,
    node: Arc<NodeContext>,
    /// Each with the source's name and id, by the mirror's name.
    topics: BTreeMap<String, (CreatableTopic, String, TopicId)>,
    pub skipped: Vec<Skipped>,
    /// Further topics wait for the next change.
    pub has_more: bool,
}

/// A selected topic that has no mirror.
pub(crate) struct Skipped {
    /// Its name in the source.
    pub name: String,
    pub reason: String,
    pub cause: SkipCause,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SkipCause {
    /// The source does not describe the topic.
    Unavailable,
    /// This cluster uses the mirror's name for another topic.
    NameTaken,
    /// Reading its configs or creating the mirror failed.
    Failure,
}

/// The topics to ask the source about; `None` for all.
pub(crate) fn wanted_names<'a>(
    image: &'a Image,
    link: &'a Link,
    settings: &'a Settings,
) -> Option<Vec<&'a str>> {
    if settings.topics.has_wildcards() && !link.is_promoted {
        return None;
    }
    let mirrors = image.links.mirrors_of(&link.name).map(|(_, mirror)| mirror);
    let active = mirrors.filter(|mirror| mirror.state == MirrorState::Mirroring);
    let named = settings.topics.names().filter(|_| !link.is_promoted);
    let named = named.filter(|name| !link.promoted_topics.contains(*name));
    let names: BTreeSet<&str> = active.map(|it| it.source_name.as_str()).chain(named).collect();
    Some(names.into_iter().collect())
}

/// Reads what is needed to create the missing mirrors of `link`.
pub(crate) async fn discover(
    shard: &LinkShard,
    pool: &Pool,
    link: &Link,
    source: &SourceTopics,
) -> Result<NewTopics, SourceError> {
    let (image, settings) = (shard.images.current(), &pool.source.settings);
    let mut new = NewTopics::empty(shard);
    // After a reversal, a mirror's name need not follow from its source's.
    let mirrors = image.links.mirrors_of(&link.name);
    let mirrored: BTreeSet<&str> = mirrors.map(|(_, it)| it.source_name.as_str()).collect();
    // A registry creates its topic with the first schema. A listing also hides a forbidden topic.
    let lacks_schemas = settings.copies.schemas
        && source.get(SCHEMAS_TOPIC).is_err()
        && pool.topics(Some(&[SCHEMAS_TOPIC])).await?.is_unknown(SCHEMAS_TOPIC);
    let (mut found, mut partitions) = (Vec::new(), 0);
    let matched = source.names().filter(|name| !settings.topics.has_name(name));
    for name in settings.topics.names().chain(matched).filter(|_| !link.is_promoted) {
        yield_if_slice_used().await;
        let local = settings.mirror_name(name);
        let mirror_of = |name: &str| image.links.mirror(image.topic(name)?.id);
        let is_own = |name: &str| mirror_of(name).is_some_and(|it| it.link == link.name);
        // A link to this same cluster must not mirror its own mirrors.
        let is_loop = *link.source_cluster_id == *image.cluster_id && is_own(name);
        if !settings.selects(name)
            || link.promoted_topics.contains(name)
            || mirrored.contains(name)
            || (lacks_schemas && name == SCHEMAS_TOPIC)
            || is_loop
        {
            continue;
        }
        let shown = excerpt(&local);
        let taken = |problem| Err((SkipCause::NameTaken, format!("topic {shown} {problem}")));
        let described = source.get(name).map_err(|reason| (SkipCause::Unavailable, reason));
        let checked = described.and_then(|topic| {
            if topic.is_internal || INTERNAL_TOPICS.contains(&&*local) {
                return taken("is internal and cannot be mirrored");
            }
            match image.topic(&local) {
                Some(_) => taken("already exists in this cluster"),
                None => Ok(topic),
            }
        });
        match checked {
            Ok(topic)
                if partitions == 0 || partitions + topic.leaders.len() <= PARTITIONS_PER_CHANGE =>
            {
                partitions += topic.leaders.len();
                found.push((name, local, topic));
            }
            Ok(_) => new.has_more = true,
            Err((cause, reason)) => {
                new.skipped.push(Skipped { name: name.to_owned(), reason, cause })
            }
        }
    }
    if found.is_empty() {
        return Ok(new);
    }
    let names: Vec<&str> = found.iter().map(|(name, ..)| *name).collect();
    let configs = pool.with_any(async |it| describe_configs(it, &names).await).await?;
    let mut rules = ConfigRules::of(&image);
    let default_replicas = new.node.config.default_replication_factor.max(1) as usize;
    for ((name, local, topic), configs) in found.into_iter().zip(configs) {
        yield_if_slice_used().await;
        let overrides = match configs {
            // The config sync reports the values that are left out.
            Ok(configs) => rules.overrides(name, &configs, &mut Vec::new()),
            Err(error) => {
                let (name, reason) = (name.to_owned(), error.to_string());
                new.skipped.push(Skipped { name, reason, cause: SkipCause::Failure });
                continue;
            }
        };
        let replicas = topic.replicas.max(default_replicas).min(image.brokers().count());
        let replicas = settings.replication_factor.map_or(replicas, |it| it as usize);
        new.add(local, (name, topic.id), topic.leaders.len(), replicas, overrides);
    }
    Ok(new)
}

impl NewTopics {
    pub(crate) fn empty(shard: &LinkShard) -> NewTopics {
        let (create, node) = (shard.create_topics, shard.context.node.clone());
        NewTopics { create, node, topics: BTreeMap::new(), skipped: Vec::new(), has_more: false }
    }

    /// Adds the mirror `name` of the source's topic with this name and id.
    pub(crate) fn add(
        &mut self,
        name: String,
        (source_name, source_id): (&str, TopicId),
        partitions: usize,
        replicas: usize,
        overrides: BTreeMap<String, String>,
    ) {
        let configs = overrides.into_iter().map(|(key, value)| {
            CreatableTopicConfig::default()
                .with_name(StrBytes::from_string(key))
                .with_value(Some(StrBytes::from_string(value)))
        });
        let request = CreatableTopic::default()
            .with_name(topic_name(&name))
            .with_num_partitions(partitions as i32)
            .with_replication_factor(replicas as i16)
            .with_configs(configs.collect());
        self.topics.insert(name, (request, source_name.to_owned(), source_id));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    /// The records that create the topics as read-only mirrors, and all skipped topics.
    pub(crate) fn decide(self, image: &Image, link: &Link) -> Change<Vec<Skipped>> {
        let NewTopics { create, node, mut topics, mut skipped, .. } = self;
        topics.retain(|_, (_, name, _)| !link.is_promoted && !link.promoted_topics.contains(name));
        let requests = topics.values().map(|(request, ..)| request.clone()).collect();
        let Change { mut records, response } =
            create(image, &node.config, CreateTopicsRequest::default().with_topics(requests));
        for result in response {
            let Some((_, source_name, source_id)) = topics.remove(result.name.as_str()) else {
                continue;
            };
            if result.error_code != 0 {
                let reason = excerpt(result.error_message.as_deref().unwrap_or_default());
                let reason = format!("cannot create topic {}: {reason}", excerpt(&result.name));
                skipped.push(Skipped { name: source_name, reason, cause: SkipCause::Failure });
                continue;
            }
            let (topic, source) =
                (TopicId(result.topic_id.into_bytes()), format!("link {}", link.name));
            records.push(MetadataRecord::Origin(OriginRecord::Begin {
                topic,
                writer: MirrorWriter::Link,
                source,
            }));
            let mirror = Mirror {
                link: link.name.clone(),
                source_name,
                source_id,
                state: MirrorState::Mirroring,
            };
            records.push(MetadataRecord::Link(LinkRecord::SetMirror { topic, mirror }));
        }
        Change { records, response: skipped }
    }
}
