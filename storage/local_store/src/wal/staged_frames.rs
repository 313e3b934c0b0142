//! Reads back the frames that the last run of a stream staged (`staging.rs`).
//!
//! After a power loss the staging files hold any mix of old and new sectors. That is harmless: a
//! frame counts only if its checksums are valid and it is of the stream's last epoch, and within
//! one epoch a sequence number names one frame.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use bytes::Bytes;
use runtime::fs;

use super::frame::{FrameHeader, HEADER_BYTES};
use super::staging::staging_paths;
use super::stream_identity::StreamIdentity;
use super::{WalError, WalPosition};
use crate::log::is_unreadable_sector;

/// Header and unpadded bytes of each staged frame, by sequence.
#[derive(Default)]
pub(super) struct StagedFrames(BTreeMap<u64, (FrameHeader, Bytes)>);

impl StagedFrames {
    pub(super) async fn load(
        dir: &Path,
        identity: StreamIdentity,
    ) -> Result<StagedFrames, WalError> {
        let mut staged = StagedFrames::default();
        for path in staging_paths(dir) {
            let mut rest = match fs::read(&path).await {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                // The page cache has lost it, as in a power cut.
                Err(error) if is_unreadable_sector(&error) => continue,
                read => read.map_err(WalError::io("read", &path))?,
            };
            while let Some((header, frame)) = split_frame(&mut rest) {
                if (header.stream, header.epoch) == (identity.stream, identity.epoch) {
                    staged.0.insert(header.position.sequence, (header, frame));
                }
            }
        }
        Ok(staged)
    }

    /// The frame that follows a log ending at `end`.
    pub(super) fn take_next(&mut self, end: WalPosition) -> Option<(FrameHeader, Bytes)> {
        let (header, bytes) = self.0.remove(&end.sequence)?;
        let in_next_file = WalPosition { file: end.file + 1, offset: 0, ..end };
        [end, end.aligned(), in_next_file].contains(&header.position).then_some((header, bytes))
    }
}

/// Takes a valid frame off the front of `bytes`.
fn split_frame(bytes: &mut Bytes) -> Option<(FrameHeader, Bytes)> {
    let header = FrameHeader::parse(bytes).ok()?;
    let end = HEADER_BYTES + header.payload_bytes as usize;
    let payload = bytes.get(HEADER_BYTES..end)?;
    (crc32c::crc32c(payload) == header.payload_checksum).then(|| (header, bytes.split_to(end)))
}
