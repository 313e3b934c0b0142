//! Chooses among the store's topics of one name: the live topic, and any number of deleted ones.
//!
//! Invariant: a name alone selects a topic only if no other topic can be meant.

use std::collections::{BTreeMap, BTreeSet};

use remote_archive::Archive;
use remote_log::CatalogTopic;

use super::advice::{id_text, this_command};
use super::origin::deleted_topics;
use super::selection::Selection;
use super::target::Target;

/// A topic in the store.
#[derive(Clone)]
pub(super) struct Candidate {
    pub topic: CatalogTopic,
    pub is_deleted: bool,
    /// Unknown until the store has a manifest from after the deletion.
    pub deleted_ms: Option<i64>,
}

/// Puts the deleted topics that are to be restored into the catalog: those that `--topic` names, and
/// those that were deleted after `--until`. Returns them and the named live topics.
pub(super) fn choose_topics(
    archive: &mut Archive,
    selection: &Selection,
    target: &Target,
) -> Result<Vec<Candidate>, String> {
    let mut chosen = Vec::new();
    let by_name = candidates(archive, selection, target);
    let is_known = |id: &&String| by_name.values().flatten().any(|it| id_text(it.topic.id) == **id);
    if let Some(id) = selection.topic_ids.iter().find(|id| !is_known(id)) {
        return Err(format!(
            "the store has no topic of that name with the id {id}; a new topic takes a few seconds \
             to reach it"
        ));
    }
    // A restore point has one topic of each name, whether or not that was deleted later.
    let is_at_point = archive.is_at_point();
    let was_deleted = |name: &&String| deleted_topics(archive).any(|it| it.topic.name == **name);
    let is_gone = |name: &&String| is_at_point && !by_name.contains_key(*name) && was_deleted(name);
    if let Some(name) = selection.topics.iter().find(is_gone) {
        return Err(format!(
            "{name} was already deleted at that restore point; leave out --until to get its last state"
        ));
    }
    let has_deleted =
        |name: &&String| by_name.get(*name).is_some_and(|all| is_at_point || all[0].is_deleted);
    if let Some(name) = selection.topics.iter().find(|it| selection.deleted && !has_deleted(it)) {
        return Err(format!("the store has no deleted topic {name}"));
    }
    for (name, all) in &by_name {
        chosen.extend(choose(name, all, archive, selection, target)?.cloned());
    }
    let names = BTreeSet::from_iter(chosen.iter().map(|it| &it.topic.name));
    archive.catalog.topics.retain(|it| !names.contains(&it.name));
    archive.catalog.topics.extend(chosen.iter().map(|it| it.topic.clone()));
    for it in chosen.iter().filter(|it| it.is_deleted) {
        cli::note(&format!("{} is {}", it.topic.name, describe(it, archive)));
        let others = by_name[&it.topic.name].iter().filter(|other| other.topic.id != it.topic.id);
        for other in others.filter(|other| other.is_deleted && selection.topic_ids.is_empty()) {
            cli::note(&format!("the store also has {}", offer(other, archive, selection)));
        }
    }
    Ok(chosen)
}

/// The topics of each selected name, oldest first.
fn candidates(
    archive: &Archive,
    selection: &Selection,
    target: &Target,
) -> BTreeMap<String, Vec<Candidate>> {
    let mut deleted = Vec::from_iter(deleted_topics(archive));
    deleted.retain(|_| !archive.is_at_point());
    deleted.sort_by_key(|it| it.deleted_ms);
    let deleted = deleted.into_iter().map(|it| Candidate {
        topic: it.topic.clone(),
        is_deleted: true,
        deleted_ms: Some(it.deleted_ms),
    });
    let listed = archive.catalog.topics.iter().map(|topic| Candidate {
        topic: topic.clone(),
        is_deleted: target.wrote(&archive.catalog) && !target.has(topic),
        deleted_ms: None,
    });
    let mut by_name = BTreeMap::<_, Vec<_>>::new();
    for it in deleted.chain(listed).filter(|it| selection.includes(&it.topic.name)) {
        by_name.entry(it.topic.name.clone()).or_default().push(it);
    }
    by_name
}

/// `None` leaves the catalog's topic of that name, if it has one.
fn choose<'a>(
    name: &String,
    all: &'a [Candidate],
    archive: &Archive,
    selection: &Selection,
    target: &Target,
) -> Result<Option<&'a Candidate>, String> {
    let by_id = all.iter().find(|it| selection.topic_ids.contains(&id_text(it.topic.id)));
    let in_time = selection.until.and_then(|ms| all.iter().find(|it| it.deleted_ms > Some(ms)));
    let last_deleted = all.iter().rfind(|it| it.is_deleted && selection.deleted);
    let selected = by_id.or(in_time).or(last_deleted);
    if selected.is_some() || !selection.topics.contains(name) {
        return Ok(selected);
    }
    // A topic cannot be restored onto itself. It may be the copy that this restore is to resume.
    let is_itself = |it: &&Candidate| selection.suffix.is_none() && target.has(&it.topic);
    let possible = Vec::from_iter(all.iter().filter(|it| !is_itself(it)));
    if possible.len() <= 1 || selection.until.is_some() {
        return Ok(possible.last().copied());
    }
    let offers = possible.iter().map(|it| format!("\n  {}", offer(it, archive, selection)));
    Err(format!(
        "the store has {} topics named {name}; nothing was changed. Choose one:{}",
        possible.len(),
        String::from_iter(offers)
    ))
}

fn describe(candidate: &Candidate, archive: &Archive) -> String {
    let Candidate { topic, is_deleted, deleted_ms } = candidate;
    let which = match deleted_ms {
        Some(ms) => format!("the topic that was deleted at {}", cli::show_time(*ms)),
        None if *is_deleted => "the topic that the cluster no longer has".to_owned(),
        None => "the topic that was not deleted".to_owned(),
    };
    let partitions = archive.manifests.newest.iter().filter_map(|it| it.partitions.get(&topic.id));
    let offsets: i64 = partitions.flatten().map(|(_, it)| it.end_offset - it.start_offset).sum();
    format!("{which}, with {} partition(s) and {offsets} offset(s)", topic.partitions)
}

/// A description of the topic, and a line with the command that restores it.
fn offer(candidate: &Candidate, archive: &Archive, selection: &Selection) -> String {
    let mut command = this_command();
    if selection.topics.is_empty() || selection.until.is_some() {
        let others = ["until", "deleted", "topic", "exclude-topic"];
        command = command.without(&others).with("topic", &candidate.topic.name);
    }
    if candidate.is_deleted && selection.topics.len() <= 1 {
        command = command.with_flag("deleted");
    }
    let command = command.with("topic-id", &id_text(candidate.topic.id));
    format!("{}:\n    {command}", describe(candidate, archive))
}
