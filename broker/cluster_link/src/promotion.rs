//! Promotes mirror topics to ordinary ones.
//!
//! A promotion is one metadata entry, and nothing is pending before it: a request that finds the
//! mirrors incomplete fails, and the client asks again. A stored "promote when drained" was
//! rejected, because it would fire whenever the source's producers happen to pause.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use cluster::{Change, Method, PeerCall};
use context::excerpt;
use futures_util::future::LocalBoxFuture;
use metadata::{
    BatchSummary, FormatVersion, Image, Link, LinkRecord, MetadataRecord, Mirror, MirrorState,
    OriginRecord, PartitionId, PartitionPoint, PromotionPoint, TopicId,
};
use runtime::Mutant;
use runtime::time::{timeout, wall_clock_ms};
use serde::{Deserialize, Serialize};

use crate::admin::{as_change, known_link};
use crate::progress::{self, Progress};
use crate::reversal::{read_last_batches, reject_unfinished};
use crate::source::{Bound, Pool, SourceTopic, list_offsets};
use crate::sync::{SkipCause, Skipped, Syncer, call_syncer, sync_access};
use crate::{LinkError, LinkShard};

/// Below the request timeouts of clients.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(25);
const FORCE_TIMEOUT: Duration = Duration::from_secs(3);

/// A promotion whose checks have passed.
pub struct Promotion {
    link: String,
    /// The names of mirror topics; none for the whole link.
    topics: Vec<String>,
    /// The partition count of each topic that was checked; `None` if the promotion is forced.
    drained: Option<BTreeMap<TopicId, usize>>,
    /// How far the partitions had copied, as far as their leaders responded.
    progress: BTreeMap<PartitionId, Progress>,
    last_batches: BTreeMap<PartitionId, BatchSummary>,
    now_ms: i64,
}

/// Checks that the mirrors have all of the source's records, and syncs them a last time. With
/// `force`, it does not contact the source.
///
/// # Errors
/// [`LinkError::NotDrained`] if a later attempt may succeed.
pub fn prepare_promotion<'a>(
    shard: &'a LinkShard,
    link: &'a str,
    topics: Vec<String>,
    force: bool,
) -> LocalBoxFuture<'a, Result<Promotion, LinkError>> {
    Box::pin(async move {
        let image = shard.images.current();
        let is_done = unpromoted(&image, link, &topics)?.is_empty()
            && (!topics.is_empty() || known_link(&image, link)?.is_promoted);
        let call = DrainCall { link: link.to_owned(), topics: topics.clone(), force };
        let drained = match (is_done, force) {
            (true, _) => Some(BTreeMap::new()),
            (false, true) => {
                call_syncer(shard, call, FORCE_TIMEOUT).await;
                None
            }
            (false, false) => {
                Some(call_syncer(shard, call, DRAIN_TIMEOUT).await.ok_or_else(no_syncer)??)
            }
        };
        let image = shard.images.current();
        let mirrors = unpromoted(&image, link, &topics)?.into_keys().filter(|_| has_points(&image));
        let progress = progress::collect(shard, link, mirrors).await;
        let stable = progress.iter().map(|(id, it)| (*id, it.last_stable_offset)).collect();
        let last_batches = read_last_batches(shard, stable).await;
        let (link, now_ms) = (link.to_owned(), wall_clock_ms());
        Ok(Promotion { link, topics, drained, progress, last_batches, now_ms })
    })
}

impl Promotion {
    /// The records that make the topics writable. Promoting a topic again changes nothing.
    pub fn decide(self, image: &Image) -> Change<Result<(), LinkError>> {
        as_change(self.records(image))
    }

    fn records(self, image: &Image) -> Result<Vec<MetadataRecord>, LinkError> {
        let before = known_link(image, &self.link)?;
        let mut link =
            Link { is_promoted: before.is_promoted || self.topics.is_empty(), ..before.clone() };
        if self.drained.iter().flatten().any(|(id, _)| image.topic_by_id(*id).is_none()) {
            return Err(just_deleted());
        }
        let mut records = Vec::new();
        for (topic, mirror) in unpromoted(image, &self.link, &self.topics)? {
            let partitions = image.topic_by_id(topic).map(|it| it.partitions.len());
            let is_checked = |drained: &BTreeMap<_, _>| drained.get(&topic).copied() == partitions;
            if !self.drained.as_ref().is_none_or(is_checked) {
                return Err(LinkError::NotDrained(format!(
                    "topic {} has just changed",
                    mirror.source_name
                )));
            }
            if !link.is_promoted {
                link.promoted_topics.insert(mirror.source_name.clone());
            }
            let point = self.point(image, &link, topic, mirror)?;
            let mirror = Mirror { state: MirrorState::Promoted, ..mirror.clone() };
            records.push(MetadataRecord::Link(LinkRecord::SetMirror { topic, mirror }));
            records.push(MetadataRecord::Origin(OriginRecord::Promote { topic }));
            records.extend(point.into_iter().map(MetadataRecord::Link));
        }
        records
            .extend((link != *before).then_some(MetadataRecord::Link(LinkRecord::SetLink(link))));
        Ok(records)
    }

    /// The records from which a reversal finds where the two logs part.
    fn point(
        &self,
        image: &Image,
        link: &Link,
        topic: TopicId,
        mirror: &Mirror,
    ) -> Result<Vec<LinkRecord>, LinkError> {
        let Some(found) = image.topic_by_id(topic).filter(|_| has_points(image)) else {
            return Ok(Vec::new());
        };
        let of_partition = |index| match self.progress.get(&PartitionId { topic, index }) {
            Some(it) => {
                Ok(PartitionPoint { end: it.high_watermark, stable: it.last_stable_offset })
            }
            None if self.drained.is_none() => Ok(PartitionPoint::default()),
            None => Err(not_drained(format_args!("{}-{index} has no leader", found.name))),
        };
        let partitions = (0..found.partitions.len() as i32).map(of_partition);
        let point = PromotionPoint {
            source_cluster_id: link.source_cluster_id.clone(),
            source_id: mirror.source_id,
            promoted_at_ms: self.now_ms,
            partitions: partitions.collect::<Result<_, _>>()?,
        };
        let last_batch = |index| self.last_batches.get(&PartitionId { topic, index }).copied();
        let batches = (0..found.partitions.len() as i32).map(last_batch).collect();
        Ok(vec![
            LinkRecord::SetPromotionPoint { topic, point },
            LinkRecord::SetLastBatches { topic, batches },
        ])
    }
}

fn has_points(image: &Image) -> bool {
    image.format_version() >= FormatVersion::V9
}

/// The mirrors with these names, or all of the link, that are still read-only.
fn unpromoted<'a>(
    image: &'a Image,
    link: &'a str,
    names: &[String],
) -> Result<BTreeMap<TopicId, &'a Mirror>, LinkError> {
    known_link(image, link)?;
    reject_unfinished(image, link)?;
    let find = |name: &String| {
        let id = image.topic(name).map(|topic| topic.id);
        let found = id.and_then(|id| Some((id, &**image.links.mirror(id)?)));
        found.filter(|(_, mirror)| mirror.link == link).ok_or_else(|| {
            LinkError::Invalid(format!("topic {} is not a mirror of link {link}", excerpt(name)))
        })
    };
    let mut mirrors: BTreeMap<_, _> = match names.is_empty() {
        true => image.links.mirrors_of(link).map(|(id, mirror)| (id, &**mirror)).collect(),
        false => names.iter().map(find).collect::<Result<_, _>>()?,
    };
    mirrors.retain(|_, mirror| mirror.state != MirrorState::Promoted);
    Ok(mirrors)
}

fn no_syncer() -> LinkError {
    LinkError::NotDrained("the node that syncs the link did not respond in time".to_owned())
}

fn just_deleted() -> LinkError {
    not_drained("a mirror has just been deleted, and is not copied again yet")
}

pub(crate) fn not_drained(reason: impl ToString) -> LinkError {
    LinkError::NotDrained(reason.to_string())
}

/// Runs the checks on the syncing node, where they exclude its rounds. The fields keep their order.
#[derive(Serialize, Deserialize)]
pub(crate) struct DrainCall {
    link: String,
    topics: Vec<String>,
    force: bool,
}

impl PeerCall for DrainCall {
    const METHOD: Method = Method::LinkDrain;
    type Response = Result<BTreeMap<TopicId, usize>, LinkError>;
}

impl DrainCall {
    pub(crate) async fn serve(
        self,
        shard: Rc<LinkShard>,
    ) -> Result<BTreeMap<TopicId, usize>, LinkError> {
        let syncer = shard.syncer(&self.link).ok_or_else(no_syncer)?;
        if self.force {
            let _ = timeout(FORCE_TIMEOUT, syncer.reapply_offsets(&shard)).await;
            return Ok(BTreeMap::new());
        }
        let drained = timeout(DRAIN_TIMEOUT, drain(&shard, &syncer, &self.topics)).await;
        drained.map_err(|_| not_drained("the source did not respond in time"))?
    }
}

async fn drain(
    shard: &LinkShard,
    syncer: &Syncer,
    names: &[String],
) -> Result<BTreeMap<TopicId, usize>, LinkError> {
    let _lock = syncer.lock.acquire(1).await;
    reject_failed(&shard.images.current(), &syncer.name, names)?;
    let mut synced = syncer.sync_topics(shard, true).await.map_err(not_drained)?;
    if synced.has_more {
        return Err(not_drained("mirror topics are still being created or changed"));
    }
    if names.is_empty() {
        reject_skipped(&synced.skipped)?;
        let access = sync_access(shard, &syncer.pool, &syncer.name, true).await;
        let unfinished = access.has_more.then(|| "access rules are still being copied".to_owned());
        access.problem.or(unfinished).map_or(Ok(()), |problem| Err(not_drained(problem)))?;
    }
    let image = shard.images.current();
    let mut sources = BTreeMap::new();
    for (id, mirror) in unpromoted(&image, &syncer.name, names)? {
        let absent = || {
            synced
                .absent
                .remove(&id)
                .unwrap_or_else(|| format!("topic {} is new", mirror.source_name))
        };
        sources.insert(id, synced.present.remove(&id).ok_or_else(absent).map_err(not_drained)?);
    }
    let mut synced_ids = synced.present.keys().chain(synced.absent.keys());
    if names.is_empty() && synced_ids.any(|id| image.topic_by_id(*id).is_none()) {
        return Err(just_deleted());
    }
    let ends = source_ends(&syncer.pool, &sources).await?;
    let progress = progress::collect(shard, &syncer.name, sources.keys().copied()).await;
    for (id, end) in ends.iter().filter(|_| !Mutant::LinkPromotesUndrained.is_on()) {
        let name = &sources[&id.topic].0;
        let checked = check_partition(progress.get(id), *end);
        checked.map_err(|reason| not_drained(format_args!("{name}-{}: {reason}", id.index)))?;
    }
    if !Mutant::LinkPromotesWithOldOffsets.is_on() {
        let mirrors = sources.iter().map(|(id, (name, _))| (name.clone(), *id)).collect();
        let groups = syncer.sync_groups(shard, &mirrors, true).await;
        let active = groups.active.map(|id| format!("group {id} still has members in the source"));
        if let Some(problem) = active.into_iter().chain(groups.problems).next() {
            return Err(not_drained(problem));
        }
    }
    if source_ends(&syncer.pool, &sources).await? != ends {
        return Err(not_drained("producers still write to the source"));
    }
    Ok(sources.into_iter().map(|(id, (_, topic))| (id, topic.leaders.len())).collect())
}

/// A promotion of the whole link would leave a selected topic without a mirror behind for good.
fn reject_skipped(skipped: &[Skipped]) -> Result<(), LinkError> {
    let taken = skipped.iter().find(|it| it.cause == SkipCause::NameTaken);
    match (taken, skipped.first()) {
        (Some(Skipped { name, reason, .. }), _) => Err(LinkError::Invalid(format!(
            "{} is not mirrored, because {reason}; exclude it from the link, or save that \
             topic's records with `millrace consume` and then delete it to copy the source's",
            excerpt(name)
        ))),
        (None, Some(topic)) => Err(not_drained(&topic.reason)),
        (None, None) => Ok(()),
    }
}

fn reject_failed(image: &Image, link: &str, names: &[String]) -> Result<(), LinkError> {
    for mirror in unpromoted(image, link, names)?.into_values() {
        if let MirrorState::Failed(reason) = &mirror.state {
            let name = &mirror.source_name;
            return Err(LinkError::Invalid(format!(
                "the mirror of {name} has failed ({reason}); only a forced promotion is possible, \
                 with --allow-data-loss"
            )));
        }
    }
    Ok(())
}

fn check_partition(progress: Option<&Progress>, source_end: i64) -> Result<(), String> {
    match progress {
        None => Err("the mirror has no leader".to_owned()),
        Some(Progress { error: Some(error), .. }) => Err(error.clone()),
        Some(it) if it.high_watermark < source_end => {
            Err(format!("{} offsets are not copied yet", source_end - it.high_watermark))
        }
        Some(it) if it.high_watermark > source_end => {
            Err("producers still write to the source".to_owned())
        }
        Some(it) if !it.is_verified => {
            Err("the mirror is not compared with the source yet".to_owned())
        }
        Some(it) if it.last_stable_offset < source_end => {
            Err("a transaction is still open".to_owned())
        }
        Some(_) => Ok(()),
    }
}

/// The high watermark of every source partition, by the mirror's id.
async fn source_ends(
    pool: &Pool,
    sources: &BTreeMap<TopicId, (String, SourceTopic)>,
) -> Result<BTreeMap<PartitionId, i64>, LinkError> {
    let mut partitions = Vec::new();
    for (topic, (name, source)) in sources {
        for (index, leader) in (0..).zip(&source.leaders) {
            let missing =
                || not_drained(format_args!("{name}-{index} has no leader in the source"));
            partitions.push((
                PartitionId { topic: *topic, index },
                name.as_str(),
                leader.ok_or_else(missing)?,
            ));
        }
    }
    let mut ends = BTreeMap::new();
    for broker in partitions.iter().map(|it| it.2.broker).collect::<BTreeSet<_>>() {
        let led = || partitions.iter().filter(|it| it.2.broker == broker);
        let keys: Vec<_> =
            led().map(|(id, name, leader)| (*name, id.index, leader.epoch)).collect();
        let mut connection = pool.take(broker).await.map_err(not_drained)?;
        let offsets =
            list_offsets(&mut connection, &keys, Bound::End).await.map_err(not_drained)?;
        pool.put(broker, connection);
        for ((id, ..), end) in led().zip(offsets) {
            ends.insert(*id, end.map_err(not_drained)?);
        }
    }
    Ok(ends)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_drained_if_it_is_verified_complete_and_has_no_open_transaction() {
        let drained = Progress {
            high_watermark: 5,
            last_stable_offset: 5,
            source_end: Some(5),
            is_verified: true,
            error: None,
        };
        assert_eq!(
            [4, 5, 6].map(|end| check_partition(Some(&drained), end).is_ok()),
            [false, true, false]
        );
        for other in [
            Progress { last_stable_offset: 4, ..drained.clone() },
            Progress { is_verified: false, ..drained.clone() },
        ] {
            assert!(check_partition(Some(&other), 5).is_err());
        }
    }

    #[test]
    fn the_call_and_its_response_keep_their_bytes() {
        let call = DrainCall { link: "l".into(), topics: vec!["t".into()], force: true };
        assert_eq!(postcard::to_vec(&call).unwrap(), b"\x01l\x01\x01t\x01");
        let response: <DrainCall as PeerCall>::Response = Err(not_drained("e"));
        assert_eq!(postcard::to_vec(&response).unwrap(), b"\x01\x04\x01e");
    }
}
