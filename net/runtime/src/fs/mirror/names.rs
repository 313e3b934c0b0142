//! Operations on the names in a mirror.

use std::io;

use super::copies::{Mirror, no_copy_left};
use super::marker;
use crate::fs::{DirEntry, DiskSpace};
use crate::world::names;

impl Mirror {
    pub(in crate::fs) async fn remove_file(&self, name: &str) -> io::Result<()> {
        self.on_all(
            |it, _| async move { names::remove_file(&it.dir.join(name)).await },
            |_| self.rename_open_files(name, None),
        )
        .await
    }

    pub(in crate::fs) async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.on_all(
            |it, _| async move { names::rename(&it.dir.join(from), &it.dir.join(to)).await },
            |_| {
                if from != to {
                    self.rename_open_files(to, None);
                    self.rename_open_files(from, Some(to));
                }
            },
        )
        .await
    }

    fn rename_open_files(&self, from: &str, to: Option<&str>) {
        for file in self.open_files() {
            if file.name.borrow().as_deref() == Some(from) {
                file.name.replace(to.map(str::to_owned));
            }
        }
    }

    pub(in crate::fs) async fn sync_dir(&self) -> io::Result<()> {
        self.on_all(|it, _| async move { names::sync_dir(&it.dir).await }, drop).await
    }

    /// Any copy counts: one on a drive that has just vanished has no files.
    pub(in crate::fs) async fn exists(&self, name: &str) -> io::Result<bool> {
        self.on_all(
            |it, _| async move { names::exists(&it.dir.join(name)).await },
            |found| found.iter().any(|(member, exists)| member.is_complete.get() && *exists),
        )
        .await
    }

    pub(in crate::fs) async fn read_dir(&self) -> io::Result<Vec<DirEntry>> {
        let mut entries = self.on_any(|it| async move { names::read_dir(&it.dir).await }).await?;
        entries.retain(|entry| marker::parse(&entry.name).is_none());
        Ok(entries)
    }

    /// The space of the copy that has the most: the others are dropped when they run out.
    pub(in crate::fs) async fn disk_space(&self) -> io::Result<DiskSpace> {
        let mut spaces = Vec::new();
        for member in self.complete() {
            spaces.extend(names::disk_space(&member.dir).await);
        }
        spaces.into_iter().max_by_key(|space| space.available).ok_or_else(no_copy_left)
    }
}
