//! Chooses the cluster in the store.

use std::error::Error;
use std::sync::Arc;

use remote_archive::{Archive, ArchiveError};
use remote_log::{DeletedTopic, StoreError};
use remote_store::SideStore;

use super::advice::this_command;
use super::selection::Selection;
use super::source::age;
use super::target::Target;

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
    let is_own = |archive: &Archive| target.wrote(&archive.catalog);
    let line = |it: &Archive| {
        let remark =
            if is_own(it) { "; this is the cluster that you are connected to" } else { "" };
        let command = this_command().without(&["cluster"]).with("cluster", it.directory());
        format!("\n  {}{remark}\n    {command}", describe(it))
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
        _ => Err(format!("choose one of these clusters:{all}").into()),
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
        && selection.topic_ids.is_empty()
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
