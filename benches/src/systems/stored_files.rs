//! The files of local nodes, which both systems lay out alike.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::Result;
use rustix::fs::{Advice, fadvise};

use super::cluster::Cluster;

/// The files below `dir`. A directory that a node has removed meanwhile counts as empty.
pub fn files_below(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

/// The size of the files, without holes.
pub fn allocated_bytes(files: &[PathBuf]) -> u64 {
    files.iter().filter_map(|file| file.metadata().ok()).map(|file| file.blocks() * 512).sum()
}

pub fn drop_from_page_cache(files: &[PathBuf]) -> Result<()> {
    let mut opened = files.iter().flat_map(File::open);
    Ok(opened.try_for_each(|file| fadvise(file, 0, None, Advice::DontNeed))?)
}

impl Cluster {
    /// The files in the directories whose names begin with `prefix`, those of deleted topics too.
    pub fn files(&self, prefix: &str) -> Vec<PathBuf> {
        let all = self.members().iter().flat_map(|it| std::fs::read_dir(it.data())).flatten();
        let named = all.flatten().filter(|it| it.file_name().to_string_lossy().starts_with(prefix));
        named.flat_map(|entry| files_below(&entry.path())).collect()
    }

    pub fn segments(&self, topic: &str) -> Vec<PathBuf> {
        let files = self.files(topic).into_iter();
        files.filter(|path| path.extension().is_some_and(|it| it == "log")).collect()
    }

    pub fn stored_bytes(&self, prefix: &str) -> u64 {
        allocated_bytes(&self.files(prefix))
    }
}
