//! The segments of one replica, as Kafka would find them at its next start (`LogLoader`).
//!
//! A `.log.swap` replaces the segments that it covers. Invalid bytes at the end of the log are a
//! torn write. Unlike in Kafka, invalid bytes before a valid batch never truncate the log: they are
//! corruption, which another replica may make up for.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use record::BatchHeader;

use super::log_dirs::list;
use super::segment_file::{Batch, Found, SegmentFile};
use crate::error::ImportError;

/// The offsets of a segment differ from its base offset by less than this.
const SEGMENT_OFFSETS_MAX: i64 = 1 << 31;

struct Segment {
    base_offset: i64,
    path: PathBuf,
    bytes: u64,
}

/// The log in one partition directory.
pub(super) struct ReplicaLog {
    pub dir: PathBuf,
    segments: Vec<Segment>,
    /// The offset after the last valid batch.
    pub end: i64,
    /// The leader epoch of the last batch.
    pub last_epoch: Option<i32>,
    /// The bytes after the last valid batch.
    pub torn_bytes: u64,
}

impl Segment {
    fn offsets(&self) -> Range<i64> {
        self.base_offset..self.base_offset.saturating_add(SEGMENT_OFFSETS_MAX)
    }

    /// The last valid batch, and the number of torn bytes after it.
    fn scan_tail(&self) -> Result<(Option<BatchHeader>, u64), ImportError> {
        let mut file = SegmentFile::open(&self.path, self.offsets())?;
        file.seek(i64::MAX)?;
        let mut last = None;
        loop {
            match file.peek()? {
                Found::Batch(header) => last = Some(file.take(header).0),
                Found::End => return Ok((last, 0)),
                Found::Invalid(_) => {
                    let torn = if file.is_at_zeros() {
                        0
                    } else {
                        self.bytes.saturating_sub(file.position)
                    };
                    if file.skip_invalid()?.is_none() {
                        return Ok((last, torn));
                    }
                }
            }
        }
    }
}

impl ReplicaLog {
    /// Lists the segments and reads the end of the last one.
    pub fn open(dir: &Path) -> Result<ReplicaLog, ImportError> {
        let segments = list_segments(dir)?;
        let (mut end, mut last_epoch, mut torn_bytes) =
            (segments.last().map_or(0, |it| it.base_offset), None, 0);
        for segment in segments.iter().rev() {
            let (last, torn) = segment.scan_tail()?;
            let valid_end = last.map_or(segment.base_offset, |it| it.next_offset());
            end = if torn > 0 { valid_end } else { end.max(valid_end) };
            torn_bytes += torn;
            last_epoch = last.map(|it| it.partition_leader_epoch);
            if last.is_some() {
                break;
            }
        }
        Ok(ReplicaLog { dir: dir.to_owned(), segments, end, last_epoch, torn_bytes })
    }

    /// The base offset of the first segment.
    pub fn first_offset(&self) -> i64 {
        self.segments.first().map_or(0, |segment| segment.base_offset)
    }

    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// Reads from the batch that holds `offset`, or the first one after it.
    pub fn read_from(&self, offset: i64) -> LogReader<'_> {
        let after = self.segments.partition_point(|segment| segment.base_offset <= offset);
        LogReader {
            segments: &self.segments[after.saturating_sub(1)..],
            file: None,
            offset,
            end: self.end,
        }
    }
}

fn list_segments(dir: &Path) -> Result<Vec<Segment>, ImportError> {
    let (mut segments, mut swaps) = (BTreeMap::new(), Vec::new());
    for (name, path) in list(dir)? {
        let Some((base, suffix @ ("log" | "log.swap"))) = name.split_once('.') else { continue };
        let Some(base_offset) = base.parse().ok().filter(|offset| *offset >= 0) else { continue };
        let bytes = path.metadata().map_err(ImportError::io(&path))?.len();
        let segment = Segment { base_offset, path, bytes };
        match suffix {
            "log" => drop(segments.insert(base_offset, segment)),
            _ => swaps.push(segment),
        }
    }
    for swap in swaps {
        let end = swap.scan_tail()?.0.map_or(swap.base_offset, |last| last.next_offset());
        segments.retain(|base_offset, _| !(swap.base_offset..end).contains(base_offset));
        segments.insert(swap.base_offset, swap);
    }
    Ok(segments.into_values().collect())
}

/// The batches of a [`ReplicaLog`].
pub(super) struct LogReader<'a> {
    /// The current segment and the later ones.
    segments: &'a [Segment],
    file: Option<SegmentFile>,
    /// The first offset that has not been returned.
    offset: i64,
    end: i64,
}

impl LogReader<'_> {
    /// The next batch. After [`ImportError::Corrupt`], reading continues past the corruption.
    pub fn next_batch(&mut self) -> Result<Option<Batch>, ImportError> {
        while let [segment, later @ ..] = self.segments
            && self.offset < self.end
        {
            let segment_end = later.first().map_or(self.end, |next| next.base_offset.min(self.end));
            let file = match &mut self.file {
                Some(file) => file,
                closed => {
                    let mut file =
                        SegmentFile::open(&segment.path, segment.base_offset..segment_end)?;
                    file.seek(self.offset)?;
                    closed.insert(file)
                }
            };
            match file.peek()? {
                Found::Batch(header) if header.last_offset() < self.offset => {
                    drop(file.take(header))
                }
                Found::Batch(header) => {
                    self.offset = header.next_offset();
                    return Ok(Some(file.take(header)));
                }
                Found::End => (self.segments, self.file) = (later, None),
                Found::Invalid(problem) => {
                    let error = file.corruption(problem);
                    if file.skip_invalid()?.map_or(segment_end, |next| next.base_offset)
                        > self.offset
                    {
                        return Err(error);
                    }
                }
            }
        }
        Ok(None)
    }
}
