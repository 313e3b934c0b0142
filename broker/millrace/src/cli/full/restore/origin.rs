//! Chooses the cluster in the store, and among its topics of one name.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use remote_archive::{Archive, ArchiveError};
use remote_log::{CatalogTopic, DeletedTopic, StoreError, TopicId};
use remote_store::SideStore;

use super::selection::Selection;
use super::source::age;

/// The cluster that is to be loaded.
#[derive(Default)]
struct Target {
    id: Option<String>,
    topics: BTreeMap<String, TopicId>,
}

impl Target {
    fn fetch(args: Option<&cli::LoadArgs>) -> Result<Target, Box<dyn Error>> {
        let Some(args) = args else { return Ok(Target::default()) };
        let mut client = args.client().map_err(|error| format!("{error:#}"))?;
        let topics = client.topics()?.into_iter().map(|it| (it.name, *it.id.as_bytes())).collect();
        Ok(Target { id: client.cluster_id()?, topics })
    }

    /// Whether it has this very topic, and not only its name.
    fn has(&self, topic: &CatalogTopic) -> bool {
        self.topics.get(&topic.name) == Some(&topic.id)
    }
}

/// The `wanted` cluster, or else the only one that can be meant. `target` is to be loaded.
pub(super) fn choose_cluster(
    store: &Arc<SideStore>,
    wanted: Option<&str>,
    selection: &Selection,
    target: Option<&cli::LoadArgs>,
) -> Result<Archive, Box<dyn Error>> {
    let (mut archives, mut unreadable) = (Vec::new(), None);
    let is_wanted = |name: &str| wanted == Some(name);
    for directory in Archive::clusters(&**store)? {
        match Archive::open(store.clone(), &directory) {
            Ok(archive) if is_wanted(&directory) => return Ok(archive),
            Ok(archive) => archives.push(archive),
            Err(error) if is_wanted(&directory) => return Err(error.into()),
            Err(ArchiveError::Store { source: StoreError::NotFound, .. }) => {}
            Err(error) => unreadable = Some(error),
        }
    }
    let target = Target::fetch(target.filter(|_| wanted.is_none() && archives.len() > 1))?;
    let is_own = |archive: &Archive| Some(&archive.catalog.cluster_id) == target.id.as_ref();
    let line = |it: &Archive| {
        let remark =
            if is_own(it) { "; this is the cluster that you are connected to" } else { "" };
        format!("\n  {}{remark}", describe(it))
    };
    let all: String = archives.iter().map(line).collect();
    match (wanted, unreadable) {
        (Some(_), _) => archives.retain(|archive| is_wanted(&archive.catalog.cluster_id)),
        // It may be the one that is meant.
        (None, Some(error)) => return Err(error.into()),
        (None, None) if archives.len() > 1 && !selection.unknown_segments => {
            archives.retain(|it| may_be_meant(it, selection, is_own(it).then_some(&target)));
        }
        (None, None) => {}
    }
    match archives.pop() {
        Some(archive) if archives.is_empty() => Ok(archive),
        _ if all.is_empty() => Err("no cluster has written to this URL; check its prefix".into()),
        _ => Err(format!("choose one of these directories with --cluster:{all}").into()),
    }
}

/// `own` is the target, if the archive is the target's. A topic cannot be restored
/// onto itself, so a restore resumes without a question after its target has begun to upload.
fn may_be_meant(archive: &Archive, selection: &Selection, own: Option<&Target>) -> bool {
    let exists = |name: &String| own.is_some_and(|own| own.topics.contains_key(name));
    let stored =
        || archive.catalog.topics.iter().chain(deleted_topics(archive).map(|it| &it.topic));
    let has = |name: &String| exists(name) || stored().any(|it| it.name == *name);
    let mut selected = stored().filter(|it| selection.includes(&it.name));
    let is_onto_itself = own.is_some_and(|own| selected.all(|it| own.has(it)))
        && selection.suffix.is_none()
        && !selection.deleted
        && selection.topics.iter().all(exists);
    !is_onto_itself && (selection.topics.is_empty() || selection.topics.iter().any(has))
}

pub(super) fn describe(archive: &Archive) -> String {
    let (directory, catalog) = (archive.directory().escape_debug(), &archive.catalog);
    let (id, topics) = (catalog.cluster_id.escape_debug(), catalog.topics.len());
    format!("{directory}: cluster {id}, {topics} topic(s), written {}", age(catalog.written_ms))
}

pub(super) fn deleted_topics(archive: &Archive) -> impl Iterator<Item = &DeletedTopic> {
    archive.manifests.newest.iter().flat_map(|it| it.deleted.values())
}

/// Puts the deleted topics that are to be restored into the catalog: those that `--topic` names, and
/// those that were deleted after `--until`. Returns a line for each.
pub(super) fn revive_topics(
    archive: &mut Archive,
    selection: &Selection,
    target: Option<&cli::LoadArgs>,
) -> Result<Vec<String>, Box<dyn Error>> {
    let mut by_name = BTreeMap::<_, Vec<_>>::new();
    for it in deleted_topics(archive).filter(|it| selection.includes(&it.topic.name)) {
        by_name.entry(it.topic.name.clone()).or_default().push(it.clone());
    }
    if let Some(name) =
        selection.topics.iter().find(|it| selection.deleted && !by_name.contains_key(*it))
    {
        return Err(format!(
            "the store has no deleted topic {name}; a deletion takes a few seconds to reach it"
        )
        .into());
    }
    // The target's own topic cannot be meant. It may be the copy that this restore is to resume.
    let target =
        Target::fetch(target.filter(|_| !by_name.is_empty() && selection.suffix.is_none()))?;
    let (topics, mut lines) = (&mut archive.catalog.topics, Vec::new());
    for (name, mut deleted) in by_name {
        deleted.sort_by_key(|it| it.deleted_ms);
        let is_named = selection.topics.contains(&name);
        let has_newer = topics.iter().any(|it| it.name == name && !target.has(it));
        let is_wanted = selection.deleted || is_named && !has_newer;
        let in_time =
            deleted.iter().find(|it| selection.until.is_some_and(|ms| ms < it.deleted_ms));
        if let Some(chosen) = in_time.or(deleted.last().filter(|_| is_wanted)) {
            topics.retain(|it| it.name != name);
            topics.push(chosen.topic.clone());
            lines.push(format!(
                "{name} is the topic that was deleted at {}",
                cli::show_time(chosen.deleted_ms)
            ));
            for earlier in deleted.iter().filter(|it| it.deleted_ms < chosen.deleted_ms) {
                let time = cli::show_time(earlier.deleted_ms.saturating_sub(1));
                lines.push(format!(
                    "an earlier topic {name} was deleted too; --until {time} takes it"
                ));
            }
        } else if is_named {
            lines.push(format!(
                "{name} is the newest topic of that name; --deleted takes the deleted one"
            ));
        }
    }
    Ok(lines)
}
