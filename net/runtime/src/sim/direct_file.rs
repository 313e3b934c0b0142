//! Direct files on a simulated disk: durable when a write returns, and not before.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::disk_faults::DiskOperation;
use super::file::Handle;
use super::kernel::Kernel;
use crate::Mutant;
use crate::fs::{ALIGNMENT, AlignedBuf, DriveQueue, Fill, OpenOptions, Transfer, WriteBackend};
use crate::time::Instant;

pub struct DirectFile {
    handle: Handle,
    len: u64,
}

impl DirectFile {
    pub async fn open(
        path: &Path,
        size: u64,
        fill: Fill,
        _: WriteBackend,
    ) -> io::Result<DirectFile> {
        let handle = Handle::open(path, &OpenOptions::READ_WRITE_CREATE).await?;
        handle.data().borrow_mut().is_direct = true;
        let found = handle.data().borrow().len() as u64;
        if found < size {
            zero(&handle, found, size, fill).await?;
            let parent = path.parent().filter(|p| !p.as_os_str().is_empty());
            super::names::sync_dir(parent.unwrap_or(Path::new("/"))).await?;
        }
        Ok(DirectFile { handle, len: found.max(size) })
    }

    pub fn queue(&self) -> &Arc<DriveQueue> {
        self.handle.queue()
    }

    pub async fn write_zeros(&self, mut pos: u64, len: u64) -> io::Result<()> {
        let mut transfer = Transfer::write(Arc::clone(self.queue()), len);
        while let Some(piece) = transfer.next_piece().await {
            let written = self.write_and_sync(pos, &[vec![0; piece].into()]).await;
            written.inspect_err(|_| self.handle.note_failed_zeros())?;
            pos += piece as u64;
        }
        Ok(())
    }

    pub async fn write_durable(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        let (began, commit) = (Instant::now(), self.queue().begin_commit(&bufs));
        commit.end(self.write_and_sync(pos, &bufs).await.map(|()| began.elapsed()))
    }

    async fn write_and_sync(&self, pos: u64, bufs: &[Bytes]) -> io::Result<()> {
        let len = bufs.iter().map(|b| b.len() as u64).sum();
        self.handle.store(pos, bufs)?;
        self.handle.move_bytes(len as usize).await;
        self.handle.operate(DiskOperation::Write, pos).await?;
        if Mutant::WalWriteNotSynced.is_on() {
            return Ok(());
        }
        let snapshot = self.handle.data().borrow().snapshot_range(pos, len);
        self.handle.sync(snapshot).await
    }

    pub async fn write_durable_alone(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        self.write_durable(pos, bufs).await
    }

    pub async fn write_durable_beside(
        &self,
        _: usize,
        pos: u64,
        bufs: Vec<Bytes>,
    ) -> io::Result<()> {
        self.write_durable(pos, bufs).await
    }

    pub async fn read_at(&self, pos: u64, len: usize) -> io::Result<AlignedBuf> {
        self.handle.load(pos, len).await?;
        let mut into = AlignedBuf::with_capacity(len);
        into.extend_from_slice(self.handle.data().borrow().read(pos, len));
        Ok(into)
    }

    /// A simulated file system does not report reserved blocks.
    pub async fn written_len(&self) -> u64 {
        self.len
    }

    pub fn len(&self) -> u64 {
        self.len
    }

    pub fn is_direct(&self) -> bool {
        true
    }
}

/// Extends a file with zeros; a crash meanwhile leaves any prefix of them.
async fn zero(handle: &Handle, found: u64, size: u64, fill: Fill) -> io::Result<()> {
    if !handle.data().borrow().is_durable() {
        let snapshot = handle.data().borrow().snapshot();
        handle.sync(snapshot).await?;
    }
    handle.room_for(size - found)?;
    let blocks = (size - found) / ALIGNMENT as u64;
    let part = found + Kernel::current().below(blocks + 1) * ALIGNMENT as u64;
    handle.data().borrow_mut().extend_durably(part.min(size) as usize);
    let written = if fill == Fill::Zeros { size - found } else { 0 };
    let mut transfer = Transfer::write(Arc::clone(handle.queue()), written);
    while let Some(piece) = transfer.next_piece().await {
        handle.move_bytes(piece).await;
    }
    handle.operate(DiskOperation::Write, found).await?;
    handle.operate(DiskOperation::Sync, found).await?;
    handle.data().borrow_mut().extend_durably(size as usize);
    handle.synced();
    Ok(())
}
