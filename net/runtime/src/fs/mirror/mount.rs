//! The mirrors that are mounted on this shard.

use std::cell::RefCell;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::copies::Mirror;
use crate::world;

thread_local! {
    /// Each mirror with its machine: simulated machines share one thread, and have equal paths.
    static MOUNTED: RefCell<Vec<(usize, Rc<Mirror>)>> = const { RefCell::new(Vec::new()) };
}

/// Keeps a mirror mounted. Files that are open when it is dropped stay mirrored.
pub struct MountedMirror(Rc<Mirror>);

impl MountedMirror {
    pub(super) fn new(mirror: Rc<Mirror>) -> MountedMirror {
        MOUNTED.with_borrow_mut(|all| all.push((world::names::machine(), mirror.clone())));
        MountedMirror(mirror)
    }
}

impl Deref for MountedMirror {
    type Target = Rc<Mirror>;

    fn deref(&self) -> &Rc<Mirror> {
        &self.0
    }
}

impl Drop for MountedMirror {
    fn drop(&mut self) {
        // The list may be gone already when the thread ends.
        let _ = MOUNTED.try_with(|all| all.borrow_mut().retain(|(_, it)| !Rc::ptr_eq(it, &self.0)));
    }
}

/// The mirror that is mounted at `dir` on this shard.
pub fn mirror_at(dir: &Path) -> Option<Rc<Mirror>> {
    MOUNTED.with_borrow(|all| {
        let mut here = all.iter().rev().filter(|(machine, _)| *machine == world::names::machine());
        here.find(|(_, mirror)| mirror.path == dir).map(|(_, mirror)| mirror.clone())
    })
}

/// A path to the files that are in `dir` itself, even if a mirror is mounted there.
pub fn path_of_copy(dir: &Path) -> PathBuf {
    match (mirror_at(dir), dir.file_name()) {
        // Mirrors are found by comparing paths, which does not resolve `..`.
        (Some(_), Some(name)) => dir.join("..").join(name),
        _ => dir.to_owned(),
    }
}

/// The mirror that holds a file, and the file's name.
pub(in crate::fs) fn mirror_of_file(path: &Path) -> Option<(Rc<Mirror>, &str)> {
    Some((mirror_at(path.parent()?)?, path.file_name()?.to_str()?))
}
