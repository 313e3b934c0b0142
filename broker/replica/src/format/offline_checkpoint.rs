//! How a checkpoint records an offline replica.

use local_store::log::LogState;
use metadata::{Extensions, FormatError};
use serde::{Deserialize, Serialize};

/// Starts the checkpoint blob of an offline replica. Versions without offline replicas decode it
/// as invalid producer state and abort, instead of applying the spill log's state to the segments.
const MARKER: &[u8] = &[0, 1, 0xff];

/// The checkpoint blob of an offline replica. The [`LogState`] beside it is the spill log's.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfflineCheckpoint {
    pub(crate) spill_id: u64,
    /// The encoded [`LogState`] of the partition's own segments.
    segments: Vec<u8>,
    pub(crate) log_start_offset: i64,
    /// The blob that an online replica would have.
    pub(crate) extra: Vec<u8>,
}

impl OfflineCheckpoint {
    pub(crate) fn new(
        spill_id: u64,
        segments: LogState,
        log_start_offset: i64,
        extra: Vec<u8>,
    ) -> Self {
        let segments = segments.encode().to_vec();
        OfflineCheckpoint { spill_id, segments, log_start_offset, extra }
    }

    /// Whether `blob` belongs to an offline replica.
    pub fn matches(blob: &[u8]) -> bool {
        blob.starts_with(MARKER)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = MARKER.to_vec();
        postcard::to_extend(self, &mut bytes).expect("all fields are serializable");
        bytes
    }

    /// `None` for the blob of an online replica.
    pub(crate) fn decode(blob: &[u8]) -> Result<Option<OfflineCheckpoint>, FormatError> {
        let Some(body) = blob.strip_prefix(MARKER) else { return Ok(None) };
        let (checkpoint, extensions) = Extensions::decode_after::<OfflineCheckpoint>(body)?;
        extensions.finish()?;
        match checkpoint.segments.len() == LogState::new(0, 0).encode().len() {
            true => Ok(Some(checkpoint)),
            false => Err(FormatError::Malformed("the state of the segments".to_owned())),
        }
    }

    /// The last synced state of the partition's own segments.
    pub(crate) fn segments(&self) -> LogState {
        LogState::decode(self.segments[..].try_into().expect("an encoded log state"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offline_checkpoint_round_trips_and_an_online_one_is_not_mistaken_for_it() {
        let segments = LogState { end_offset: 9, ..LogState::new(3, 77) };
        let offline = OfflineCheckpoint::new(5, segments, 4, vec![1, 2]);
        let decoded = OfflineCheckpoint::decode(&offline.encode()).unwrap().unwrap();
        assert_eq!((decoded.segments(), &decoded), (segments, &offline));
        assert_eq!(OfflineCheckpoint::decode(&[0, 0]), Ok(None));
        assert_eq!(OfflineCheckpoint::decode(&[0, 1, 0]), Ok(None));
    }

    #[test]
    fn a_version_without_offline_replicas_rejects_the_checkpoint() {
        type ReleasedBlob = (Vec<(i32, i64)>, Vec<u8>);
        let blob = OfflineCheckpoint::new(5, LogState::new(0, 0), 0, Vec::new()).encode();
        let (_epochs, producers): ReleasedBlob = postcard::from_bytes(&blob).unwrap();
        assert!(!producers.is_empty() && postcard::from_bytes::<Vec<u8>>(&producers).is_err());
    }
}
