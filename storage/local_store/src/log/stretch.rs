//! Reads a log piece by piece to follow its transactions, and describes what cannot be read.

use std::ops::Range;

use bytes::Bytes;
use record::BatchHeader;

use super::error::LogError;
use super::known_corruption::Corruption;
use super::partition_log::Log;
use super::read::ReadRequest;

const STRETCH_BYTES: usize = 256 << 10;
/// No marker is larger, even with a delete horizon.
const MARKER_BYTES_MAX: usize = 96;
/// A marker ends with a key of 4 bytes, a value of 6 and no headers. These are the distances of
/// the two lengths from the end of the batch, and their varints.
const MARKER_LENGTHS: [(usize, u8); 2] = [(13, 8), (8, 12)];

/// Consecutive offsets of one segment.
pub(super) struct Stretch {
    pub offsets: Range<i64>,
    pub content: Content,
}

pub(super) enum Content {
    /// Whole, valid batches.
    Batches(Bytes),
    /// One corrupt batch that is not a marker, and so ends no transaction.
    CorruptData(LogError),
    /// Corrupt or missing batches, which may include markers.
    Lost(LogError),
}

impl Stretch {
    /// Reads on from `offset`, which lies before the end of the log. The stretch is not empty.
    pub async fn read(log: &Log, offset: i64) -> Result<Stretch, LogError> {
        let error = match read_batches(log, offset, offset).await {
            Err(error) if error.is_corruption() => error,
            read => return read,
        };
        let resume = log.find_resume_point(offset, Corruption::Found).await?;
        if resume.offset <= offset {
            return read_batches(log, offset, resume.read_offset).await;
        }
        let offsets = offset..resume.offset;
        let content = match is_one_data_batch(log, &offsets).await {
            Ok(true) => Content::CorruptData(error),
            Err(error) if !error.is_corruption() => return Err(error),
            Ok(false) | Err(_) => Content::Lost(error),
        };
        Ok(Stretch { offsets, content })
    }
}

/// The batches of [`Content::Batches`], each with its bytes.
pub(super) fn batches_of(mut bytes: &[u8]) -> impl Iterator<Item = (BatchHeader, &[u8])> {
    std::iter::from_fn(move || {
        let header = BatchHeader::parse_prefix(bytes).ok()?;
        Some((header, bytes.split_off(..header.size)?))
    })
}

async fn read_batches(log: &Log, from: i64, offset: i64) -> Result<Stretch, LogError> {
    let request =
        ReadRequest { offset, bytes_max: STRETCH_BYTES, min_one_batch: true, offset_end: i64::MAX };
    let read = log.read(request).await?;
    Ok(Stretch { offsets: from..read.next_offset, content: Content::Batches(read.bytes) })
}

/// Whether the corrupt `offsets` are exactly one batch that resembles a marker neither in its
/// header nor in its record. One fault does not disguise both and leave the next batch intact.
async fn is_one_data_batch(log: &Log, offsets: &Range<i64>) -> Result<bool, LogError> {
    let place = log.find_segment(offsets.start).await?;
    let found = log.scan_from(&place, offsets.start, MARKER_BYTES_MAX).await?;
    let Some((mut scan, header)) = found else { return Ok(false) };
    if header.is_control() || header.records_count <= 0 || header.next_offset() != offsets.end {
        return Ok(false);
    }
    if header.size > MARKER_BYTES_MAX {
        return Ok(true);
    }
    let bytes = scan.peek(header.size).await?;
    Ok(!MARKER_LENGTHS.iter().all(|(from_end, length)| bytes[header.size - from_end] == *length))
}
