//! The beginning of a file on ext4, mapped so that overwriting it does not enter the file system.
//!
//! Each `write` updates the file's time, which waits while ext4 commits its journal or writes the
//! inode's block. A store to a dirty, mapped page waits for nothing, and survives the process just
//! as well. A helper thread makes the pages dirty, and does so again after their write-back.
//!
//! A store raises SIGBUS if the file system fails. The handler then replaces the mapping with
//! anonymous memory, and the caller repeats the write as a system call, which reports the error.
//!
//! Invariant: `prepared_bytes <= min(MAPPED_BYTES, length of the file)`.

use std::cell::Cell;
use std::hint::black_box;
use std::os::fd::{AsRawFd, OwnedFd};
use std::ptr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering, compiler_fence};

use bytes::Bytes;

/// Bounds what the kernel writes back, which bypasses the drive queue.
const MAPPED_BYTES: usize = 4 << 20;
const READ_WRITE: i32 = libc::PROT_READ | libc::PROT_WRITE;

/// The action for SIGBUS before this module's; `None` if that could not be installed.
static PREVIOUS_ACTION: OnceLock<Option<libc::sigaction>> = OnceLock::new();

thread_local! {
    /// The mapping that this thread is writing to, or null.
    static WRITING: Cell<*const MappedPrefix> = const { Cell::new(ptr::null()) };
}

pub(super) struct MappedPrefix {
    address: usize,
    prepared_bytes: AtomicUsize,
    has_failed: AtomicBool,
}

impl MappedPrefix {
    /// Maps a readable and writable file if it is on ext4. An embedded node maps nothing, because
    /// the signal handlers belong to its program. Blocks.
    pub fn if_needed(fd: &OwnedFd) -> Option<MappedPrefix> {
        // SAFETY: an all-zero statfs is valid, and valid for writing.
        let is_ext4 = unsafe {
            let mut stat: libc::statfs = std::mem::zeroed();
            libc::fstatfs(fd.as_raw_fd(), &mut stat) == 0 && stat.f_type == libc::EXT4_SUPER_MAGIC
        };
        (is_ext4 && !crate::embedding::is_embedded()).then(|| MappedPrefix::new(fd))?
    }

    fn new(fd: &OwnedFd) -> Option<MappedPrefix> {
        PREVIOUS_ACTION.get_or_init(install_handler).as_ref()?;
        let (anywhere, fd) = (ptr::null_mut(), fd.as_raw_fd());
        // SAFETY: the kernel chooses an unused address.
        let at = unsafe { libc::mmap(anywhere, MAPPED_BYTES, READ_WRITE, libc::MAP_SHARED, fd, 0) };
        (at != libc::MAP_FAILED).then(|| MappedPrefix {
            address: at as usize,
            prepared_bytes: AtomicUsize::new(0),
            has_failed: AtomicBool::new(false),
        })
    }

    /// Extends the file to at least `len` bytes, and makes their pages dirty. Blocks.
    pub fn prepare(&self, fd: &OwnedFd, len: usize) {
        let len = len.min(MAPPED_BYTES);
        // Unlike a truncation, this cannot cut off a concurrent write.
        // SAFETY: the call takes no pointers.
        let extend = || unsafe { libc::fallocate(fd.as_raw_fd(), 0, 0, len as libc::off_t) } == 0;
        if self.covers(0, len) || extend() {
            // `MADV_POPULATE_WRITE` would wait for the journal with a lock that every `mmap` needs.
            self.guarded(|| {
                for at in (0..len).step_by(crate::fs::ALIGNMENT) {
                    // SAFETY: the byte is mapped, and a concurrent store makes the exchange fail.
                    let byte = unsafe { AtomicU8::from_ptr((self.address + at) as *mut u8) };
                    _ = byte
                        .try_update(Ordering::SeqCst, Ordering::SeqCst, |it| Some(black_box(it)));
                }
            });
            self.prepared_bytes.fetch_max(len, Ordering::Release);
        }
    }

    /// Whether `len` bytes at `pos` are prepared.
    pub fn covers(&self, pos: u64, len: usize) -> bool {
        pos.saturating_add(len as u64) <= self.prepared_bytes.load(Ordering::Acquire) as u64
            && !self.has_failed.load(Ordering::SeqCst)
    }

    /// Copies `bufs` to `pos`. Returns false if they must be written in another way.
    pub fn write(&self, pos: u64, bufs: &[Bytes]) -> bool {
        if !self.covers(pos, bufs.iter().map(Bytes::len).sum()) {
            return false;
        }
        let mut to = self.address + pos as usize;
        self.guarded(|| {
            for buf in bufs {
                // SAFETY: the range is mapped, and no reference points into the mapping.
                unsafe { ptr::copy_nonoverlapping(buf.as_ptr(), to as *mut u8, buf.len()) };
                to += buf.len();
            }
        })
    }

    /// Runs `access`, and returns false if the mapping has had a bus error.
    fn guarded(&self, access: impl FnOnce()) -> bool {
        WRITING.set(self);
        compiler_fence(Ordering::SeqCst);
        access();
        compiler_fence(Ordering::SeqCst);
        WRITING.set(ptr::null());
        !self.has_failed.load(Ordering::SeqCst)
    }

    /// If `fault` is in the mapping, detaches the file so that the store can complete.
    fn absorb(&self, fault: usize) -> bool {
        if !(self.address..self.address + MAPPED_BYTES).contains(&fault) {
            return false;
        }
        self.has_failed.store(true, Ordering::SeqCst);
        let flags = libc::MAP_FIXED | libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        let at = self.address as *mut _;
        // SAFETY: this value owns the range. Earlier stores stay in the page cache.
        unsafe { libc::mmap(at, MAPPED_BYTES, READ_WRITE, flags, -1, 0) == at }
    }
}

impl Drop for MappedPrefix {
    fn drop(&mut self) {
        // SAFETY: this value owns the range.
        unsafe { libc::munmap(self.address as *mut _, MAPPED_BYTES) };
    }
}

fn install_handler() -> Option<libc::sigaction> {
    // SAFETY: all-zero actions are valid, and the handler has the signature for SA_SIGINFO.
    unsafe {
        let [mut action, mut previous]: [libc::sigaction; 2] = std::mem::zeroed();
        action.sa_sigaction = on_bus_error as *const () as usize;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        (libc::sigaction(libc::SIGBUS, &action, &mut previous) == 0).then_some(previous)
    }
}

/// Any other fault repeats under the previous action.
extern "C" fn on_bus_error(_: i32, info: *mut libc::siginfo_t, _: *mut libc::c_void) {
    // SAFETY: the kernel passes a valid `info`, and the interrupted write borrows the mapping.
    unsafe {
        if !WRITING.get().as_ref().is_some_and(|it| it.absorb((*info).si_addr() as usize))
            && let Some(Some(previous)) = PREVIOUS_ACTION.get()
        {
            libc::sigaction(libc::SIGBUS, previous, ptr::null_mut());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::read_to_string;
    use std::os::unix::fs::FileExt;

    use super::*;

    fn prepared(content: &[u8], len: usize) -> (File, MappedPrefix) {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(content, 0).unwrap();
        let fd = OwnedFd::from(file);
        let mapped = MappedPrefix::new(&fd).unwrap();
        mapped.prepare(&fd, len);
        (fd.into(), mapped)
    }

    #[test]
    fn only_prepared_bytes_are_written_and_preparing_keeps_the_content() {
        for (before, after) in [("0", "0abc\0"), ("0123456", "0abc456")] {
            let (file, mapped) = prepared(before.as_bytes(), 5);
            assert!(mapped.write(1, &["a".into(), "bc".into()]));
            assert!(!mapped.write(4, &["de".into()]));
            drop(mapped);
            assert_eq!(read_to_string(file).unwrap(), after);
        }
    }

    #[test]
    fn a_bus_error_fails_this_write_and_all_later_ones() {
        let (file, mapped) = prepared(b"", 1 << 20);
        assert!(mapped.write(0, &["kept".into()]));
        file.set_len(4).unwrap();
        assert!(!mapped.write(1 << 19, &["lost".into()]));
        assert!(!mapped.write(0, &["late".into()]));
        assert_eq!(read_to_string(file).unwrap(), "kept");
    }
}
