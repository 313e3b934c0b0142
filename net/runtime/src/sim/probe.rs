//! The probe of a simulated drive: an ordinary task whose operations bypass the drive's queue.

use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;

use super::disk_faults::DiskOperation;
use super::file::Handle;
pub use super::names::inode;
use super::watchdog::Watchdog;
use crate::fs::OpenOptions;
use crate::task::{Class, spawn};

pub fn start(
    interval: Duration,
    mut round: impl AsyncFnMut() + Send + 'static,
) -> io::Result<Watchdog> {
    Ok(spawn(Class::Control, async move {
        loop {
            crate::time::sleep(interval).await;
            round().await;
        }
    }))
}

pub async fn read(path: &Path) -> io::Result<Bytes> {
    let file = Handle::open(path, &OpenOptions::READ).await?;
    file.operate(DiskOperation::Read, 0).await?;
    let data = file.data().borrow();
    Ok(Bytes::copy_from_slice(data.read(0, data.len())))
}

pub async fn write_synced(path: &Path, content: &'static [u8]) -> io::Result<()> {
    let file = Handle::open(path, &OpenOptions::READ_WRITE_CREATE).await?;
    file.store(0, &[Bytes::from_static(content)])?;
    file.move_bytes(content.len()).await;
    file.operate(DiskOperation::Write, 0).await?;
    let snapshot = file.data().borrow().snapshot();
    file.sync(snapshot).await
}
