//! The metadata changes that a link makes to existing mirrors. Each is validated against the latest
//! image, so a node that has not seen a promotion cannot change the promoted topic.

use std::collections::BTreeMap;
use std::rc::Rc;

use cluster::{Change, ChangeError, MetadataWriter};
use config::TopicOverrides;
use context::run_to_completion;
use metadata::{
    ConfigResource, Image, LinkRecord, MetadataRecord, Mirror, MirrorState, PartitionRecord,
    PartitionRoom, Placer, Topic, TopicId,
};

use super::configs;

/// One change adds at most this many partitions; the next round continues.
const NEW_PARTITIONS_MAX: usize = 10_000;

/// What a mirror should become.
pub(super) struct Wanted {
    pub partitions: usize,
    /// `None` if they were not read in this round.
    pub overrides: Option<BTreeMap<String, String>>,
}

impl Wanted {
    pub(super) fn differs_from(&self, topic: &Topic) -> bool {
        let differs = |wanted| !configs::changes(&topic.overrides, wanted).is_empty();
        self.partitions > topic.partitions.len() || self.overrides.as_ref().is_some_and(differs)
    }
}

/// Commits a change even if the calling task is dropped, as the tasks of a link are.
pub(crate) async fn commit<T: Send + 'static>(
    writer: &Rc<MetadataWriter>,
    decide: impl FnOnce(&Image) -> Change<T> + Send + 'static,
) -> Result<T, ChangeError> {
    let writer = writer.clone();
    run_to_completion(async move { writer.change_metadata(decide).await }).await
}

/// The topic and its mirror, if it is being mirrored.
pub(super) fn mirroring(image: &Image, id: TopicId) -> Option<(&Topic, &Mirror)> {
    let mirror = image.links.mirror(id).filter(|it| it.state == MirrorState::Mirroring)?;
    Some((&**image.topic_by_id(id)?, &**mirror))
}

/// The records that add partitions and change configs, and the problems that remain.
pub(super) fn update(image: &Image, wanted: Vec<(TopicId, Wanted)>) -> Change<Vec<String>> {
    let (mut placer, mut room) = (Placer::new(image), NEW_PARTITIONS_MAX);
    let mut on_nodes = PartitionRoom::new(image);
    let (mut records, mut problems) = (Vec::new(), Vec::new());
    for (id, Wanted { partitions, overrides }) in wanted {
        let Some((topic, _)) = mirroring(image, id) else { continue };
        let added = partitions.saturating_sub(topic.partitions.len()).min(room);
        if added > 0 {
            room -= added;
            placer.begin_topic(Some(topic));
            let replicas = image.placement(topic, 0).map_or(1, |it| it.replicas.len());
            match place(&mut placer, &mut on_nodes, added, replicas) {
                Ok(partitions) => {
                    records.push(MetadataRecord::AddPartitions { topic: id, partitions })
                }
                Err(why) => {
                    problems.push(format!("cannot add partitions to {}: {why}", topic.name))
                }
            }
        }
        let Some(mut overrides) = overrides else { continue };
        let changes = configs::changes(&topic.overrides, &overrides);
        // The result must also fit the mirror's own keys: a tiered topic cannot be compacted.
        let local = topic.overrides.iter().filter(|(key, _)| !configs::is_synced(key));
        overrides.extend(local.map(|(key, value)| (key.to_owned(), value.to_owned())));
        match TopicOverrides::from_stored(overrides).check_inherited(image.defaults()) {
            _ if changes.is_empty() => {}
            Ok(()) => records
                .push(MetadataRecord::AlterConfig { resource: ConfigResource::Topic(id), changes }),
            Err(error) => problems.push(format!("topic {}: {error}", topic.name)),
        }
    }
    if !records.is_empty() {
        records.splice(0..0, placer.take_created());
    }
    Change { records, response: problems }
}

fn place(
    placer: &mut Placer<'_>,
    on_nodes: &mut PartitionRoom<'_>,
    count: usize,
    replicas: usize,
) -> Result<Vec<PartitionRecord>, String> {
    let placed: Option<Vec<_>> = (0..count).map(|_| placer.place(replicas)).collect();
    let placed = placed.ok_or("too few nodes are available")?;
    let groups = placed.iter().map(|partition| partition.group);
    on_nodes.add_to_groups(groups, placer.created()).map_err(|error| error.to_string())?;
    Ok(placed)
}

/// Stops mirrors for the given reasons. Returns false if that could not be committed.
pub(crate) async fn fail_mirrors(
    writer: &Rc<MetadataWriter>,
    reasons: BTreeMap<TopicId, String>,
) -> bool {
    if reasons.is_empty() {
        return true;
    }
    let decide = |image: &Image| {
        let (mut records, mut failed) = (Vec::new(), Vec::new());
        for (id, reason) in reasons {
            let Some((topic, mirror)) = mirroring(image, id) else { continue };
            failed.push((mirror.link.clone(), topic.name.to_string(), reason.clone()));
            let mirror = Mirror { state: MirrorState::Failed(reason), ..mirror.clone() };
            records.push(MetadataRecord::Link(LinkRecord::SetMirror { topic: id, mirror }));
        }
        Change { records, response: failed }
    };
    let Ok(failed) = commit(writer, decide).await else { return false };
    for (link, topic, reason) in failed {
        tracing::error!(
            link,
            topic,
            reason,
            "mirroring stopped because the source diverged, so the mirror may have the only copy \
             of some records; keep them with `millrace link promote LINK --topics TOPIC \
             --allow-data-loss`, or save them and then delete the topic to copy it again"
        );
    }
    true
}
