//! Buffered files on a simulated disk.

use std::cell::RefCell;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;

use super::disk::{Disk, Inode};
use super::disk_faults::DiskOperation;
use super::drives::Drive;
use super::file_data::FileData;
use super::kernel::Kernel;
use super::observer::change_bytes;
use super::rng::mix;
use crate::fs::{
    AlignedBuf, BULK_BYTES_MIN, DriveQueue, FailedSync, OpenOptions, PageCache, Pieces, Transfer,
};

pub struct File {
    handle: Handle,
}

/// An open file.
pub(super) struct Handle {
    pub path: PathBuf,
    disk: Rc<RefCell<Disk>>,
    inode: Rc<Inode>,
    drive: Rc<Drive>,
}

/// The disk of the current node.
pub(super) fn disk() -> Rc<RefCell<Disk>> {
    let kernel = Kernel::current();
    let node = kernel.location().node;
    let nodes = kernel.nodes.borrow();
    Rc::clone(&nodes[node].disk)
}

/// Simulates the latency and the faults of an operation.
pub(super) async fn operate(
    disk: &Rc<RefCell<Disk>>,
    operation: DiskOperation,
    path: &Path,
    detail: u64,
) -> io::Result<()> {
    let (time, stall, failure) = {
        let kernel = Kernel::current();
        let fact =
            path.as_os_str().as_encoded_bytes().iter().fold(detail, |h, &b| mix(h ^ u64::from(b)));
        kernel.trace(fact ^ operation as u64);
        let mut disk = disk.borrow_mut();
        if operation != DiskOperation::Read
            && let Some(crash) = disk.count()
        {
            kernel.schedule_crash(kernel.location(), crash);
        }
        if operation == DiskOperation::Sync {
            disk.note_sync(path);
        }
        let faults = disk.faults().clone();
        let (range, error) = match operation {
            DiskOperation::Read => (faults.read, faults.read_error),
            DiskOperation::Write => (faults.write, faults.write_error),
            DiskOperation::Sync => (faults.sync, faults.sync_error),
            DiskOperation::Name => (faults.write, 0.0),
        };
        let range = range.start.as_nanos() as u64..range.end.as_nanos() as u64;
        let time = kernel.rng.borrow_mut().within(&range);
        let stall =
            if kernel.chance(faults.stall) { faults.stall_time.as_nanos() as u64 } else { 0 };
        let failure = if kernel.chance(error) {
            Err(io::Error::other(format!("simulated failure of {operation:?}")))
        } else {
            disk.approach_death(path).and_then(|()| disk.apply_rules(operation, path))
        };
        (time, stall, failure)
    };
    let time = match operation == DiskOperation::Sync {
        true => super::disk_faults::wait_while_slow(disk, time).await,
        false => time,
    };
    super::time::sleep_until(super::time::now_ns() + time + stall).await;
    super::disk_faults::wait_while_hung(disk, path).await;
    failure
}

impl Handle {
    pub async fn open(path: &Path, options: &OpenOptions) -> io::Result<Handle> {
        let disk = disk();
        let makes = options.create || options.create_new || options.truncate;
        if makes {
            operate(&disk, DiskOperation::Name, path, 1).await?;
        }
        let is_new = makes && disk.borrow().find(path).is_err();
        let inode = disk.borrow_mut().open_file(path, options.create, options.create_new)?;
        let drive = disk.borrow_mut().drive_of(path);
        let handle = Handle { path: path.to_owned(), disk, inode, drive };
        if let Some(name) = &mut handle.data().borrow_mut().name {
            *name = path.to_owned();
        }
        if options.truncate {
            handle.set_len(0);
        } else if is_new {
            handle.touch();
        }
        Ok(handle)
    }

    pub fn data(&self) -> &RefCell<FileData> {
        match &*self.inode {
            Inode::File(data) => data,
            Inode::Directory(_) => unreachable!("directories are not opened"),
        }
    }

    pub async fn operate(&self, operation: DiskOperation, detail: u64) -> io::Result<()> {
        // Rules match the file's current path.
        let name = self.data().borrow().name.clone();
        operate(&self.disk, operation, name.as_deref().unwrap_or(&self.path), detail).await
    }

    pub fn queue(&self) -> &Arc<DriveQueue> {
        &self.drive.queue
    }

    /// Waits until the drive has moved `bytes`, if it has a bandwidth.
    pub async fn move_bytes(&self, bytes: usize) {
        let bytes_per_second = self.disk.borrow().faults().bytes_per_second;
        if let Some(bytes_per_second) = bytes_per_second {
            self.drive.transfer(bytes as u64, bytes_per_second).await;
        }
    }

    /// Simulates a read of `len` bytes from `pos`, through the drive's queue.
    pub async fn load(&self, pos: u64, len: usize) -> io::Result<()> {
        let len = self.data().borrow().read(pos, len).len().max(1);
        let mut transfer = Transfer::read(Arc::clone(self.queue()), len);
        while let Some(piece) = transfer.next_piece().await {
            self.move_bytes(piece).await;
            self.operate(DiskOperation::Read, pos).await?;
        }
        match self.data().borrow().is_readable(pos, len) {
            true => Ok(()),
            false => Err(io::Error::other("a sector is unreadable")),
        }
    }

    /// Fails unless the disk has room for `growth` more bytes.
    pub fn room_for(&self, growth: u64) -> io::Result<()> {
        self.disk.borrow().room_at(&self.path, growth)
    }

    pub fn note_failed_zeros(&self) {
        self.disk.borrow_mut().has_failed_zeros = true;
    }

    /// On a disk with ordered metadata a finished sync covers the names, too.
    pub fn synced(&self) {
        self.disk.borrow_mut().file_synced();
    }

    fn set_len(&self, len: usize) {
        let file = (&*self.path, self.data());
        change_bytes(&self.disk, file, len..usize::MAX, |data| data.set_len(len));
        self.touch();
    }

    fn touch(&self) {
        self.data().borrow_mut().modified_ms = super::time::wall_clock_ms();
    }

    /// Writes to the page cache.
    pub fn store(&self, pos: u64, bufs: &[Bytes]) -> io::Result<()> {
        let total: u64 = bufs.iter().map(|b| b.len() as u64).sum();
        let growth = (pos + total).saturating_sub(self.data().borrow().len() as u64);
        self.room_for(if total == 0 { 0 } else { growth })?;
        let range = pos as usize..(pos + total) as usize;
        change_bytes(&self.disk, (&self.path, self.data()), range, |data| {
            let mut pos = pos;
            for buf in bufs {
                data.write(pos, buf);
                pos += buf.len() as u64;
            }
        });
        self.touch();
        Ok(())
    }

    /// Waits for a sync of `snapshot` and records its result.
    pub async fn sync(&self, snapshot: super::file_data::Snapshot) -> io::Result<()> {
        if let Err(e) = self.operate(DiskOperation::Sync, 0).await {
            self.data().borrow_mut().sync_failed(snapshot);
            return Err(e);
        }
        self.data().borrow_mut().made_durable(snapshot);
        self.disk.borrow_mut().file_synced();
        Ok(())
    }
}

impl File {
    pub async fn open(path: &Path, options: &OpenOptions) -> io::Result<File> {
        Ok(File { handle: Handle::open(path, options).await? })
    }

    pub fn queue(&self) -> Arc<DriveQueue> {
        Arc::clone(self.handle.queue())
    }

    pub async fn read_into(
        &self,
        pos: u64,
        len: usize,
        mut into: AlignedBuf,
        _: PageCache,
    ) -> io::Result<AlignedBuf> {
        self.handle.load(pos, len).await?;
        into.extend_from_slice(self.handle.data().borrow().read(pos, len));
        Ok(into)
    }

    pub async fn read_at(&self, pos: u64, len: usize) -> io::Result<Bytes> {
        self.handle.load(pos, len).await?;
        Ok(Bytes::copy_from_slice(self.handle.data().borrow().read(pos, len)))
    }

    pub async fn write_at(&self, mut pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        let mut bufs = Pieces(bufs);
        let is_bulk = bufs.len() >= BULK_BYTES_MIN;
        let mut transfer = Transfer::write(self.queue(), bufs.len() as u64);
        while let Some(len) = transfer.next_piece().await {
            // The bytes reach the page cache before the write completes.
            let stored = self.handle.store(pos, &bufs.take(len));
            self.handle.move_bytes(len).await;
            self.handle.operate(DiskOperation::Write, pos).await.and(stored)?;
            if is_bulk && self.handle.queue().syncs_pieces() {
                let snapshot = self.handle.data().borrow().snapshot();
                self.handle.sync(snapshot).await.map_err(FailedSync::wrap)?;
            }
            pos += len as u64;
        }
        Ok(())
    }

    pub fn prepare_cached(&self, _len: usize) {}

    pub fn write_cached(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        self.handle.store(pos, &bufs)
    }

    pub async fn write_cached_beside(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        self.handle.operate(DiskOperation::Write, pos).await?;
        self.handle.store(pos, &bufs)
    }

    pub async fn sync_data(&self) -> io::Result<()> {
        let _in_flight = Transfer::sync(self.queue(), 0).await;
        let snapshot = self.handle.data().borrow().snapshot();
        self.handle.sync(snapshot).await
    }

    pub async fn set_len(&self, len: u64) -> io::Result<()> {
        let _in_flight = Transfer::sync(self.queue(), 0).await;
        self.handle.operate(DiskOperation::Name, len).await?;
        let grown = len.saturating_sub(self.handle.data().borrow().len() as u64);
        self.handle.room_for(grown)?;
        self.handle.set_len(len as usize);
        Ok(())
    }

    /// The simulated page cache holds only data that is not durable yet.
    pub fn prefetch(&self, _pos: u64, _len: usize) {}

    pub fn drop_cached(&self, _pos: u64, _len: u64) {}

    pub async fn len(&self) -> io::Result<u64> {
        Ok(self.handle.data().borrow().len() as u64)
    }

    pub async fn close(self) -> io::Result<()> {
        Ok(())
    }
}
