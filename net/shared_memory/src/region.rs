//! The memory that a node and one client share: a header page and two rings.
//!
//! The other process may change any byte at any time. So the header is only accessed atomically,
//! the rings are only copied from and to, and no reference to their bytes is ever made.
//!
//! The node creates the file and seals its size, so that neither side can make the other fault. It
//! takes no descriptor from a client, because even closing an unknown one can block. The pages are
//! freed when both sides have unmapped them: as on a socket, responses outlast the sender's close.

use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, OwnedFd};
use std::ptr::{self, NonNull};
use std::sync::atomic::AtomicU64;

use bytes::BufMut;
use rustix::fs::{self, FallocateFlags, MemfdFlags, SealFlags};
use rustix::mm::{self, MapFlags, ProtFlags};

use crate::layout::{HEADER_BYTES, Layout, Traffic};

/// An end of the stream, and the ring that it writes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Client,
    Node,
}

impl Side {
    pub fn other(self) -> Side {
        match self {
            Side::Client => Side::Node,
            Side::Node => Side::Client,
        }
    }
}

/// A word on cache lines of its own; processors fetch them in pairs.
#[repr(C, align(128))]
pub(crate) struct Word(pub AtomicU64);

#[repr(C)]
pub(crate) struct RingHeader {
    /// The bytes ever written and ever read.
    pub written: Word,
    pub read: Word,
    /// Not zero while that side wants to be woken.
    pub reader_waits: Word,
    pub writer_waits: Word,
}

type Header = [RingHeader; 2];

const _: () = assert!(size_of::<Header>() <= HEADER_BYTES);

/// One side's mapping.
pub(crate) struct Region {
    start: NonNull<u8>,
    layout: Layout,
    pub side: Side,
}

// SAFETY: the mapping belongs to no thread.
unsafe impl Send for Region {}

impl Region {
    /// The node's mapping of new memory, and the file for the client.
    pub fn create(traffic: Traffic, bytes: usize) -> io::Result<(Region, OwnedFd)> {
        let layout = Layout::of(traffic, bytes).ok_or(ErrorKind::InvalidInput)?;
        let file = fs::memfd_create("millrace", MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING)?;
        // A lack of memory is an error here, and would be a signal at the first access.
        fs::fallocate(&file, FallocateFlags::empty(), 0, bytes as u64)?;
        fs::fcntl_add_seals(&file, SealFlags::SHRINK | SealFlags::GROW | SealFlags::SEAL)?;
        Ok((Region::map(&file, layout, Side::Node)?, file))
    }

    /// The client's mapping of the file that it was sent.
    pub fn open(file: &OwnedFd, traffic: Traffic) -> io::Result<Region> {
        let is_sealed = fs::fcntl_get_seals(file).is_ok_and(|it| it.contains(SealFlags::SHRINK));
        let layout = Layout::of(traffic, fs::fstat(file)?.st_size as usize);
        let Some(layout) = layout.filter(|_| is_sealed) else {
            let problem = "the shared memory is not sealed, or has the wrong size";
            return Err(io::Error::new(ErrorKind::InvalidData, problem));
        };
        Region::map(file, layout, Side::Client)
    }

    fn map(file: impl AsFd, layout: Layout, side: Side) -> io::Result<Region> {
        let access = ProtFlags::READ | ProtFlags::WRITE;
        let flags = MapFlags::SHARED | MapFlags::POPULATE;
        // SAFETY: a new mapping touches nothing that exists.
        let start = unsafe { mm::mmap(ptr::null_mut(), layout.bytes(), access, flags, file, 0) }?;
        let start = NonNull::new(start.cast()).expect("a mapping is not at zero");
        Ok(Region { start, layout, side })
    }

    #[inline]
    pub fn ring_bytes(&self, writer: Side) -> usize {
        self.layout.ring(writer as usize).1
    }

    #[inline]
    pub fn ring(&self, writer: Side) -> &RingHeader {
        // SAFETY: the first page holds the header, and any bytes are valid for its atomic words.
        let header: &Header = unsafe { self.start.cast().as_ref() };
        &header[writer as usize]
    }

    /// The address of a position of the stream, and how many bytes of the ring follow it.
    #[inline]
    fn locate(&self, writer: Side, position: u64) -> (*mut u8, usize) {
        let (start, bytes) = self.layout.ring(writer as usize);
        let offset = position as usize & (bytes - 1);
        (self.start.as_ptr().wrapping_add(start + offset), bytes - offset)
    }

    /// Copies `bytes` to a position of this side's ring.
    #[inline]
    pub fn put(&self, mut position: u64, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (to, room) = self.locate(self.side, position);
            let (part, rest) = bytes.split_at(room.min(bytes.len()));
            // SAFETY: `to` is followed by `room` mapped bytes, to which no slice refers.
            unsafe { ptr::copy_nonoverlapping(part.as_ptr(), to, part.len()) };
            (position, bytes) = (position.wrapping_add(part.len() as u64), rest);
        }
    }

    /// Appends `count` bytes from a position of the other side's ring. Panics if they do not fit.
    #[inline]
    pub fn get(&self, mut position: u64, mut count: usize, into: &mut impl BufMut) {
        assert!(count <= into.remaining_mut(), "no room for {count} bytes");
        while count > 0 {
            let ((from, present), to) =
                (self.locate(self.side.other(), position), into.chunk_mut());
            let part = count.min(present).min(to.len());
            // SAFETY: both ranges have `part` bytes, and the copy initializes those of `into`. If
            // the other side writes meanwhile, that changes only which bytes they are.
            unsafe {
                ptr::copy_nonoverlapping(from, to.as_mut_ptr(), part);
                into.advance_mut(part);
            }
            (position, count) = (position.wrapping_add(part as u64), count - part);
        }
    }
}

impl Drop for Region {
    fn drop(&mut self) {
        // SAFETY: mapped in `map` with this length, and no longer borrowed.
        let _ = unsafe { mm::munmap(self.start.as_ptr().cast(), self.layout.bytes()) };
    }
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;

    const REGION_BYTES: usize = 516 << 10;

    #[test]
    fn a_client_can_neither_resize_the_memory_nor_seal_it() {
        let (_region, file) = Region::create(Traffic::Both, REGION_BYTES).unwrap();
        for bytes in [0, 2 * REGION_BYTES as u64] {
            assert_eq!(fs::ftruncate(&file, bytes), Err(Errno::PERM));
        }
        assert_eq!(fs::fcntl_add_seals(&file, SealFlags::FUTURE_WRITE), Err(Errno::PERM));
    }

    #[test]
    fn a_client_maps_only_a_sealed_file_of_the_right_size() {
        for (bytes, seals) in [(REGION_BYTES, SealFlags::GROW), (HEADER_BYTES, SealFlags::SHRINK)] {
            let file = fs::memfd_create("test", MemfdFlags::ALLOW_SEALING).unwrap();
            fs::ftruncate(&file, bytes as u64).unwrap();
            fs::fcntl_add_seals(&file, seals).unwrap();
            assert_eq!(
                Region::open(&file, Traffic::Both).err().unwrap().kind(),
                ErrorKind::InvalidData
            );
        }
    }
}
