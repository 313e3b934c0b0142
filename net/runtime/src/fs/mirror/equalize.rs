//! Makes one current copy equal to another before they are mounted, without invalidating it.
//!
//! After a crash, current copies differ only by operations that were not reported as durable, so
//! each file is valid in either version. The target therefore keeps its marker: a file that differs
//! is replaced atomically, and surplus files are removed last. The source may fail at any step.

use std::io::{self, ErrorKind};
use std::path::Path;

use bytes::Bytes;

use super::marker;
use super::resync::STEP_BYTES;
use crate::fs::blocks::join_blocks;
use crate::fs::{DirEntry, OpenOptions, read_blocks};
use crate::world::file::File;
use crate::world::names;
use EqualizeError::{Source, Target};

/// The replacement of a file, until it is complete.
pub(super) const UNFINISHED_FILE: &str = "equalized.tmp";

/// Which of the two copies has failed.
#[derive(Debug)]
pub enum EqualizeError {
    /// The copy that is read.
    Source(io::Error),
    /// The copy that is changed.
    Target(io::Error),
}

/// Durably gives the copy in `target` the files of the copy in `source`. Neither may be in use. The
/// caller must have recovered `source`, which shows that it needs none of its unreadable blocks.
pub async fn equalize(source: &Path, target: &Path) -> Result<(), EqualizeError> {
    let wanted = list(source).await.map_err(Source)?;
    let found = list(target).await.map_err(Target)?;
    for DirEntry { name, len, .. } in &wanted {
        let (from, to) = (source.join(name), target.join(name));
        let from = File::open(&from, &OpenOptions::READ).await.map_err(Source)?;
        let old = match found.iter().any(|it| (&it.name, it.len) == (name, *len)) {
            true => Some(File::open(&to, &OpenOptions::READ).await.map_err(Target)?),
            false => None,
        };
        let versions = Versions { from, old, len: *len };
        if !versions.are_equal().await? {
            let unfinished = target.join(UNFINISHED_FILE);
            if let Err(error) = versions.write_to(&unfinished).await {
                // It may have taken the last free bytes of the drive.
                let _ = names::remove_file(&unfinished).await;
                return Err(error);
            }
            names::rename(&unfinished, &to).await.map_err(Target)?;
            names::sync_dir(target).await.map_err(Target)?;
        }
        versions.drop_cached();
    }
    // The listing of a source that is being removed is incomplete.
    if list(source).await.map_err(Source)? != wanted {
        return Err(Source(io::Error::other("its files have changed during the comparison")));
    }
    for surplus in found.iter().filter(|it| wanted.iter().all(|kept| kept.name != it.name)) {
        names::remove_file(&target.join(&surplus.name)).await.map_err(Target)?;
    }
    names::sync_dir(target).await.map_err(Target)
}

/// The files of a complete copy, sorted by name.
async fn list(dir: &Path) -> io::Result<Vec<DirEntry>> {
    let mut entries = names::read_dir(dir).await?;
    if entries.iter().all(|it| marker::parse(&it.name).is_none()) {
        return Err(ErrorKind::NotFound.into());
    }
    entries.retain(|it| !it.is_dir && marker::parse(&it.name).is_none());
    entries.retain(|it| it.name != UNFINISHED_FILE);
    entries.sort_unstable();
    Ok(entries)
}

/// One file in both copies.
struct Versions {
    from: File,
    /// The target's version, if it has the same length.
    old: Option<File>,
    len: u64,
}

/// A part of a file, as the target is to have it.
struct Step {
    blocks: Vec<Option<Bytes>>,
    is_in_target: bool,
}

impl Versions {
    async fn are_equal(&self) -> Result<bool, EqualizeError> {
        for pos in (0..self.len).step_by(STEP_BYTES) {
            if !self.read_step(pos).await?.is_in_target {
                return Ok(false);
            }
        }
        Ok(self.old.is_some())
    }

    async fn write_to(&self, path: &Path) -> Result<(), EqualizeError> {
        let file = File::open(path, &OpenOptions::REPLACE).await.map_err(Target)?;
        for pos in (0..self.len).step_by(STEP_BYTES) {
            let mut bytes = join_blocks(&self.read_step(pos).await?.blocks);
            bytes.truncate(self.step_len(pos));
            file.write_at(pos, vec![bytes]).await.map_err(Target)?;
        }
        file.sync_data().await.map_err(Target)?;
        if self.len > 0 {
            file.drop_cached(0, self.len);
        }
        Ok(())
    }

    /// The target supplies the blocks that the source cannot read, but only where the two agree
    /// otherwise: a mix of two versions of a file may be invalid.
    async fn read_step(&self, pos: u64) -> Result<Step, EqualizeError> {
        let read = async |file: &File| {
            read_blocks(|pos, len| file.read_at(pos, len), pos, self.step_len(pos)).await
        };
        let new = read(&self.from).await.map_err(Source)?;
        let mut old = match &self.old {
            Some(file) => read(file).await.unwrap_or_default(),
            None => Vec::new(),
        };
        let agree = old.len() == new.len()
            && new.iter().zip(&old).all(|(new, old)| new.is_none() || old.is_none() || new == old);
        if !agree && new.contains(&None) {
            return Err(Source(io::Error::other("it has an unreadable sector")));
        }
        old.resize(new.len(), None);
        let blocks: Vec<_> =
            new.into_iter().zip(&old).map(|(new, old)| new.or(old.clone())).collect();
        Ok(Step { is_in_target: blocks == old, blocks })
    }

    fn step_len(&self, pos: u64) -> usize {
        (self.len - pos).min(STEP_BYTES as u64) as usize
    }

    fn drop_cached(&self) {
        for file in self.old.iter().chain([&self.from]).filter(|_| self.len > 0) {
            file.drop_cached(0, self.len);
        }
    }
}
