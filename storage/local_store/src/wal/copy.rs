//! Decides whether one copy of a mirrored stream has everything that was durable in another.
//!
//! Copies are compared by their starts and the frame headers of their newest files, so none need be
//! complete or valid. A frame proves that all frames before its `write_first` were durable in every
//! copy then in use. The last write proves nothing about itself, so copies may differ by that write.
//! Unreadable sectors are skipped, or a newer copy with one would pass for an empty copy.

use std::path::Path;

use runtime::fs::{self, File, OpenOptions};

use super::file_pool::{file_number, file_path};
use super::frame::FrameHeader;
use super::starts::Starts;
use super::stream_identity::StreamIdentity;
use super::{FRAME_ALIGNMENT, WalError, WalPosition};

const READ_BYTES: usize = 1 << 20;

/// What one copy of a stream shows of its history.
#[derive(Clone, Debug, Default)]
pub struct WalCopy {
    stream: Option<u64>,
    starts: Starts,
    /// The highest epoch of a frame.
    epoch: u64,
    /// All frames have a lower sequence.
    written_end: u64,
    durable_end: u64,
    file_bytes: u64,
}

impl WalCopy {
    /// Inspects the copy in `dir`. Reads up to two files, and writes nothing.
    pub async fn inspect(dir: &Path) -> Result<WalCopy, WalError> {
        let stream = StreamIdentity::load(dir).await.ok().flatten().map(|it| it.stream);
        let starts = Starts::load(dir).await;
        let mut copy = WalCopy { stream, starts, ..WalCopy::default() };
        let listed = fs::read_dir(dir).await.map_err(WalError::io("list", dir))?;
        let files = listed.iter().filter(|entry| file_number(&entry.name).is_some());
        copy.file_bytes = files.map(|entry| entry.len).sum();
        for number in listed.iter().rev().filter_map(|entry| file_number(&entry.name)) {
            let has_headers = match copy.read_headers(dir, number, FRAME_ALIGNMENT as u64).await {
                Ok(has_headers) => has_headers,
                Err(_) => copy.read_headers(dir, number, u64::MAX).await?,
            };
            if has_headers {
                copy.read_headers(dir, number, u64::MAX).await?;
                // The next file may have lost its first header.
                if listed.iter().any(|entry| file_number(&entry.name) == Some(number + 1)) {
                    copy.read_headers(dir, number + 1, u64::MAX).await?;
                }
                break;
            }
        }
        Ok(copy)
    }

    /// Takes in the headers among the first `bytes_max` of a file; returns whether there are any.
    async fn read_headers(
        &mut self,
        dir: &Path,
        number: u64,
        bytes_max: u64,
    ) -> Result<bool, WalError> {
        let path = file_path(dir, number);
        let file = File::open(&path, &OpenOptions::READ).await;
        let file = file.map_err(WalError::io("open", &path))?;
        let (mut position, mut has_headers) = (0, false);
        let end = bytes_max.min(file.len().await.map_err(WalError::io("stat", &path))?);
        while position < end {
            let wanted = (end - position).min(READ_BYTES as u64) as usize;
            let blocks = fs::read_blocks(|at, len| file.read_at(at, len), position, wanted).await;
            let blocks = blocks.map_err(WalError::io("read", &path))?;
            let blocks = blocks.iter().zip((position..).step_by(fs::ALIGNMENT));
            let readable = blocks.filter_map(|(block, at)| Some((block.as_ref()?, at)));
            for header in readable.flat_map(|(block, at)| FrameHeader::all_in(block, number, at)) {
                let stream = self.stream.unwrap_or(header.stream);
                if header.stream == stream {
                    (self.stream, has_headers) = (Some(stream), true);
                    self.epoch = self.epoch.max(header.epoch);
                    self.written_end = self.written_end.max(header.position.sequence + 1);
                    self.durable_end = self.durable_end.max(header.write_first);
                }
            }
            position += wanted as u64;
        }
        file.drop_cached(0, position);
        Ok(has_headers)
    }

    /// No frame has this sequence or a higher one.
    pub fn written_end(&self) -> u64 {
        self.written_end
    }

    /// The size of its WAL files.
    pub fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    /// All frames with a lower sequence have been durable.
    pub fn durable_end(&self) -> u64 {
        self.durable_end
    }

    /// Whether the two are copies of streams that were created separately.
    pub fn is_of_another_stream(&self, other: &WalCopy) -> bool {
        self.stream.zip(other.stream).is_some_and(|(own, other)| own != other)
    }

    /// Whether this copy continues the history of `other`, or is at the same point of it.
    pub fn covers(&self, other: &WalCopy) -> bool {
        if other.written_end == 0 {
            return true;
        }
        let own = &self.starts.0;
        let remembers = own.first().is_some_and(|oldest| oldest.epoch <= other.epoch);
        let last_start = other.starts.0.iter().rfind(|start| start.epoch == other.epoch);
        if self.is_of_another_stream(other)
            || last_start.is_some_and(|start| remembers && !own.contains(start))
        {
            return false;
        }
        let shared_end = match own.iter().find(|start| start.epoch > other.epoch) {
            Some(next) => next.sequence,
            None => {
                let begin = own.last().map_or(WalPosition::START.sequence, |it| it.sequence);
                self.written_end.max(begin)
            }
        };
        other.durable_end <= shared_end
    }
}

#[cfg(test)]
mod tests {
    use super::super::starts::Start;
    use super::*;

    /// A copy with these starts (id, first sequence) from epoch 1, whose last write is one frame.
    fn copy(starts: &[(u64, u64)], last_frame: u64) -> WalCopy {
        let start = |(epoch, &(id, sequence))| Start { epoch, id, sequence };
        let starts: Vec<Start> = (1..).zip(starts).map(start).collect();
        let epoch = starts.iter().rfind(|it| it.sequence <= last_frame).unwrap().epoch;
        let (written_end, durable_end) = (last_frame + 1, last_frame);
        let (stream, starts) = (Some(7), Starts(starts));
        WalCopy { stream, starts, epoch, written_end, durable_end, file_bytes: 0 }
    }

    #[test]
    fn a_copy_covers_its_earlier_states_and_a_write_that_it_never_completed() {
        let current = copy(&[(1, 1), (2, 50)], 90);
        for earlier in [copy(&[(1, 1)], 20), copy(&[(1, 1)], 50), copy(&[(1, 1), (2, 50)], 60)] {
            assert!(current.covers(&earlier), "{earlier:?}");
            assert!(!earlier.covers(&current), "{earlier:?}");
        }
        assert!(current.covers(&copy(&[(1, 1), (3, 50)], 49)), "a start without frames");
        assert!(current.covers(&WalCopy::default()) && !WalCopy::default().covers(&current));
    }

    #[test]
    fn no_copy_covers_another_history_however_far_it_reaches() {
        let current = copy(&[(1, 1), (2, 50)], 900);
        let (continued, restarted) = (copy(&[(1, 1)], 51), copy(&[(1, 1), (3, 50)], 50));
        let other_stream = WalCopy { stream: Some(8), ..copy(&[(1, 1)], 20) };
        for other in [continued, restarted, other_stream] {
            assert!(!current.covers(&other) && !other.covers(&current), "{other:?}");
        }
    }

    #[test]
    fn starts_that_a_copy_has_forgotten_or_never_recorded_are_no_fork() {
        let (mut current, earlier) = (copy(&[(1, 1), (2, 50), (3, 70)], 90), copy(&[(1, 1)], 20));
        assert!(current.covers(&WalCopy { starts: Starts::default(), ..earlier.clone() }));
        current.starts.0.drain(..2);
        assert!(current.covers(&earlier));
    }
}
