//! A temporary file of bounded size, for direct and durable I/O.
//!
//! The file has no name (`O_TMPFILE`), so the kernel frees it however the process ends. On a file
//! system without that flag, the file is unlinked before the first write.

use std::fs::File;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rustix::fs::{OFlags, fcntl_setfl};
use rustix::io::{ReadWriteFlags, pwritev2};

/// The smallest direct write, and the alignment of its buffer.
pub const PAGE_BYTES: usize = 4096;

/// Writes and reads go through the file block by block, and wrap around at its end.
pub struct ScratchFile {
    file: File,
    is_direct: bool,
    buffer: Vec<u8>,
    /// The aligned part of `buffer`.
    block: Range<usize>,
    blocks_max: u64,
    writes: u64,
    reads: u64,
}

impl ScratchFile {
    /// An empty file that grows with its writes, like a segment.
    pub fn growing(dir: &Path, block_bytes: usize, blocks_max: u64) -> io::Result<ScratchFile> {
        Ok(ScratchFile::new(tempfile::tempfile_in(dir)?, block_bytes, blocks_max))
    }

    /// A file of written pages that are overwritten in place, like a WAL.
    pub fn filled(dir: &Path, pages: usize) -> io::Result<ScratchFile> {
        let file = tempfile::tempfile_in(dir)?;
        file.write_all_at(&vec![1; pages * PAGE_BYTES], 0)?;
        file.sync_all()?;
        // Otherwise each direct write would first have to evict its page.
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
        Ok(ScratchFile::new(file, PAGE_BYTES, pages as u64))
    }

    fn new(file: File, block_bytes: usize, blocks_max: u64) -> ScratchFile {
        let is_valid = block_bytes.is_multiple_of(PAGE_BYTES) && blocks_max > 0;
        assert!(is_valid, "{blocks_max} blocks of {block_bytes} bytes");
        let is_direct = fcntl_setfl(&file, OFlags::DIRECT).is_ok();
        let buffer = incompressible(block_bytes + PAGE_BYTES);
        let start = buffer.as_ptr().align_offset(PAGE_BYTES);
        let block = start..start + block_bytes;
        ScratchFile { file, is_direct, buffer, block, blocks_max, writes: 0, reads: 0 }
    }

    /// Writes the next block durably, and returns its size.
    pub fn write_next(&mut self) -> io::Result<usize> {
        let block = &self.buffer[self.block.clone()];
        let (position, mut written) = (self.writes % self.blocks_max * block.len() as u64, 0);
        while written < block.len() {
            let rest = [IoSlice::new(&block[written..])];
            match pwritev2(&self.file, &rest, position + written as u64, ReadWriteFlags::DSYNC)? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                bytes => written += bytes,
            }
        }
        self.writes += 1;
        Ok(written)
    }

    /// Reads the next of the written blocks, and returns its size.
    pub fn read_next(&mut self) -> io::Result<usize> {
        let block = &mut self.buffer[self.block.clone()];
        let index = self.reads % self.writes.clamp(1, self.blocks_max);
        self.file.read_exact_at(block, index * self.block.len() as u64)?;
        self.reads += 1;
        Ok(block.len())
    }

    /// Whether I/O bypasses the page cache; false on file systems without direct I/O.
    pub fn is_direct(&self) -> bool {
        self.is_direct
    }

    /// A path through which this process can open the file again.
    pub fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.file.as_raw_fd()).into()
    }
}

/// The output of xorshift64, because some drives and file systems compress.
fn incompressible(len: usize) -> Vec<u8> {
    let (mut bytes, mut state) = (Vec::with_capacity(len), 1u64);
    while bytes.len() < len {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scratch_file_has_no_name_and_stays_within_its_size() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = ScratchFile::growing(dir.path(), PAGE_BYTES, 2).unwrap();
        for pages in [1, 2, 2] {
            file.write_next().unwrap();
            assert_eq!(file.path().metadata().unwrap().len(), pages * PAGE_BYTES as u64);
            (0..3).for_each(|_| assert_eq!(file.read_next().unwrap(), PAGE_BYTES));
        }
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    }
}
