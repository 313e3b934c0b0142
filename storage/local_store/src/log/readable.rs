//! Reads the bytes of a log's files around unreadable sectors, so that a sector costs only its block.
//!
//! The kernel fails a whole read for one sector. Such a read is repeated block by block.

use std::io;

use bytes::Bytes;
use runtime::Mutant;
use runtime::fs::{ALIGNMENT, File};

use super::error::is_unreadable_sector;

/// The start of the requested bytes.
pub(super) struct Readable {
    /// Up to the first unreadable block, or to the end of the file.
    pub bytes: Bytes,
    /// Why the block after them cannot be read.
    pub error: Option<io::Error>,
}

/// Reads up to `len` bytes from `position`.
///
/// # Errors
/// Any other failure than an unreadable sector.
pub(super) async fn read_until_unreadable(
    file: &File,
    position: u64,
    len: usize,
) -> io::Result<Readable> {
    match file.read_at(position, len).await {
        Ok(bytes) => Ok(Readable { bytes, error: None }),
        Err(error) if is_unreadable_sector(&error) && !Mutant::BadSectorFailsWholeRead.is_on() => {
            Box::pin(read_by_blocks(file, position, len)).await
        }
        Err(error) => Err(error),
    }
}

async fn read_by_blocks(file: &File, position: u64, len: usize) -> io::Result<Readable> {
    let mut bytes = Vec::new();
    while bytes.len() < len {
        let start = position + bytes.len() as u64;
        let wanted = (len - bytes.len()).min((next_block(start) - start) as usize);

        match file.read_at(start, wanted).await {
            Ok(block) if block.is_empty() => break,
            Ok(block) => bytes.extend_from_slice(&block),
            Err(error) if is_unreadable_sector(&error) => {
                return Ok(Readable { bytes: bytes.into(), error: Some(error) });
            }
            Err(error) => return Err(error),
        }
    }
    Ok(Readable { bytes: bytes.into(), error: None })
}

/// Reads up to `len` bytes from `position` for a copy, with zeros in the place of unreadable blocks.
/// Also returns how many bytes those are.
pub(super) async fn read_with_zeros(
    file: &File,
    position: u64,
    len: usize,
) -> io::Result<(Bytes, usize)> {
    let mut read = read_until_unreadable(file, position, len).await?;
    if read.error.is_none() {
        return Ok((read.bytes, 0));
    }

    let mut bytes = read.bytes.to_vec();
    let mut unreadable_bytes = 0;
    while read.error.is_some() {
        let start = position + bytes.len() as u64;
        let zeros = (len - bytes.len()).min((next_block(start) - start) as usize);
        bytes.resize(bytes.len() + zeros, 0);
        unreadable_bytes += zeros;

        read = read_by_blocks(file, start + zeros as u64, len - bytes.len()).await?;
        bytes.extend_from_slice(&read.bytes);
    }
    Ok((bytes.into(), unreadable_bytes))
}

/// The start of the block after the one with this position.
pub(super) fn next_block(position: u64) -> u64 {
    (position + 1).next_multiple_of(ALIGNMENT as u64)
}
