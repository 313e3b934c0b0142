//! Opens the directories of `log.dirs` at startup; on shard 0.
//!
//! A node with one directory has no manifest. When it first starts with several, its directory is
//! opened as before and gets one; the other directories then join as new drives.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use context::drives::{Drive, DriveState, Manifest, ManifestEntry};
use context::{DataDirError, Formation, Identity, NodeContext, OpenedData, data_dir, stream_dir};
use metadata::TopicId;
use replica::StreamError;
use runtime::fs;

use super::copy_choice::CopyChoice;
use super::drive_set::{DriveSet, log_failure};
use super::inspection::{Candidate, probe_write};
use super::streams::Streams;
use super::survey::{StreamCopies, Survey};
use crate::node::boot::BootError;
use crate::node::{data_dir_checks, lost_majority, takeover};

/// Sets the node's drives. Returns its identity, its WAL streams, and its drives if it has several.
pub(in crate::node) async fn open(
    node: &Arc<NodeContext>,
) -> Result<(Arc<OpenedData>, Streams, Option<DriveSet>), BootError> {
    let config = &node.config;
    let survey = match Survey::take(config).await? {
        Some(survey) => survey,
        None => {
            let (identity, streams) = open_single(node).await?;
            match convert(node, &identity, &streams).await? {
                Some(survey) => survey,
                None => {
                    return Ok((finish(node, identity).await?, Streams::single(streams), None));
                }
            }
        }
    };
    let (set, streams) = open_several(node, survey).await?;
    let data = finish(node, set.identity.clone()).await?;
    Ok((data, streams, Some(set)))
}

async fn open_single(node: &NodeContext) -> Result<(Identity, Vec<u16>), BootError> {
    let (config, dir) = (&node.config, &node.config.data_dir);
    let formation = data_dir_checks::before_opening(config).await?;
    let is_clustered = formation == Formation::Agreed;
    if is_clustered && !data_dir::is_used(dir).await? {
        data_dir::mark_clustered(dir).await?;
    }
    let identity = data_dir::open(dir, config.node_id, formation).await?;
    if is_clustered {
        data_dir::mark_clustered(dir).await?;
    }
    takeover::begin(dir).await.map_err(StreamError::from)?;
    Ok((identity, data_dir::streams(dir).await?))
}

/// Reads the marker of `millrace recover`, and sizes the WAL for the smallest drive.
async fn finish(node: &NodeContext, identity: Identity) -> Result<Arc<OpenedData>, BootError> {
    let (online, mut smallest) = (node.drives.online(), None);
    if let Some(drive) = online.iter().find(|drive| drive.path == node.config.data_dir) {
        match lost_majority::is_requested(&drive.path).await {
            Ok(alone) => node.is_recovering_alone.store(alone, Ordering::Relaxed),
            // The start continues as if the drive had failed a moment earlier.
            Err(_) if online.len() > 1 => drive.suspect(),
            Err(error) => return Err(error.into()),
        }
    }
    for drive in online {
        let total = fs::disk_space(&drive.path).await.ok().map(|volume| volume.total);
        smallest = smallest.into_iter().chain(total.filter(|total| *total > 0)).min();
    }
    Ok(OpenedData::new(node, identity, smallest.unwrap_or(0)))
}

/// Gives the node's only directory a manifest, if further directories are to be used.
async fn convert(
    node: &NodeContext,
    identity: &Identity,
    streams: &[u16],
) -> Result<Option<Survey>, BootError> {
    let (config, dir) = (&node.config, &node.config.data_dir);
    if config.drives.dirs.len() < 2 {
        return Ok(None);
    }
    if !config.auto_finalize_format {
        tracing::warn!(
            "only {} of log.dirs is used while millrace.format.auto.finalize is false, because \
             earlier releases cannot open several directories; to use all, remove that setting and \
             restart, even if the format version is already finalized",
            dir.display()
        );
        return Ok(None);
    }
    let entry = ManifestEntry {
        id: identity.directory,
        path: dir.display().to_string(),
        failures: 0,
        is_retired: false,
        is_mount_point: false,
    };
    let manifest = Manifest {
        node_directory: identity.directory,
        sequence: 0,
        streams: streams.to_vec(),
        drives: vec![entry],
        relocations: Vec::new(),
    };
    let written = async {
        // An identity from Kafka's format tool may lack the directory id.
        data_dir::write_identity(dir, identity).await.map_err(std::io::Error::other)?;
        for stream in streams {
            fs::mark_as_copy(&stream_dir(dir, *stream), 0).await?;
        }
        fs::write_atomic(Manifest::path(dir), &manifest.encode()).await
    };
    let written = written.await;
    // The manifest may exist even after an error, and then the next start would use it.
    let survey = Survey::take(config).await?;
    if let (Err(error), None) = (written, &survey) {
        tracing::error!(dir = %dir.display(), %error, "using one directory until the next start");
    }
    Ok(survey)
}

async fn open_several(
    node: &Arc<NodeContext>,
    mut survey: Survey,
) -> Result<(DriveSet, Streams), BootError> {
    let mut copies = survey.newest_copies().await?;
    for (dir, candidate) in &mut survey.dirs {
        if let Candidate::Known(_) = candidate
            && let Err(error) = check_writable(dir).await
        {
            *candidate = Candidate::Unusable(format!("cannot write to it: {error}"));
        }
    }
    let is_known = |dir: &Path| {
        survey.dirs.iter().any(|(it, found)| it == dir && matches!(found, Candidate::Known(_)))
    };
    for (stream, copies) in &mut copies {
        copies.drives.retain(|dir| is_known(dir));
        if copies.drives.is_empty() {
            return Err(survey.stream_missing(*stream).into());
        }
        // Admitting a drive deletes its superseded copy, so the current one must be known to be valid.
        if has_superseded_copy(&survey, *stream, copies).await {
            CopyChoice::among(*stream, &copies.drives).await?.read(&node.config).await?;
        }
    }
    let Survey { manifest, cluster_id, dirs, .. } = survey;
    let (node_id, directory) = (node.config.node_id, manifest.node_directory);
    if cluster_id.is_empty() && !node.config.quorum.is_clustered() {
        let path = node.config.data_dir.join(data_dir::META_PROPERTIES);
        return Err(DataDirError::Corrupt { path, reason: "no cluster.id".to_owned() }.into());
    }
    let identity = Identity { cluster_id, node_id, directory };
    let mut set = DriveSet { node: node.clone(), identity, manifest };
    let before = set.manifest.clone();
    let mut listed = Vec::new();
    for (dir, candidate) in &dirs {
        let is_current = |stream| copies.get(&stream).is_some_and(|it| it.drives.contains(dir));
        listed.push(match candidate {
            Candidate::Known(id) => set.admit(dir, Some(*id), is_current).await,
            Candidate::Blank => set.admit(dir, None, |_| false).await,
            Candidate::Unusable(reason) => Err(reason.clone()),
        });
    }
    let (listed, retired) = account_for_absent(&mut set.manifest, &dirs, listed);
    node.drives.use_several(listed, retired, directory);
    for (stream, copies) in &mut copies {
        copies.drives.retain(|dir| node.drives.holding(dir).is_some_and(|it| it.is_online()));
        if copies.drives.is_empty() {
            let path = stream_dir(&node.config.data_dir, *stream);
            return Err(DataDirError::StreamMissing { path }.into());
        }
    }
    for (id, to) in &set.manifest.relocations {
        node.drives.request_relocation(*id, *to);
    }
    // Full drives must not prevent a start that changes nothing.
    let is_changed = set.manifest != before;
    set.store(None).await.or_else(|error| if is_changed { Err(error) } else { Ok(()) })?;
    for drive in node.drives.online() {
        DriveSet::bar_earlier_releases(&drive.path).await;
    }
    let lacks_a_drive = !before.covers(&set.manifest);
    let streams = Streams::mirrored(copies, set.manifest.sequence, lacks_a_drive);
    Ok((set, streams))
}

async fn has_superseded_copy(survey: &Survey, stream: u16, current: &StreamCopies) -> bool {
    for (dir, _) in survey.dirs.iter().filter(|(dir, _)| !current.drives.contains(dir)) {
        if fs::exists(stream_dir(dir, stream)).await.unwrap_or(false) {
            return true;
        }
    }
    false
}

async fn check_writable(dir: &Path) -> std::io::Result<()> {
    data_dir::create_private_dir(dir).await?;
    probe_write(dir).await
}

/// Counts a failure for each drive of the manifest that was not admitted. It stands for an unusable
/// directory if there is one where a drive used to be, and is retired otherwise. Returns the drives
/// of `log.dirs` and the retired ones.
fn account_for_absent(
    manifest: &mut Manifest,
    dirs: &[(std::path::PathBuf, Candidate)],
    admitted: Vec<Result<Arc<Drive>, String>>,
) -> (Vec<Arc<Drive>>, Vec<Arc<Drive>>) {
    let is_admitted = |id| admitted.iter().flatten().any(|drive| drive.id == id);
    let mut absent: Vec<ManifestEntry> = manifest
        .drives
        .iter()
        .filter(|it| !it.is_retired && !is_admitted(it.id))
        .cloned()
        .collect();
    absent.iter().for_each(|entry| manifest.update(entry.id, |it| it.failures += 1));
    let is_listed = |entry: &ManifestEntry| dirs.iter().any(|(dir, _)| *dir == entry.path);
    let is_failed = |entry: &ManifestEntry| {
        dirs.iter().zip(&admitted).any(|((dir, _), it)| *dir == entry.path && it.is_err())
    };
    let mut listed = Vec::new();
    for ((dir, _), drive) in dirs.iter().zip(&admitted) {
        listed.push(drive.clone().unwrap_or_else(|reason| {
            log_failure(dir, &reason);
            // Drives may have changed places since the last start.
            let displaced = || absent.iter().position(|it| is_listed(it) && !is_failed(it));
            let at = absent.iter().position(|entry| *dir == entry.path).or_else(displaced);
            let id = at.map_or_else(TopicId::random, |at| absent.remove(at).id);
            manifest.update(id, |entry| entry.path = dir.display().to_string());
            Drive::new(id, dir.clone(), DriveState::Failed, false)
        }));
    }
    for entry in absent {
        tracing::warn!(dir = entry.path, id = %entry.id, "a drive was replaced or removed from log.dirs");
        manifest.update(entry.id, |it| it.is_retired = true);
    }
    let retired = manifest.drives.iter().filter(|entry| entry.is_retired);
    let retired =
        retired.map(|it| Drive::new(it.id, (&it.path).into(), DriveState::Retired, false));
    (listed, retired.collect())
}
