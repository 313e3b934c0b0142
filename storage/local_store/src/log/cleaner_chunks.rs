//! Splits a segment into chunks of batches for the cleaner, and decides where each is processed.
//!
//! Uncompressed chunks take at most a few milliseconds and run on the shard. The cost of a
//! compressed batch is unknown until it is decompressed, so such chunks run on another thread, as do
//! very large batches. The cleaner's state moves there and back with the chunk.

use std::sync::Arc;

use bytes::Bytes;
use record::{BatchError, BatchHeader};
use runtime::task;

use super::error::LogError;
use super::log_dir::LogDir;
use super::segment_scan::SegmentScan;

/// A chunk ends with the batch that brings it to this size.
const CHUNK_BYTES: usize = 64 << 10;
/// The largest chunk that is processed on the shard.
const SHARD_BYTES_MAX: usize = 2 << 20;
const SHARD_RECORDS_MAX: i64 = 10_000;

/// A batch whose checksum is verified.
pub(super) struct Batch {
    pub header: BatchHeader,
    pub bytes: Bytes,
}

/// Consecutive batches of one segment.
pub(super) struct Chunk(Arc<Vec<Batch>>);

impl Chunk {
    /// The next chunk of `scan`; `None` at its end. Fails if the log was closed meanwhile.
    pub async fn read(dir: &LogDir, scan: &mut SegmentScan) -> Result<Option<Chunk>, LogError> {
        task::yield_if_needed().await;
        dir.check()?;
        let (mut batches, mut total) = (Vec::new(), 0);
        while total < CHUNK_BYTES
            && let Some((header, bytes)) = scan.next_verified().await?
        {
            total += bytes.len();
            batches.push(Batch { header, bytes });
        }
        Ok((!batches.is_empty()).then(|| Chunk(Arc::new(batches))))
    }

    pub fn batches(&self) -> &[Batch] {
        &self.0
    }

    /// Runs `work` on each batch, until it fails. Returns `state` and the results.
    pub async fn process<S: Send + 'static, T: Send + 'static>(
        &self,
        mut state: S,
        work: fn(&mut S, &Batch) -> Result<T, BatchError>,
    ) -> Result<(S, Vec<T>), BatchError> {
        let batches = self.0.clone();
        let run = move || {
            let results: Result<Vec<T>, _> =
                batches.iter().map(|it| work(&mut state, it)).collect();
            results.map(|results| (state, results))
        };
        if self.fits_a_slice() { run() } else { task::compress(run).await }
    }

    fn fits_a_slice(&self) -> bool {
        let headers = || self.0.iter().map(|batch| &batch.header);
        headers().all(|header| header.attributes.codec_id() == 0)
            && headers().map(|header| header.size).sum::<usize>() <= SHARD_BYTES_MAX
            && headers().map(|header| i64::from(header.records_count)).sum::<i64>()
                <= SHARD_RECORDS_MAX
    }
}
