//! Finds the files of a data directory that this user may not use, as after a start by root.
//!
//! `start` and `check` both call [`check_node`] or [`check`], so they reject the same directories
//! with the same message. Only the files without which no node starts count there: a partition's
//! files take just that replica offline, and visiting them all would delay every start.
//! Runs in the main thread, and changes nothing.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use config::NodeConfig;
use context::data_dir::{META_PROPERTIES, private_dir};
use context::drives::Manifest;
use local_store::wal::FILE_LIST;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;

use super::run_node::LOCK_FILE;
use crate::node::COUNT_FILE;

const READ: Access = Access::READ_OK;
const MODIFY: Access = READ.union(Access::WRITE_OK);
const MODIFY_DIRECTORY: Access = MODIFY.union(Access::EXEC_OK);
/// Deeper than any file of a node.
const DEPTH_MAX: usize = 6;

/// Fails unless the node can start. One with several drives needs only one of them.
pub(super) fn check_node(config: &NodeConfig) -> Result<(), String> {
    let drives = config.drives.dirs.iter().filter(|dir| Manifest::path(dir).exists());
    let checked = drives.map(|dir| check(dir)).reduce(|first, next| next.or(first));
    checked.unwrap_or_else(|| check(&config.data_dir))
}

/// Fails with the first file that keeps a node from using `dir`.
pub(super) fn check(dir: &Path) -> Result<(), String> {
    let private = private_dir(dir);
    let mut needed = vec![
        (dir.to_owned(), MODIFY_DIRECTORY),
        (dir.join(LOCK_FILE), Access::WRITE_OK),
        (dir.join(META_PROPERTIES), READ),
        (dir.join(COUNT_FILE), READ),
        (private.clone(), MODIFY_DIRECTORY),
    ];
    let streams = entries(&private).into_iter().filter(|path| name_of(path).starts_with("wal-"));
    for stream in streams {
        let files = entries(&stream);
        needed.push((stream, MODIFY_DIRECTORY));
        for file in files {
            let is_overwritten = name_of(&file).ends_with(".wal") || name_of(&file) == FILE_LIST;
            let access = if is_overwritten { MODIFY } else { READ };
            needed.push((file, access));
        }
    }
    // A file in place of the directory has another error.
    let mut denials = needed.iter().filter_map(|(path, access)| denial(dir, path, *access));
    if dir.is_dir() { denials.next().map_or(Ok(()), Err) } else { Ok(()) }
}

/// A warning about the first of all files in `dir` that this user may not modify.
pub(super) fn warning(dir: &Path) -> Option<String> {
    // Any other directory may be of any size, and no node would use its files.
    if !dir.join(META_PROPERTIES).exists() {
        return None;
    }
    let denial = first_denial(dir, dir, DEPTH_MAX)?;
    Some(format!("partitions may go offline and checkpoints may fail: {denial}"))
}

fn first_denial(dir: &Path, parent: &Path, depth: usize) -> Option<String> {
    let mut paths = entries(parent).into_iter().filter(|path| name_of(path) != "lost+found");
    paths.find_map(|path| match path.is_dir() {
        true => denial(dir, &path, MODIFY_DIRECTORY)
            .or_else(|| first_denial(dir, &path, depth.checked_sub(1)?)),
        false => denial(dir, &path, MODIFY),
    })
}

/// Sorted, so that every run names the same file.
fn entries(dir: &Path) -> Vec<PathBuf> {
    let listed = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = listed.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// One sentence with the remedy, if `path` exists and its owner or mode denies `access`.
fn denial(dir: &Path, path: &Path, access: Access) -> Option<String> {
    if accessat(CWD, path, access, AtFlags::EACCESS) != Err(Errno::ACCESS) {
        return None;
    }
    let (metadata, user) = (fs::metadata(path).ok()?, rustix::process::geteuid().as_raw());
    let (path, dir) = (path.display(), dir.display());
    Some(match metadata.uid() {
        owner if owner == user => format!(
            "cannot use {path}: its mode is {:03o}; run `chmod -R u+rwX {dir}`",
            metadata.mode() & 0o777
        ),
        owner => format!(
            "cannot use {path}: it belongs to user {owner}, and this is user {user}; run as the \
             owner, or give the data to the broker's user with `chown -R`"
        ),
    })
}
