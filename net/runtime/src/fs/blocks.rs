//! Reads around unreadable sectors.

use std::io;

use bytes::Bytes;

use super::ALIGNMENT;

/// With more unreadable blocks in one read, the drive counts as failing.
const UNREADABLE_BLOCKS_MAX: usize = 16;

/// Reads `len` bytes from `pos` with `read_at`, or fewer at the end of the file. Returns them in
/// blocks of [`ALIGNMENT`] bytes, with `None` for a block that cannot be read.
///
/// # Errors
/// If many blocks are unreadable, or all of them.
pub async fn read_blocks<F: Future<Output = io::Result<Bytes>>>(
    read_at: impl Fn(u64, usize) -> F,
    pos: u64,
    len: usize,
) -> io::Result<Vec<Option<Bytes>>> {
    let error = match read_at(pos, len).await {
        Ok(bytes) => {
            return Ok(bytes.chunks(ALIGNMENT).map(|it| Some(bytes.slice_ref(it))).collect());
        }
        Err(error) => error,
    };
    let (mut blocks, mut unreadable) = (Vec::new(), 0);
    for offset in (0..len).step_by(ALIGNMENT) {
        let block = read_at(pos + offset as u64, ALIGNMENT.min(len - offset)).await.ok();
        unreadable += usize::from(block.is_none());
        if unreadable > UNREADABLE_BLOCKS_MAX {
            return Err(error);
        }
        if block.as_ref().is_some_and(Bytes::is_empty) {
            break;
        }
        blocks.push(block);
    }
    if unreadable < blocks.len() { Ok(blocks) } else { Err(error) }
}

/// The bytes of `blocks`, with zeros for the unreadable ones.
pub(super) fn join_blocks(blocks: &[Option<Bytes>]) -> Bytes {
    let parts: Vec<&[u8]> =
        blocks.iter().map(|block| block.as_deref().unwrap_or(&[0; ALIGNMENT])).collect();
    parts.concat().into()
}
