//! The file that marks a directory as a complete copy of a mirror.
//!
//! The generation is in its name, because a rename is atomic and needs no free space.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::fs::OpenOptions;
use crate::world::file::File;
use crate::world::names;

const PREFIX: &str = "copy-";
const RETRY_AFTER: Duration = Duration::from_millis(100);

fn path_of(dir: &Path, generation: u64) -> PathBuf {
    dir.join(format!("{PREFIX}{generation}"))
}

/// The generation in the name of a marker.
pub(super) fn parse(name: &str) -> Option<u64> {
    name.strip_prefix(PREFIX)?.parse().ok()
}

/// The generation of the copy in `dir`; `None` if there is no complete copy.
pub async fn copy_generation(dir: &Path) -> io::Result<Option<u64>> {
    match names::read_dir(dir).await {
        Ok(entries) => Ok(entries.iter().filter_map(|entry| parse(&entry.name)).max()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Durably declares `dir` a complete copy of this generation. Creates it if it is missing.
pub async fn mark_as_copy(dir: &Path, generation: u64) -> io::Result<()> {
    if copy_generation(dir).await?.is_none() {
        names::create_dir_all(dir).await?;
        File::open(&path_of(dir, generation), &OpenOptions::REPLACE).await?.close().await?;
    }
    confirm(dir, generation).await
}

/// Like [`mark_as_copy`], but fails unless `dir` is a complete copy already.
pub(super) async fn confirm(dir: &Path, generation: u64) -> io::Result<()> {
    advance(dir, generation).await?;
    names::sync_dir(dir.parent().unwrap_or(dir)).await
}

/// Durably changes the generation of a complete copy.
///
/// Waits while the process lacks descriptors or memory: an error may cost the last copy.
pub(super) async fn advance(dir: &Path, generation: u64) -> io::Result<()> {
    const ENOMEM: i32 = 12;
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    loop {
        match rename_marker(dir, generation).await {
            Err(error) if matches!(error.raw_os_error(), Some(ENOMEM | ENFILE | EMFILE)) => {
                crate::time::sleep(RETRY_AFTER).await;
            }
            renamed => return renamed,
        }
    }
}

async fn rename_marker(dir: &Path, generation: u64) -> io::Result<()> {
    let current = copy_generation(dir).await?.ok_or(ErrorKind::NotFound)?;
    if current != generation {
        names::rename(&path_of(dir, current), &path_of(dir, generation)).await?;
    }
    names::sync_dir(dir).await
}

/// Durably removes the marker, if there is one.
pub(super) async fn unmark(dir: &Path) -> io::Result<()> {
    while let Some(generation) = copy_generation(dir).await? {
        names::remove_file(&path_of(dir, generation)).await?;
    }
    // Also without a marker: a process may have been killed before its removal was durable.
    names::sync_dir(dir).await
}

/// Removes a copy that no mirror uses, if it exists. A crash leaves it complete or unmarked.
pub async fn remove_copy(dir: &Path) -> io::Result<()> {
    if !names::exists(dir).await? {
        return Ok(());
    }
    unmark(dir).await?;
    names::remove_dir_all(dir).await
}
