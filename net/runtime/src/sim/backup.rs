//! A copy of a simulated directory, as a backup or a volume snapshot takes it.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::disk::{Disk, Inode};

/// The directories and files below one directory at one instant, as running code saw them. Restoring
/// it is like starting after a kill at that instant.
#[derive(Clone, Default)]
pub struct Backup {
    /// By their paths relative to the directory; `None` stands for a directory.
    entries: BTreeMap<PathBuf, Option<BackedUpFile>>,
}

#[derive(Clone)]
struct BackedUpFile {
    content: Rc<[u8]>,
    modified_ms: i64,
}

impl Backup {
    fn add(&mut self, inode: &Inode, path: PathBuf) {
        match inode {
            Inode::File(data) => {
                let data = data.borrow();
                let (content, modified_ms) = (data.content().into(), data.modified_ms);
                self.entries.insert(path, Some(BackedUpFile { content, modified_ms }));
            }
            Inode::Directory(directory) => {
                for (name, below) in &directory.borrow().names {
                    self.add(below, path.join(name));
                }
                self.entries.insert(path, None);
            }
        }
    }
}

impl Disk {
    /// Copies everything below `dir`, which is `/` for the whole disk. The node may be running. The
    /// backup of a missing directory is empty.
    pub fn back_up(&self, dir: impl AsRef<Path>) -> Backup {
        let mut backup = Backup::default();
        if let Ok(inode) = self.find(dir.as_ref()) {
            backup.add(&inode, PathBuf::new());
        }
        backup
    }

    /// Durably replaces everything below `dir` with `backup`, which may come from another directory
    /// or node. A running node keeps the files that it has open, as after an unmount.
    pub fn restore(&mut self, dir: impl AsRef<Path>, backup: &Backup) -> io::Result<()> {
        let dir = dir.as_ref();
        self.make_dir(dir)?;
        let names: Vec<String> =
            self.find(dir)?.directory()?.borrow().names.keys().cloned().collect();
        for name in names {
            self.delete(&dir.join(name))?;
        }
        for (path, file) in &backup.entries {
            let path = dir.join(path);
            let Some(file) = file else {
                self.make_dir(path)?;
                continue;
            };
            self.put(&path, &file.content)?;
            if let Inode::File(data) = &*self.find(&path)? {
                data.borrow_mut().modified_ms = file.modified_ms;
            }
        }
        Ok(())
    }
}
