//! Adds a copy to a mirror that is in use.
//!
//! The new copy first gets every file with its length, and from then on every operation. The bytes
//! follow in steps, each of which excludes other operations. Only then does it get a marker. Bytes
//! that an earlier copy in the directory already has are not written again.

use std::io;
use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;

use super::copies::{Member, Mirror, OPERATIONS_MAX, no_copy_left};
use super::marker;
use super::open_file::{Access, MirroredFile};
use crate::fs::blocks::join_blocks;
use crate::fs::{ALIGNMENT, OpenOptions, read_blocks};
use crate::world::file::File;
use crate::world::names;

/// Bytes per step; a write to the mirror waits for at most one step.
pub(super) const STEP_BYTES: usize = 512 << 10;
const READ_WRITE: OpenOptions = OpenOptions { write: true, ..OpenOptions::READ };

/// Whether the block at a position of the file with a name holds nothing that is needed.
type IsUnused<'a> = &'a dyn Fn(&str, u64) -> bool;

/// A file whose bytes the new copy still lacks.
struct Pending {
    file: Rc<MirroredFile>,
    /// An earlier copy had this file. Otherwise even zeros are written, to allocate the blocks.
    existed: bool,
}

impl Mirror {
    /// Makes `dir` one more complete copy. It must not be a copy of this mirror already. Must not
    /// be cancelled. A block that no copy can read is an error, unless it `is_unused`.
    pub async fn attach(self: &Rc<Self>, dir: &Path, is_unused: IsUnused<'_>) -> io::Result<()> {
        let _attaching = self.attaching.acquire(1).await;
        names::create_dir_all(dir).await?;
        marker::unmark(dir).await?;
        let target = Rc::new(Member { dir: dir.to_owned(), is_complete: false.into() });
        let filled = self.fill(&target, is_unused).await;
        if filled.is_err() {
            self.drop_member(&target);
        }
        filled
    }

    async fn fill(self: &Rc<Self>, target: &Rc<Member>, is_unused: IsUnused<'_>) -> io::Result<()> {
        let source = self.complete().into_iter().next().ok_or_else(no_copy_left)?;
        for pending in self.create_files(&source, target).await? {
            self.copy_bytes(&pending, &source, target, is_unused).await?;
        }
        names::sync_dir(&target.dir).await?;
        let _marking = self.marking.acquire(1).await;
        // The listing of a source that was being removed may have been incomplete.
        let has_marker = marker::copy_generation(&source.dir).await?.is_some();
        if !has_marker || !source.is_complete.get() || !self.has_member(target) {
            return Err(io::Error::other("a drive failed during the copy"));
        }
        marker::mark_as_copy(&target.dir, self.generation.get()).await?;
        // If it was dropped meanwhile, the next generation supersedes that marker.
        target.is_complete.set(self.has_member(target));
        Ok(())
    }

    /// Gives `target` the names and lengths of `source`, and makes it a member.
    async fn create_files(
        self: &Rc<Self>,
        source: &Rc<Member>,
        target: &Rc<Member>,
    ) -> io::Result<Vec<Pending>> {
        let _exclusive = self.gate.acquire(OPERATIONS_MAX).await;
        let mut wanted = names::read_dir(&source.dir).await?;
        wanted.retain(|entry| !entry.is_dir && marker::parse(&entry.name).is_none());
        wanted.sort_unstable();
        let mut found = names::read_dir(&target.dir).await?;
        found.retain(|entry| !entry.is_dir);
        for extra in found.iter().filter(|it| wanted.iter().all(|kept| kept.name != it.name)) {
            names::remove_file(&target.dir.join(&extra.name)).await?;
        }
        let mut pending = Vec::new();
        for entry in &wanted {
            let existed = found.iter().any(|it| it.name == entry.name && it.len == entry.len);
            if !existed {
                let path = target.dir.join(&entry.name);
                File::open(&path, &OpenOptions::REPLACE).await?.set_len(entry.len).await?;
            }
            let file = MirroredFile::register(self, &entry.name, Access::Buffered(READ_WRITE));
            file.open_on(source).await?;
            for other in self.complete().iter().filter(|it| !Rc::ptr_eq(it, source)) {
                // It only supplies the blocks that the source cannot read.
                let _ = file.open_on(other).await;
            }
            pending.push(Pending { file, existed });
        }
        self.members.borrow_mut().push(target.clone());
        for file in self.open_files() {
            if let Err(error) = file.open_on(target).await {
                self.drop_member(target);
                return Err(error);
            }
        }
        Ok(pending)
    }

    async fn copy_bytes(
        &self,
        Pending { file, existed }: &Pending,
        source: &Rc<Member>,
        target: &Rc<Member>,
        is_unused: IsUnused<'_>,
    ) -> io::Result<()> {
        let mut pos = 0;
        while file.name.borrow().is_some() {
            let _exclusive = self.gate.acquire(OPERATIONS_MAX).await;
            let to = file.buffered(target)?;
            file.is_being_copied.set(true);
            let bytes = read_step(file, pos, is_unused).await?;
            let len = bytes.len();
            if len > 0 && !(*existed && to.read_at(pos, len).await.is_ok_and(|it| it == bytes)) {
                to.write_at(pos, vec![bytes]).await?;
            }
            file.is_being_copied.set(false);
            if len == 0 {
                break;
            }
            pos += len as u64;
        }
        let (from, to) = (file.buffered(source)?, file.buffered(target)?);
        to.sync_data().await?;
        if pos > 0 {
            from.drop_cached(0, pos);
            to.drop_cached(0, pos);
        }
        Ok(())
    }
}

/// The bytes of one step from `pos`, from any complete copy.
async fn read_step(file: &MirroredFile, pos: u64, is_unused: IsUnused<'_>) -> io::Result<Bytes> {
    let error = match file.read_at(pos, STEP_BYTES).await {
        Ok(bytes) => return Ok(bytes),
        Err(error) => error,
    };
    let blocks = read_blocks(|pos, len| file.read_at(pos, len), pos, STEP_BYTES).await?;
    let is_needed = |pos| file.name.borrow().as_ref().is_some_and(|name| !is_unused(name, pos));
    let mut positions = blocks.iter().zip((pos..).step_by(ALIGNMENT));
    match positions.any(|(block, pos)| block.is_none() && is_needed(pos)) {
        true => Err(error),
        false => Ok(join_blocks(&blocks)),
    }
}
