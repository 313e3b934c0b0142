//! The shard's io_uring ring: file operations and, with `ring_polls`, the executor's waits.
//!
//! Contract: the ring keeps the memory of an operation alive until the kernel has completed it, so
//! dropping an operation's future is always safe; the operation then completes unobserved.
//! Completions posted during a submit are collected immediately; the others in the executor's next
//! loop iteration or, with glommio, through an eventfd ([`Ring::reap`]).
//!
//! Bounds: the kernel holds back completions that do not fit into the completion queue (`NODROP`);
//! the number of operations in flight is bounded by the tasks that await them.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use io_uring::{IoUring, opcode, squeue, types};

use super::readiness::readable;
use super::syscalls::{BUFFERS_MAX, advance, iovec};
#[cfg(not(feature = "glommio"))]
use super::watch::Watch;
use crate::fs::AlignedBuf;

/// Submission entries; each operation is submitted at once, so the queue is nearly always empty.
const SUBMISSIONS: u32 = 64;
/// Completions that fit before the kernel buffers them itself.
const COMPLETIONS: u32 = 512;
/// Pause before entering the kernel again after it had no memory for a request.
const SHORTAGE_PAUSE: Duration = Duration::from_millis(1);

pub(super) struct Ring {
    uring: RefCell<IoUring>,
    eventfd: Option<OwnedFd>,
    slots: RefCell<Slots>,
    in_flight: Cell<usize>,
}

#[derive(Default)]
struct Slots {
    slots: Vec<Slot>,
    free: Vec<usize>,
}

impl Slots {
    fn insert(&mut self, new: Slot) -> usize {
        match self.free.pop() {
            Some(slot) => {
                self.slots[slot] = new;
                slot
            }
            None => {
                self.slots.push(new);
                self.slots.len() - 1
            }
        }
    }
}

enum Slot {
    Free,
    InFlight {
        kept: Kept,
        waker: Option<Waker>,
    },
    #[cfg(not(feature = "glommio"))]
    Watched(Rc<Watch>),
    /// The request to end the watch in slot `slot`.
    #[cfg(not(feature = "glommio"))]
    Stopping {
        watch: Rc<Watch>,
        slot: usize,
    },
    Abandoned {
        kept: Kept,
    },
    Done {
        kept: Kept,
        result: i32,
    },
}

/// The resources that an operation refers to while it is in flight. Fields are only read by the
/// kernel or through the addresses it was given.
pub(super) enum Kept {
    Write {
        _file: Arc<OwnedFd>,
        _bufs: Vec<Bytes>,
        _iov: Box<[libc::iovec]>,
    },
    Read {
        _file: Arc<OwnedFd>,
        into: Vec<u8>,
    },
    Aligned {
        _file: Arc<OwnedFd>,
        buf: AlignedBuf,
    },
    File {
        _file: Arc<OwnedFd>,
    },
    #[cfg(not(feature = "glommio"))]
    Nothing,
    /// The result is a descriptor.
    Path {
        _path: std::ffi::CString,
    },
}

impl Kept {
    /// Cleans up after an operation whose future was dropped.
    fn discard(self, result: i32) {
        if matches!(self, Kept::Path { .. }) && result >= 0 {
            // SAFETY: the kernel opened it for us, and nobody else knows it.
            drop(unsafe { OwnedFd::from_raw_fd(result) });
        }
    }
}

impl Ring {
    #[cfg_attr(not(feature = "glommio"), allow(dead_code, reason = "only used with glommio"))]
    pub fn new() -> io::Result<Ring> {
        let uring = IoUring::builder().setup_cqsize(COMPLETIONS).build(SUBMISSIONS)?;
        // SAFETY: plain system call; the descriptor is ours.
        let eventfd = unsafe { libc::eventfd(0, libc::EFD_CLOEXEC | libc::EFD_NONBLOCK) };
        if eventfd < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: just opened, owned by nobody else.
        let eventfd = unsafe { OwnedFd::from_raw_fd(eventfd) };
        uring.submitter().register_eventfd(eventfd.as_raw_fd())?;
        Ok(Ring {
            uring: RefCell::new(uring),
            eventfd: Some(eventfd),
            slots: RefCell::default(),
            in_flight: Cell::new(0),
        })
    }

    /// Opens a path; the descriptor is not inherited by children.
    pub async fn open(
        self: &Rc<Self>,
        path: std::ffi::CString,
        flags: i32,
        mode: libc::mode_t,
    ) -> io::Result<OwnedFd> {
        let entry = opcode::OpenAt::new(types::Fd(libc::AT_FDCWD), path.as_ptr())
            .flags(flags | libc::O_CLOEXEC)
            .mode(mode)
            .build();
        // SAFETY: the path's bytes are on the heap and kept.
        let operation = unsafe { self.start(entry, Kept::Path { _path: path }) };
        let (fd, _) = operation.await;
        let fd = check(fd)? as RawFd;
        // SAFETY: the kernel opened it for us just now.
        Ok(unsafe { OwnedFd::from_raw_fd(fd) })
    }

    /// Writes all of `bufs` from `pos`; `flags` such as `RWF_DSYNC` hold for each part.
    pub async fn write(
        self: &Rc<Self>,
        file: &Arc<OwnedFd>,
        mut pos: u64,
        mut bufs: Vec<Bytes>,
        flags: i32,
    ) -> io::Result<()> {
        bufs.retain(|b| !b.is_empty());
        while !bufs.is_empty() {
            let parts = bufs.clone();
            let iov: Box<[libc::iovec]> = parts.iter().take(BUFFERS_MAX).map(iovec).collect();
            let entry =
                opcode::Writev::new(types::Fd(file.as_raw_fd()), iov.as_ptr(), iov.len() as u32)
                    .offset(pos)
                    .rw_flags(flags)
                    .build();
            let kept = Kept::Write { _file: Arc::clone(file), _bufs: parts, _iov: iov };
            // SAFETY: the vector and what it points to are kept; `Bytes` do not move theirs.
            let (result, kept) = unsafe { self.start(entry, kept) }.await;
            drop(kept);
            let written = match check(result) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(n) => n,
                Err(e) if is_transient(&e) => continue,
                Err(e) => return Err(e),
            };
            pos += written as u64;
            advance(&mut bufs, written);
        }
        Ok(())
    }

    /// One read of up to `len` bytes after the content of `into`; 0 at the end of the file.
    pub async fn read(
        self: &Rc<Self>,
        file: &Arc<OwnedFd>,
        pos: u64,
        mut into: Vec<u8>,
        len: usize,
    ) -> (io::Result<usize>, Vec<u8>) {
        into.reserve(len);
        let at = into.spare_capacity_mut().as_mut_ptr().cast::<u8>();
        let entry =
            opcode::Read::new(types::Fd(file.as_raw_fd()), at, clamp(len)).offset(pos).build();
        // SAFETY: `at` has room for `len` bytes on the heap, kept with `into`.
        let (result, kept) =
            unsafe { self.start(entry, Kept::Read { _file: Arc::clone(file), into }) }.await;
        let Kept::Read { mut into, .. } = kept else { unreachable!("kept as a read") };
        let result = check(result);
        if let Ok(n) = result {
            // SAFETY: the kernel has filled `n` bytes of the spare capacity.
            unsafe { into.set_len(into.len() + n) };
        }
        (result, into)
    }

    /// One read of up to `len` bytes to offset `filled` of `into`, all aligned.
    pub async fn read_aligned(
        self: &Rc<Self>,
        file: &Arc<OwnedFd>,
        pos: u64,
        mut into: AlignedBuf,
        len: usize,
    ) -> (io::Result<usize>, AlignedBuf) {
        into.reserve(len);
        let filled = into.len();
        // SAFETY: within the capacity just reserved.
        let at = unsafe { into.as_mut_ptr().add(filled) };
        let entry =
            opcode::Read::new(types::Fd(file.as_raw_fd()), at, clamp(len)).offset(pos).build();
        // SAFETY: `at` has room for `len` bytes on the heap, kept with `into`.
        let (result, kept) =
            unsafe { self.start(entry, Kept::Aligned { _file: Arc::clone(file), buf: into }) }
                .await;
        let Kept::Aligned { buf: mut into, .. } = kept else { unreachable!("kept as such") };
        let result = check(result);
        if let Ok(n) = result {
            // SAFETY: the kernel has filled `n` bytes after `filled`.
            unsafe { into.set_len(filled + n) };
        }
        (result, into)
    }

    /// `fdatasync`.
    pub async fn sync_data(self: &Rc<Self>, file: &Arc<OwnedFd>) -> io::Result<()> {
        let entry = opcode::Fsync::new(types::Fd(file.as_raw_fd()))
            .flags(types::FsyncFlags::DATASYNC)
            .build();
        // SAFETY: points to no memory; the descriptor is kept open.
        let operation = unsafe { self.start(entry, Kept::File { _file: Arc::clone(file) }) };
        check(operation.await.0).map(drop)
    }

    /// Submits an operation to the kernel.
    ///
    /// # Safety
    /// What `entry` points to stays valid as long as `kept` lives, also when `kept` is moved.
    unsafe fn start(self: &Rc<Self>, entry: squeue::Entry, kept: Kept) -> Operation {
        // SAFETY: by the contract of this function.
        let operation = unsafe { self.enqueue(entry, kept) };
        self.submit();
        self.collect();
        operation
    }

    /// As `start`, to be submitted with the next ones.
    ///
    /// # Safety
    /// As for `start`.
    unsafe fn enqueue(self: &Rc<Self>, entry: squeue::Entry, kept: Kept) -> Operation {
        let slot = self.slots.borrow_mut().insert(Slot::InFlight { kept, waker: None });
        self.in_flight.set(self.in_flight.get() + 1);
        // SAFETY: by the contract of this function, and `kept` lives in its slot until the kernel
        // has completed the entry.
        unsafe { self.push(&entry.user_data(slot as u64)) };
        Operation { ring: Rc::clone(self), slot: Some(slot) }
    }

    /// Puts an entry into the submission queue.
    ///
    /// # Safety
    /// What it points to stays valid until it has completed.
    unsafe fn push(&self, entry: &squeue::Entry) {
        // SAFETY: by the contract of this function.
        while unsafe { self.uring.borrow_mut().submission().push(entry) }.is_err() {
            self.submit();
        }
    }

    pub fn submit(&self) {
        loop {
            let submitted = self.uring.borrow().submit();
            match submitted {
                Ok(_) => return,
                Err(e) => handle_enter_error(&e),
            }
            // If the completion queue is full, the kernel takes more once there is room.
            self.collect();
        }
    }

    /// Processes the available completions; no system call.
    pub fn collect(&self) {
        loop {
            let Some(entry) = self.uring.borrow_mut().completion().next() else {
                return;
            };
            #[cfg(not(feature = "glommio"))]
            if entry.user_data() == polls::UNOBSERVED || self.seen(&entry) {
                continue;
            }
            self.in_flight.set(self.in_flight.get() - 1);
            let slot = entry.user_data() as usize;
            let mut slots = self.slots.borrow_mut();
            match std::mem::replace(&mut slots.slots[slot], Slot::Free) {
                Slot::InFlight { kept, waker } => {
                    slots.slots[slot] = Slot::Done { kept, result: entry.result() };
                    drop(slots);
                    if let Some(waker) = waker {
                        waker.wake();
                    }
                }
                Slot::Abandoned { kept } => {
                    slots.free.push(slot);
                    drop(slots);
                    kept.discard(entry.result());
                }
                _ => unreachable!("the kernel completes once"),
            }
        }
    }

    #[cfg_attr(not(feature = "glommio"), allow(dead_code, reason = "only used with glommio"))]
    /// Collects completions for as long as the shard lives.
    pub async fn reap(&self) {
        let Some(eventfd) = &self.eventfd else { return };
        loop {
            if readable(eventfd.as_fd()).await.is_err() {
                // No descriptor is free for the moment; the count of the eventfd is kept.
                crate::time::sleep(SHORTAGE_PAUSE).await;
            }
            let mut count = [0u8; 8];
            // SAFETY: `count` is valid for writing eight bytes. An empty eventfd returns EAGAIN.
            unsafe { libc::read(eventfd.as_raw_fd(), count.as_mut_ptr().cast(), 8) };
            self.collect();
        }
    }

    /// Waits until no operation is in flight, at the end of the shard.
    pub fn drain(&self) {
        self.submit();
        while self.in_flight.get() > 0 {
            let waited = self.uring.borrow().submit_and_wait(1);
            if let Err(e) = waited {
                handle_enter_error(&e);
            }
            self.collect();
        }
    }
}

#[cfg(not(feature = "glommio"))]
#[path = "ring_polls.rs"]
mod polls;

impl Drop for Ring {
    fn drop(&mut self) {
        if self.in_flight.get() > 0 {
            // The kernel may still write to the buffers in the slots.
            std::mem::forget(self.slots.take());
        }
    }
}

/// An in-flight operation; resolves to its result and its resources.
struct Operation {
    ring: Rc<Ring>,
    slot: Option<usize>,
}

impl Future for Operation {
    type Output = (i32, Kept);
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let slot = self.slot.expect("not polled after completion");
        self.ring.collect();
        let mut slots = self.ring.slots.borrow_mut();
        match &mut slots.slots[slot] {
            Slot::InFlight { waker, .. } => {
                *waker = Some(cx.waker().clone());
                return Poll::Pending;
            }
            Slot::Done { .. } => {}
            _ => unreachable!("the future holds its slot"),
        }
        let Slot::Done { kept, result } = std::mem::replace(&mut slots.slots[slot], Slot::Free)
        else {
            unreachable!("matched just now")
        };
        slots.free.push(slot);
        drop(slots);
        self.slot = None;
        Poll::Ready((result, kept))
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        let Some(slot) = self.slot else { return };
        let mut slots = self.ring.slots.borrow_mut();
        match std::mem::replace(&mut slots.slots[slot], Slot::Free) {
            Slot::InFlight { kept, .. } => slots.slots[slot] = Slot::Abandoned { kept },
            Slot::Done { kept, result } => {
                slots.free.push(slot);
                drop(slots);
                kept.discard(result);
            }
            _ => unreachable!("the future holds its slot"),
        }
    }
}

/// Returns when it is worth entering the kernel again after `error`.
///
/// # Panics
/// If the ring is unusable.
fn handle_enter_error(error: &io::Error) {
    match error.raw_os_error() {
        Some(libc::ETIME | libc::EINTR | libc::EBUSY) => {}
        // The entries stay queued. Without the pause a real-time shard would starve memory reclaim.
        Some(libc::EAGAIN | libc::ENOMEM) => std::thread::sleep(SHORTAGE_PAUSE),
        _ => panic!("io_uring_enter failed: {error}"),
    }
}

/// The kernel transfers at most 2 GiB at a time.
fn clamp(len: usize) -> u32 {
    len.min(1 << 30) as u32
}

fn check(result: i32) -> io::Result<usize> {
    if result < 0 { Err(io::Error::from_raw_os_error(-result)) } else { Ok(result as usize) }
}

/// Whether the operation had no effect and may be retried.
pub(super) fn is_transient(e: &io::Error) -> bool {
    matches!(e.raw_os_error(), Some(libc::EINTR | libc::EAGAIN))
}
