//! Creates, updates and deletes links. The caller commits the changes, so that they are audited.

use std::time::Duration;

use cluster::Change;
use context::excerpt;
use futures_util::future::LocalBoxFuture;
use metadata::{
    FormatVersion, Image, Link, LinkRecord, LinkSettings, MetadataRecord, Mirror, MirrorState,
    OriginRecord, ProtectedTopics, SCHEMAS_TOPIC,
};
use runtime::time::timeout;

use crate::error::SourceError;
use crate::reversal::reject_unfinished;
use crate::settings::{BOOTSTRAP, CONNECTION_KEYS, COPY, Copies, PREFIX, REVERSED, Settings};
use crate::source::{Pool, Source, read_access};
use crate::sync::{NewTopics, SkipCause, discover, wanted_names};
use crate::{LinkError, LinkShard};

const LINKS_MAX: usize = 64;
const NAME_BYTES_MAX: usize = 64;
/// Below the request timeouts of clients.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(25);
const ADVERTISED_TRIED_MAX: usize = 3;

/// A new or changed link whose source has responded.
pub struct Definition {
    link: Link,
    /// The settings that an update replaces.
    replaced: Option<LinkSettings>,
    settings: Settings,
    topics: NewTopics,
}

/// Validates the settings of a link by connecting to its source. An update keeps the settings
/// that `given` lacks.
///
/// # Errors
/// [`LinkError`].
pub fn define<'a>(
    shard: &'a LinkShard,
    name: &'a str,
    given: LinkSettings,
    is_update: bool,
) -> LocalBoxFuture<'a, Result<Definition, LinkError>> {
    Box::pin(async move {
        let image = shard.images.current();
        if image.format_version() < FormatVersion::V5 {
            return Err(LinkError::FormatVersion);
        }
        reject_unfinished(&image, name)?;
        let mut link = match is_update {
            true => updated(known_link(&image, name)?, given)?,
            false => new_link(name, given).and_then(|it| check_new(&image, &it).map(|_| it))?,
        };
        let settings = parse_settings(shard, &image, &link.settings)?;
        let pool =
            Pool::new(Source::new(settings.clone(), is_update.then_some(&*link.source_cluster_id)));
        let read = async {
            let source = pool.topics(wanted_names(&image, &link, &settings).as_deref()).await?;
            link.source_cluster_id = pool.source.cluster_id().to_owned();
            let topics = discover(shard, &pool, &link, &source).await?;
            check_access(&pool, &image).await?;
            // The addresses that the source advertises may not be reachable from here.
            let mut reached = Ok(());
            for broker in pool.source.broker_ids().into_iter().take(ADVERTISED_TRIED_MAX) {
                reached = pool.take(broker).await.map(drop);
                if reached.is_ok() {
                    break;
                }
            }
            reached.map(|()| topics)
        };
        let timed_out = |_| LinkError::Source("the source did not respond in time".to_owned());
        let topics = timeout(SOURCE_TIMEOUT, read).await.map_err(timed_out)??;
        let replaced = image.links.get(name).filter(|_| is_update).map(|it| it.settings.clone());
        Ok(Definition { link, replaced, settings, topics })
    })
}

/// Parses settings that are to be stored, and checks that this cluster can follow them.
pub(crate) fn parse_settings(
    shard: &LinkShard,
    image: &Image,
    stored: &LinkSettings,
) -> Result<Settings, LinkError> {
    if stored.0.contains_key(COPY) && image.format_version() < FormatVersion::V9 {
        return Err(LinkError::FormatVersion9);
    }
    if stored.0.contains_key(REVERSED) && image.format_version() < FormatVersion::V12 {
        return Err(LinkError::Invalid(format!("{REVERSED} needs millrace.format.version 12")));
    }
    let settings = Settings::parse(stored).map_err(LinkError::Invalid)?;
    if settings.copies.acls && shard.context.node.config.access.authorizer.is_none() {
        let reason = "this cluster has no authorizer.class.name, so it would ignore ACLs";
        return Err(LinkError::Invalid(format!("{COPY}: {reason}")));
    }
    Ok(settings)
}

/// Checks that the source shows the access rules that the link is to copy.
async fn check_access(pool: &Pool, image: &Image) -> Result<(), SourceError> {
    if pool.source.settings.copies.has_access() {
        read_access(pool, &image.cluster_id).await?;
    }
    Ok(())
}

/// Whether the link `name` copies quotas once it has the `given` settings.
pub fn copies_quotas(image: &Image, name: &str, given: &LinkSettings) -> bool {
    let list = given.0.get(COPY).or_else(|| image.links.get(name)?.settings.0.get(COPY));
    list.is_some_and(|list| Copies::parse(list).is_ok_and(|copies| copies.quotas))
}

pub(crate) fn new_link(name: &str, settings: LinkSettings) -> Result<Link, LinkError> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.chars().all(is_legal) {
        return Err(LinkError::Invalid(format!(
            "the name of a link has 1 to {NAME_BYTES_MAX} ASCII letters, digits, '.', '_' and '-'"
        )));
    }
    Ok(Link {
        name: name.to_owned(),
        source_cluster_id: String::new(),
        settings,
        is_promoted: false,
        promoted_topics: Default::default(),
    })
}

/// Returns whether the same link exists, as it does if a request is retried.
pub(crate) fn check_new(image: &Image, link: &Link) -> Result<bool, LinkError> {
    match image.links.get(&link.name) {
        Some(old) if old.settings == link.settings && !old.is_promoted => Ok(true),
        Some(_) => Err(LinkError::Invalid(format!("link {} already exists", link.name))),
        None if image.links.iter().count() >= LINKS_MAX => {
            Err(LinkError::Invalid(format!("a cluster may have at most {LINKS_MAX} links")))
        }
        None => Ok(false),
    }
}

fn updated(link: &Link, LinkSettings(given): LinkSettings) -> Result<Link, LinkError> {
    let invalid = |reason: &str| Err(LinkError::Invalid(reason.to_owned()));
    let mut link = link.clone();
    if link.is_promoted {
        return invalid("a promoted link cannot be changed");
    }
    if given.contains_key(PREFIX) {
        return invalid("the topic prefix of a link cannot be changed");
    }
    if CONNECTION_KEYS.iter().any(|key| given.contains_key(*key)) {
        if !given.contains_key(BOOTSTRAP) {
            return invalid(
                "the source's address and security settings change together; give both",
            );
        }
        link.settings.0.retain(|key, _| !CONNECTION_KEYS.contains(&key.as_str()));
    }
    link.settings.0.extend(given);
    Ok(link)
}

/// A link mirrors a source topic only once, and the registry reads only one name.
fn check_schemas_name(image: &Image, link: &str) -> Result<(), LinkError> {
    let mirrors = image.links.mirrors_of(link).filter(|(_, it)| it.source_name == SCHEMAS_TOPIC);
    let mut topics = mirrors.filter_map(|(id, _)| image.topic_by_id(id));
    match topics.find(|it| &*it.name != SCHEMAS_TOPIC) {
        Some(topic) => Err(LinkError::Invalid(format!(
            "{COPY}: link {link} already mirrors {SCHEMAS_TOPIC} as {}, which the registry does \
             not read; copy the schemas with another link",
            topic.name
        ))),
        None => Ok(()),
    }
}

impl Definition {
    /// The records that store the link and create its first topics. An update also resumes the
    /// failed mirrors, which are compared with the source again.
    pub fn decide(self, image: &Image) -> Change<Result<(), LinkError>> {
        as_change(self.records(image))
    }

    fn records(self, image: &Image) -> Result<Vec<MetadataRecord>, LinkError> {
        let Definition { mut link, replaced, settings, topics } = self;
        reject_unfinished(image, &link.name)?;
        match replaced {
            None if check_new(image, &link)? => return Ok(Vec::new()),
            None => {}
            Some(replaced) => {
                let now = known_link(image, &link.name)?;
                if now.settings != replaced || now.is_promoted {
                    return Err(LinkError::Invalid(
                        "the link has just changed; try again".to_owned(),
                    ));
                }
                if settings.copies.schemas && replaced.0.get(COPY) != link.settings.0.get(COPY) {
                    check_schemas_name(image, &link.name)?;
                }
                link.promoted_topics = now.promoted_topics.clone();
            }
        }
        let Change { records: created, response: skipped } = topics.decide(image, &link);
        let mut skipped = skipped.into_iter();
        if let Some(topic) =
            skipped.find(|it| it.cause == SkipCause::Failure || settings.topics.has_name(&it.name))
        {
            return Err(LinkError::Invalid(topic.reason));
        }
        let mirrors = image.links.mirrors_of(&link.name);
        let resumed = mirrors.filter(|(_, it)| matches!(it.state, MirrorState::Failed(_))).map(
            |(topic, it)| {
                let mirror = Mirror { state: MirrorState::Mirroring, ..(**it).clone() };
                LinkRecord::SetMirror { topic, mirror }
            },
        );
        let own = [LinkRecord::SetLink(link.clone())].into_iter().chain(resumed);
        Ok(own.map(MetadataRecord::Link).chain(created).collect())
    }
}

/// The records that delete a link. Its unpromoted topics prevent that, unless `with_topics` deletes
/// them too: without a link nothing could make them writable. An unfinished reversal is cancelled:
/// its topics have only their own records, so they stay and become writable again.
pub fn delete(image: &Image, name: &str, with_topics: bool) -> Change<Result<(), LinkError>> {
    as_change(known_link(image, name).and_then(|_| {
        let (mut topics, mut records) = (Vec::new(), Vec::new());
        for (topic, mirror) in image.links.mirrors_of(name) {
            match mirror.state {
                MirrorState::Mirroring | MirrorState::Failed(_) => {
                    topics.extend(image.topic_by_id(topic))
                }
                MirrorState::Reversing { .. } => {
                    records.push(MetadataRecord::Origin(OriginRecord::Promote { topic }))
                }
                MirrorState::Promoted => {}
            }
        }
        if !topics.is_empty() && !with_topics {
            return Err(LinkError::Invalid(format!(
                "link {name} has {} topic(s) that are not promoted; promote them first, or delete \
                 them too with --allow-data-loss",
                topics.len()
            )));
        }
        let protected = ProtectedTopics::of(image);
        for topic in topics {
            protected.check_deletion(topic).map_err(|it| LinkError::Invalid(it.to_string()))?;
            records.push(MetadataRecord::DeleteTopic { topic: topic.id });
        }
        records.push(MetadataRecord::Link(LinkRecord::RemoveLink { name: name.to_owned() }));
        Ok(records)
    }))
}

pub(crate) fn known_link<'a>(image: &'a Image, name: &str) -> Result<&'a Link, LinkError> {
    let link = image.links.get(name).map(|link| &**link);
    link.ok_or_else(|| LinkError::UnknownLink(excerpt(name).to_owned()))
}

pub(crate) fn as_change(
    records: Result<Vec<MetadataRecord>, LinkError>,
) -> Change<Result<(), LinkError>> {
    match records {
        Ok(records) => Change { records, response: Ok(()) },
        Err(error) => Change { records: Vec::new(), response: Err(error) },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> LinkSettings {
        LinkSettings(
            pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect(),
        )
    }

    #[test]
    fn a_new_address_never_gets_the_old_password() {
        let link = Link {
            name: "l".into(),
            source_cluster_id: "c".into(),
            settings: settings(&[(BOOTSTRAP, "a:1"), ("sasl.password", "p"), ("topics", "t")]),
            is_promoted: false,
            promoted_topics: Default::default(),
        };
        let after = |given| updated(&link, settings(given)).map(|link| link.settings);
        assert_eq!(
            after(&[(BOOTSTRAP, "b:1")]),
            Ok(settings(&[(BOOTSTRAP, "b:1"), ("topics", "t")]))
        );
        assert_eq!(after(&[("topics", "t")]), Ok(link.settings.clone()));
        assert!(after(&[("security.protocol", "SASL_PLAINTEXT")]).is_err());
    }
}
