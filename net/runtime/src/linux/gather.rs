//! Aligned copies for direct writes.
//!
//! Lives on: every shard. A copy consists of equal chunks, which are reused last in, first out. So
//! the resident memory is the most that was ever in flight, however many writes shared it.

use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;

use crate::fs::{ALIGNMENT, AlignedBuf, Pieces, SlabRemainders};

/// Also the most that is copied without a check of the time slice.
const CHUNK_BYTES: usize = 128 << 10;

thread_local! {
    static FREE: RefCell<Vec<AlignedBuf>> = const { RefCell::new(Vec::new()) };
    static SLAB: RefCell<SlabRemainders> = const { RefCell::new(SlabRemainders::new(1)) };
}

/// Frees the chunks that no write uses.
pub(crate) fn release() {
    FREE.take();
    SLAB.with_borrow_mut(SlabRemainders::clear);
}

struct Chunk(Arc<AlignedBuf>);

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// Calls `write` with `blocks` in aligned memory. They are copied unless they are one such buffer.
pub(super) async fn with_aligned<R>(
    blocks: Vec<Bytes>,
    write: impl AsyncFnOnce(Vec<Bytes>) -> R,
) -> R {
    let (mut rest, mut chunks) = (Pieces(blocks), Vec::new());
    let aligned = match &rest.0[..] {
        [whole] if whole.as_ptr().addr().is_multiple_of(ALIGNMENT) => rest.0,
        _ => {
            while !rest.0.is_empty() {
                crate::task::yield_if_slice_used().await;
                let new = || SLAB.with_borrow_mut(|slab| slab.cut(CHUNK_BYTES));
                let mut chunk = FREE.with_borrow_mut(Vec::pop).unwrap_or_else(new);
                chunk.truncate(0);
                rest.take(CHUNK_BYTES).iter().for_each(|buf| chunk.extend_from_slice(buf));
                chunks.push(Arc::new(chunk));
            }
            chunks.iter().map(|chunk| Bytes::from_owner(Chunk(Arc::clone(chunk)))).collect()
        }
    };
    let result = write(aligned).await;
    FREE.with_borrow_mut(|free| free.extend(chunks.into_iter().rev().filter_map(Arc::into_inner)));
    result
}
