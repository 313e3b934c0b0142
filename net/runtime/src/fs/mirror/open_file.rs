//! An open file of a mirror: one descriptor for each copy.

use std::cell::{Cell, RefCell};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;

use super::copies::{Member, Mirror, no_copy_left};
use crate::Mutant;
use crate::fs::{AlignedBuf, DriveQueue, Fill, OpenOptions, SmallCommit, WriteBackend};
use crate::world::direct_file::DirectFile;
use crate::world::file::File;

/// How a file is opened.
#[derive(Clone, Copy)]
pub(in crate::fs) enum Access {
    Buffered(OpenOptions),
    /// With the size that the file must have.
    Direct(WriteBackend, u64, Fill),
}

#[derive(Clone)]
enum Descriptor {
    Buffered(Rc<File>),
    Direct(Rc<DirectFile>),
}

impl Access {
    async fn open(self, path: &Path) -> io::Result<Descriptor> {
        Ok(match self {
            Access::Buffered(options) => {
                Descriptor::Buffered(Rc::new(File::open(path, &options).await?))
            }
            Access::Direct(backend, size, fill) => {
                Descriptor::Direct(Rc::new(DirectFile::open(path, size, fill, backend).await?))
            }
        })
    }

    /// The same access to a file that exists, without changing it.
    fn unchanging(self) -> Access {
        match self {
            Access::Buffered(OpenOptions { read, write, .. }) => {
                Access::Buffered(OpenOptions { read, write, ..OpenOptions::default() })
            }
            Access::Direct(backend, _, fill) => Access::Direct(backend, 0, fill),
        }
    }
}

/// An open file of a mirror.
pub(in crate::fs) struct MirroredFile {
    mirror: Rc<Mirror>,
    /// Follows renames; `None` once the file was removed or replaced.
    pub(super) name: RefCell<Option<String>>,
    access: Access,
    descriptors: RefCell<Vec<(Rc<Member>, Descriptor)>>,
    /// The length of a direct file.
    direct_len: Cell<u64>,
    /// Set while a resync has read bytes of the file that it has not written yet.
    pub(super) is_being_copied: Cell<bool>,
}

impl MirroredFile {
    /// A file without descriptors, whose name is followed from now on.
    pub(super) fn register(mirror: &Rc<Mirror>, name: &str, access: Access) -> Rc<MirroredFile> {
        let file = Rc::new(MirroredFile {
            mirror: mirror.clone(),
            name: RefCell::new(Some(name.to_owned())),
            access,
            descriptors: RefCell::default(),
            direct_len: Cell::new(0),
            is_being_copied: Cell::new(false),
        });
        let mut files = mirror.files.borrow_mut();
        files.retain(|file| file.strong_count() > 0);
        files.push(Rc::downgrade(&file));
        file
    }

    pub async fn open(mirror: &Rc<Mirror>, name: &str, access: Access) -> io::Result<Rc<Self>> {
        let registered = |opened| {
            let file = MirroredFile::register(mirror, name, access);
            file.adopt(opened);
            file
        };
        mirror
            .on_all(|it, _| async move { access.open(&it.dir.join(name)).await }, registered)
            .await
    }

    fn adopt(&self, opened: Vec<(Rc<Member>, Descriptor)>) {
        let lengths = opened.iter().filter_map(|(member, descriptor)| match descriptor {
            Descriptor::Direct(file) if member.is_complete.get() => Some(file.len()),
            _ => None,
        });
        self.direct_len.set(lengths.min().unwrap_or(0));
        self.descriptors.replace(opened);
    }

    /// Opens the file in one more copy, unless it has no name any more.
    pub(super) async fn open_on(&self, member: &Rc<Member>) -> io::Result<()> {
        let Some(name) = self.name.borrow().clone() else { return Ok(()) };
        let descriptor = self.access.unchanging().open(&member.dir.join(name)).await?;
        if self.mirror.has_member(member) {
            self.descriptors.borrow_mut().push((member.clone(), descriptor));
        }
        Ok(())
    }

    pub(super) fn close_on(&self, member: &Rc<Member>) {
        self.descriptors.borrow_mut().retain(|(it, _)| !Rc::ptr_eq(it, member));
    }

    fn descriptor(&self, member: &Rc<Member>) -> Option<Descriptor> {
        let descriptors = self.descriptors.borrow();
        descriptors.iter().find(|(it, _)| Rc::ptr_eq(it, member)).map(|(_, it)| it.clone())
    }

    pub(super) fn buffered(&self, member: &Rc<Member>) -> io::Result<Rc<File>> {
        match self.descriptor(member) {
            Some(Descriptor::Buffered(file)) => Ok(file),
            _ => Err(ErrorKind::NotFound.into()),
        }
    }

    fn direct(&self, member: &Rc<Member>) -> io::Result<Rc<DirectFile>> {
        match self.descriptor(member) {
            Some(Descriptor::Direct(file)) => Ok(file),
            _ => Err(ErrorKind::NotFound.into()),
        }
    }

    pub async fn read_at(&self, pos: u64, len: usize) -> io::Result<Bytes> {
        self.mirror.on_any(|it| async move { self.buffered(&it)?.read_at(pos, len).await }).await
    }

    pub async fn len(&self) -> io::Result<u64> {
        self.mirror.on_any(|it| async move { self.buffered(&it)?.len().await }).await
    }

    pub async fn write_at(&self, pos: u64, bufs: &[Bytes]) -> io::Result<()> {
        let write = |it: Rc<Member>, _: usize| async move {
            self.buffered(&it)?.write_at(pos, bufs.to_vec()).await
        };
        self.mirror.on_all(write, drop).await
    }

    pub fn prepare_cached(&self, len: usize) {
        let descriptors = self.descriptors.borrow();
        let copies = descriptors.iter().filter_map(|(it, _)| self.buffered(it).ok());
        copies.for_each(|copy| copy.prepare_cached(len));
    }

    /// Cannot wait for a resync or for markers, so it fails instead, and drops no copy.
    pub fn write_cached(&self, pos: u64, bufs: &[Bytes]) -> io::Result<()> {
        let is_same_file = |other: &&Rc<MirroredFile>| *other.name.borrow() == *self.name.borrow();
        let files = self.mirror.open_files();
        if files.iter().filter(is_same_file).any(|file| file.is_being_copied.get())
            || self.mirror.has_unrecorded_drops()
        {
            return Err(ErrorKind::WouldBlock.into());
        }
        if self.descriptors.borrow().is_empty() {
            return Err(no_copy_left());
        }
        let descriptors = self.descriptors.borrow();
        descriptors
            .iter()
            .try_for_each(|(it, _)| self.buffered(it)?.write_cached(pos, bufs.to_vec()))
    }

    /// Waits for a resync, but is otherwise like [`MirroredFile::write_cached`].
    pub async fn write_cached_beside(&self, pos: u64, bufs: &[Bytes]) -> io::Result<()> {
        let _permit = self.mirror.gate.acquire(1).await;
        if self.mirror.has_unrecorded_drops() {
            return Err(ErrorKind::WouldBlock.into());
        }
        let members: Vec<_> = self.descriptors.borrow().iter().map(|(it, _)| it.clone()).collect();
        for member in &members {
            self.buffered(member)?.write_cached_beside(pos, bufs.to_vec()).await?;
        }
        if members.is_empty() { Err(no_copy_left()) } else { Ok(()) }
    }

    pub async fn sync_data(&self) -> io::Result<()> {
        self.mirror.on_all(|it, _| async move { self.buffered(&it)?.sync_data().await }, drop).await
    }

    pub async fn set_len(&self, len: u64) -> io::Result<()> {
        self.mirror
            .on_all(|it, _| async move { self.buffered(&it)?.set_len(len).await }, drop)
            .await
    }

    pub fn direct_len(&self) -> u64 {
        self.direct_len.get()
    }

    pub fn is_direct(&self) -> bool {
        let descriptors = self.descriptors.borrow();
        descriptors.iter().all(|(_, it)| matches!(it, Descriptor::Direct(file) if file.is_direct()))
    }

    /// The queue of the first copy's drive.
    pub fn queue(&self) -> io::Result<Arc<DriveQueue>> {
        match self.descriptors.borrow().first() {
            Some((_, Descriptor::Buffered(file))) => Ok(file.queue()),
            Some((_, Descriptor::Direct(file))) => Ok(Arc::clone(file.queue())),
            None => Err(no_copy_left()),
        }
    }

    pub async fn written_len(&self) -> u64 {
        let (descriptors, mut least) = (self.descriptors.borrow().clone(), self.direct_len.get());
        for (_, descriptor) in descriptors {
            if let Descriptor::Direct(file) = descriptor {
                least = least.min(file.written_len().await);
            }
        }
        least
    }

    pub fn expect_small_commits(&self, commit: SmallCommit) {
        for (_, descriptor) in self.descriptors.borrow().iter() {
            if let Descriptor::Direct(file) = descriptor {
                file.queue().expect_small_commits(commit);
            }
        }
    }

    /// Writes to all copies at once. With `is_alone` the write to the first may block the shard.
    pub async fn write_durable(&self, pos: u64, bufs: &[Bytes], is_alone: bool) -> io::Result<()> {
        let write = |it: Rc<Member>, nth: usize| async move {
            let file = self.direct(&it)?;
            match nth {
                0 if is_alone => file.write_durable_alone(pos, bufs.to_vec()).await,
                0 => file.write_durable(pos, bufs.to_vec()).await,
                _ if Mutant::WalCopyNotWritten.is_on() => Ok(()),
                _ => file.write_durable_beside(nth - 1, pos, bufs.to_vec()).await,
            }
        };
        self.mirror.on_all(write, drop).await
    }

    pub async fn write_zeros(&self, pos: u64, len: u64) -> io::Result<()> {
        let write =
            |it: Rc<Member>, _| async move { self.direct(&it)?.write_zeros(pos, len).await };
        self.mirror.on_all(write, drop).await
    }

    pub async fn read_direct(&self, pos: u64, len: usize) -> io::Result<AlignedBuf> {
        self.mirror.on_any(|it| async move { self.direct(&it)?.read_at(pos, len).await }).await
    }
}
