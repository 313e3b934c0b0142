//! Finds the newest manifest among the directories, and the newest copies of each WAL stream.
//! Writes nothing, so `check` and `recover` use it too.

use std::collections::BTreeMap;
use std::path::PathBuf;

use config::NodeConfig;
use context::drives::{Drive, DriveState, Drives, Manifest};
use context::{DataDirError, Formation, data_dir, stream_dir};
use runtime::fs::{self, File, OpenOptions};

use super::copy_choice::{CopyChoice, Superseded, check_superseded, is_comparison_off};
use super::inspection::{Candidate, Content, inspect};
use crate::node::boot::BootError;

/// The drives that hold the newest copy of a stream.
#[derive(Clone, Debug, Default)]
pub(in crate::node) struct StreamCopies {
    pub generation: u64,
    pub drives: Vec<PathBuf>,
}

/// The directories of a node that has a manifest.
pub(in crate::node) struct Survey {
    pub(super) manifest: Manifest,
    /// Empty until a new cluster has agreed on its id.
    pub(super) cluster_id: String,
    /// Each directory of `log.dirs`.
    pub(super) dirs: Vec<(PathBuf, Candidate)>,
    /// The drives that the node has continued without, and that were not in use again since.
    stale: Vec<PathBuf>,
}

impl Survey {
    /// `None` if no directory has a manifest.
    ///
    /// # Errors
    /// [`DataDirError::Forked`] if the node has continued on each of two drives without the other.
    pub async fn take(config: &NodeConfig) -> Result<Option<Survey>, DataDirError> {
        let mut unreadable = None;
        for path in config.drives.dirs.iter().map(|dir| Manifest::path(dir)) {
            if File::open(&path, &OpenOptions::READ).await.is_ok() {
                unreadable = Some(path);
            }
        }
        let Some(unreadable) = unreadable else { return Ok(None) };
        let mut contents = Vec::new();
        for dir in &config.drives.dirs {
            contents.push((dir, inspect(dir, config.node_id).await));
        }
        let manifests = contents.iter().filter_map(|(dir, content)| match content {
            Content::Identified { manifest, .. } => Some((*dir, manifest.as_ref()?)),
            _ => None,
        });
        // Of the manifests of unrelated directories the first listed one wins.
        let newest = manifests
            .clone()
            .reduce(|best, next| if next.1.supersedes(best.1) { next } else { best });
        if let Some((one, newest)) = newest
            && let Some((other, _)) = manifests
                .clone()
                .find(|(_, it)| it.node_directory == newest.node_directory && !newest.covers(it))
        {
            return Err(DataDirError::Forked { one: one.clone(), other: other.clone() });
        }
        let Some(manifest) = newest.map(|(_, manifest)| manifest.clone()) else {
            // An identity of another node has the better message.
            data_dir::read_identity(&config.data_dir, config.node_id, Formation::Agreed).await?;
            let reason = "no directory has a valid catalog and identity".to_owned();
            return Err(DataDirError::Corrupt { path: unreadable, reason });
        };
        let (mut dirs, mut stale, mut cluster_id) = (Vec::new(), Vec::new(), String::new());
        for (dir, content) in contents {
            let mut candidate = content.classify(dir, &manifest).await;
            if let (Candidate::Known(id), Content::Identified { identity, manifest: own, .. }) =
                (candidate.clone(), content)
            {
                if dirs.iter().any(|(_, earlier)| *earlier == candidate) {
                    candidate = Candidate::Unusable(format!("another directory has its id {id}"));
                } else if own.is_some_and(|own| own.failures(id) < manifest.failures(id)) {
                    stale.push(dir.clone());
                }
                cluster_id = cluster_id.max(identity.cluster_id);
            }
            dirs.push((dir.clone(), candidate));
        }
        Ok(Some(Survey { manifest, cluster_id, dirs, stale }))
    }

    /// The newest copies of every stream. A drive that cannot be listed becomes unusable.
    ///
    /// # Errors
    /// [`DataDirError::StreamMissing`] unless each stream has a copy that is known to be current,
    /// and the errors of [`check_superseded`] for the older copies, which the start then deletes.
    pub async fn newest_copies(&mut self) -> Result<BTreeMap<u16, StreamCopies>, DataDirError> {
        let mut newest: BTreeMap<u16, StreamCopies> =
            self.manifest.streams.iter().map(|stream| (*stream, StreamCopies::default())).collect();
        for (dir, candidate) in &mut self.dirs {
            for (stream, copies) in &mut newest {
                let Candidate::Known(_) = candidate else { break };
                match fs::copy_generation(&stream_dir(dir, *stream)).await {
                    Ok(Some(generation)) if generation > copies.generation => {
                        *copies = StreamCopies { generation, drives: vec![dir.clone()] };
                    }
                    Ok(Some(it)) if it == copies.generation => copies.drives.push(dir.clone()),
                    Ok(_) => {}
                    Err(error) => *candidate = Candidate::Unusable(format!("cannot list: {error}")),
                }
            }
        }
        let is_present = |id| self.dirs.iter().any(|(_, it)| *it == Candidate::Known(id));
        let has_all = self.manifest.drives.iter().all(|it| it.is_retired || is_present(it.id));
        for (stream, copies) in &newest {
            // A newer copy than that of a stale drive may be on a drive that is missing.
            if !copies.drives.iter().any(|dir| has_all || !self.stale.contains(dir)) {
                return Err(self.stream_missing(*stream));
            }
        }
        // The start that missed a stale drive may have ended before it raised the generation.
        for copies in newest.values_mut().filter(|_| !is_comparison_off()) {
            if copies.drives.iter().any(|dir| !self.stale.contains(dir)) {
                copies.drives.retain(|dir| !self.stale.contains(dir));
            }
        }
        for (dir, candidate) in &mut self.dirs {
            for (stream, copies) in newest.iter().filter(|(_, it)| !it.drives.contains(dir)) {
                if let Candidate::Known(_) = candidate
                    && let Superseded::Unreadable(error) =
                        check_superseded(*stream, &copies.drives, dir).await?
                {
                    *candidate = Candidate::Unusable(format!("cannot read its WAL: {error}"));
                }
            }
        }
        Ok(newest)
    }

    pub(super) fn stream_missing(&self, stream: u16) -> DataDirError {
        let is_present = |id| self.dirs.iter().any(|(_, it)| *it == Candidate::Known(id));
        let absent = self.manifest.drives.iter().filter(|it| !it.is_retired && !is_present(it.id));
        let absent: Vec<&str> = absent.map(|entry| entry.path.as_str()).collect();
        match absent.is_empty() {
            true => DataDirError::StreamMissing { path: stream_dir(&self.dirs[0].0, stream) },
            false => DataDirError::DrivesMissing { stream, dirs: absent.join(", ") },
        }
    }
}

/// Each stream of a stopped node, with a data directory that holds its current state.
pub(in crate::node) async fn locate_streams(
    config: &NodeConfig,
) -> Result<Vec<(u16, PathBuf)>, BootError> {
    Ok(match Survey::take(config).await? {
        Some(mut survey) => {
            let mut located = Vec::new();
            for (stream, copies) in survey.newest_copies().await? {
                let mut choice = CopyChoice::among(stream, &copies.drives).await?;
                located.push((stream, choice.read(config).await?.0));
            }
            located
        }
        None => {
            let streams = data_dir::streams(&config.data_dir).await?.into_iter();
            streams.map(|stream| (stream, config.data_dir.clone())).collect()
        }
    })
}

/// The drives of a stopped node that can be read. All others count as retired.
pub(in crate::node) async fn locate_drives(config: &NodeConfig) -> Result<Drives, BootError> {
    let drives = Drives::new(config.data_dir.clone(), Vec::new());
    if let Some(Survey { manifest, dirs, .. }) = Survey::take(config).await? {
        let known = dirs.into_iter().filter_map(|(dir, candidate)| match candidate {
            Candidate::Known(id) => Some(Drive::new(id, dir, DriveState::Online, false)),
            Candidate::Blank | Candidate::Unusable(_) => None,
        });
        drives.use_several(known.collect(), Vec::new(), manifest.node_directory);
    }
    Ok(drives)
}
