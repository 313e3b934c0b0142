//! Writes a gzip-compressed tar archive (POSIX ustar) of regular files with short names.

use flate2::Compression;
use flate2::write::GzEncoder;
use std::io::{self, Write};

const BLOCK_BYTES: usize = 512;
const NAME_BYTES_MAX: usize = 100;

pub struct Archive<W: Write> {
    out: GzEncoder<W>,
    modified_s: u64,
}

impl<W: Write> Archive<W> {
    pub fn new(out: W, modified_s: u64) -> Self {
        Self { out: GzEncoder::new(out, Compression::fast()), modified_s }
    }

    pub fn add(&mut self, name: &str, content: &[u8]) -> io::Result<()> {
        if name.len() > NAME_BYTES_MAX {
            return Err(io::Error::other(format!("the name {name} is too long for an archive")));
        }
        let mut header = [0; BLOCK_BYTES];
        let mut put =
            |at: usize, text: &str| header[at..][..text.len()].copy_from_slice(text.as_bytes());
        put(0, name);
        // Mode, owner and group.
        for (at, number) in [(100, 0o600), (108, 0), (116, 0)] {
            put(at, &format!("{number:07o}"));
        }
        put(124, &format!("{:011o}", content.len()));
        put(136, &format!("{:011o}", self.modified_s));
        // The checksum counts its own field as spaces. Type 0 is a regular file.
        put(148, "        0");
        put(257, "ustar");
        put(263, "00");
        let checksum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
        header[148..155].copy_from_slice(format!("{checksum:06o}\0").as_bytes());
        let padding = content.len().next_multiple_of(BLOCK_BYTES) - content.len();
        let parts = [&header[..], content, &[0; BLOCK_BYTES][..padding]];
        parts.into_iter().try_for_each(|part| self.out.write_all(part))
    }

    pub fn finish(mut self) -> io::Result<W> {
        self.out.write_all(&[0; 2 * BLOCK_BYTES])?;
        self.out.finish()
    }
}
