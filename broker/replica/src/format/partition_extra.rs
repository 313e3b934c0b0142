//! The broker's part of a partition in a checkpoint: leader epochs and producer state.
//!
//! The blob is postcard. Fields that later format versions add follow as [`Extensions`].

use local_store::log::StoredRange;
use metadata::{Extensions, FormatError};
use partition::{ColdLog, DecodeColdLog, PartitionState, ProducerStates, StoredPurge};
use runtime::Mutant;
use serde::{Deserialize, Serialize};

use crate::format::offline_checkpoint::OfflineCheckpoint;
use crate::format::replica_drives::{DRIVES_TAG, ReplicaDrives};

const HANDOVERS_TAG: u16 = 6;
const ADDED_BY_TAG: u16 = 7;
const PURGE_TAG: u16 = 20;
const LOST_RANGES_TAG: u16 = 25;
const UNERASED_END_TAG: u16 = 30;
const COMPACTED_END_TAG: u16 = 31;
const SKIPPED_RUNS_TAG: u16 = 32;

/// The state of a partition as of the end of its segments.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PartitionExtra {
    /// `(epoch, start offset)`, ascending.
    pub epochs: Vec<(i32, i64)>,
    /// [`ProducerStates::snapshot`] at the end of the segments.
    pub producers: Vec<u8>,
    /// [`PartitionState::handovers`]; omitted while it is 0.
    #[serde(skip)]
    pub handovers: u64,
    /// [`PartitionState::added_by`]; a tagged field.
    #[serde(skip)]
    pub added_by: Option<u64>,
    /// A tagged field.
    #[serde(skip)]
    pub drives: Option<ReplicaDrives>,
    /// The fields of the [`ColdLog`], which only its owner reads. It has the tags 1 and 24.
    #[serde(skip)]
    pub sections: Extensions,
    /// The field [`PURGE_TAG`], from format version 7 on.
    #[serde(skip)]
    pub purge: Option<StoredPurge>,
    /// The field [`LOST_RANGES_TAG`], from format version 13 on; omitted while it is empty.
    #[serde(skip)]
    pub lost_ranges: Vec<StoredRange>,
    /// The field [`UNERASED_END_TAG`], from format version 15 on.
    #[serde(skip)]
    pub unerased_end: Option<i64>,
    /// The field [`COMPACTED_END_TAG`], from format version 15 on; omitted while it equals the
    /// cleaned offset of the log's state.
    #[serde(skip)]
    pub compacted_end: Option<i64>,
    /// The lost runs between an offline replica's segments and its spill log. The field
    /// [`SKIPPED_RUNS_TAG`], from format version 15 on; omitted while it is empty.
    #[serde(skip)]
    pub skipped_runs: Vec<StoredRange>,
}

impl PartitionExtra {
    /// The part of `state` that belongs to segments ending at `end`. An epoch without batches is
    /// left out, so that an election does not change the entries of all its partitions.
    pub fn of(state: &PartitionState, end: i64) -> PartitionExtra {
        let starts = state.epochs().entries().iter();
        let epochs = starts.filter(|e| e.start_offset < end).map(|e| (e.epoch, e.start_offset));
        PartitionExtra {
            epochs: epochs.collect(),
            producers: state.producers().snapshot(end),
            handovers: state.handovers(),
            added_by: state.added_by(),
            drives: None,
            sections: state.cold_log().map(ColdLog::encode).unwrap_or_default(),
            purge: state.purge().stored(),
            lost_ranges: state.lost_ranges().stored(0..end),
            unerased_end: None,
            compacted_end: None,
            skipped_runs: Vec::new(),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut extensions = self.sections.clone();
        if let Some(drives) = &self.drives {
            extensions = extensions.with(DRIVES_TAG, drives);
        }
        if self.handovers > 0 {
            extensions = extensions.with(HANDOVERS_TAG, &self.handovers);
        }
        if let Some(reassignment) = &self.added_by {
            extensions = extensions.with(ADDED_BY_TAG, reassignment);
        }
        if let Some(purge) = &self.purge {
            extensions = extensions.with(PURGE_TAG, purge);
        }
        if !self.lost_ranges.is_empty() && !Mutant::LostRangeNotCheckpointed.is_on() {
            extensions = extensions.with(LOST_RANGES_TAG, &self.lost_ranges);
        }
        if let Some(end) = &self.unerased_end {
            extensions = extensions.with(UNERASED_END_TAG, end);
        }
        if let Some(end) = &self.compacted_end {
            extensions = extensions.with(COMPACTED_END_TAG, end);
        }
        if !self.skipped_runs.is_empty() {
            extensions = extensions.with(SKIPPED_RUNS_TAG, &self.skipped_runs);
        }
        extensions.encode_after(self)
    }

    pub fn decode(blob: &[u8]) -> Result<PartitionExtra, FormatError> {
        let (mut extra, mut extensions) = Extensions::decode_after::<PartitionExtra>(blob)?;
        extra.handovers = extensions.take(HANDOVERS_TAG)?.unwrap_or(0);
        extra.added_by = extensions.take(ADDED_BY_TAG)?;
        extra.drives = extensions.take(DRIVES_TAG)?;
        extra.purge = extensions.take(PURGE_TAG)?;
        extra.lost_ranges = extensions.take(LOST_RANGES_TAG)?.unwrap_or_default();
        extra.unerased_end = extensions.take(UNERASED_END_TAG)?;
        extra.compacted_end = extensions.take(COMPACTED_END_TAG)?;
        extra.skipped_runs = extensions.take(SKIPPED_RUNS_TAG)?.unwrap_or_default();
        extra.sections = extensions;
        Ok(extra)
    }

    /// Decodes the blob of an online or offline replica.
    pub fn decode_any(blob: &[u8]) -> Result<PartitionExtra, FormatError> {
        let offline = OfflineCheckpoint::decode(blob)?;
        PartitionExtra::decode(offline.as_ref().map_or(blob, |it| &it.extra))
    }

    /// The moves between shards in the blob of an online or offline replica.
    pub fn handovers_of(blob: &[u8]) -> u64 {
        PartitionExtra::decode_any(blob).map_or(0, |extra| extra.handovers)
    }

    /// Checks that a partition can be opened from the blob of an online or offline replica.
    pub fn check(blob: &[u8], decode_cold_log: DecodeColdLog) -> Result<(), FormatError> {
        let mut extra = PartitionExtra::decode_any(blob)?;
        decode_cold_log(&mut extra.sections)?;
        extra.sections.finish()?;
        let restored = ProducerStates::restore(&extra.producers, 0);
        restored.map(drop).map_err(|error| FormatError::Malformed(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &[u8] = &[2, 0, 0, 6, 0xd8, 4, 2, 7, 8];

    #[test]
    fn the_bytes_of_version_1_are_unchanged() {
        let extra = PartitionExtra {
            epochs: vec![(0, 0), (3, 300)],
            producers: vec![7, 8],
            ..Default::default()
        };
        assert_eq!(extra.encode(), GOLDEN);
        assert_eq!(PartitionExtra::decode(GOLDEN), Ok(extra));
    }

    #[test]
    fn the_moves_between_shards_are_field_6() {
        let extra = PartitionExtra { handovers: 3, ..PartitionExtra::decode(GOLDEN).unwrap() };
        assert_eq!(extra.encode(), [GOLDEN, &[6, 1, 3]].concat());
        assert_eq!(PartitionExtra::handovers_of(&extra.encode()), 3);
    }

    #[test]
    fn the_reassignment_of_an_adding_replica_is_field_7() {
        let blob = [GOLDEN, &[7, 2, 0xac, 2]].concat();
        let extra = PartitionExtra::decode(&blob).unwrap();
        assert_eq!((extra.added_by, extra.encode()), (Some(300), blob));
    }

    #[test]
    fn the_fields_of_a_cold_log_are_carried_and_need_their_owner() {
        let blob = [&[0, 0], &[1, 4, 3, 8, 0, 0][..], &[6, 1, 3], &[24, 1, 18]].concat();
        assert_eq!(PartitionExtra::decode(&blob).unwrap().encode(), blob);
        assert_eq!(PartitionExtra::check(&blob, |_| Ok(None)), Err(FormatError::UnknownField(1)));
        let owner: DecodeColdLog = |fields| {
            fields.take::<[u8; 4]>(1)?;
            fields.take::<i64>(24).map(|_| None)
        };
        assert_eq!(PartitionExtra::check(&blob, owner), Ok(()));
    }

    #[test]
    fn the_purge_state_is_field_20() {
        let blob = [GOLDEN, &[20, 6, 2, 1, 4, 1, 6, 8]].concat();
        let extra = PartitionExtra::decode(&blob).unwrap();
        assert_eq!(
            format!("{:?}", extra.purge.unwrap()),
            "StoredPurge { offset: 1, absent_since_ms: Some(2), copied: Some(CopiedPrefix { end: \
             3, compacted: 4 }) }"
        );
        assert_eq!(extra.encode(), blob);
    }

    #[test]
    fn the_lost_ranges_are_field_25() {
        let blob = [GOLDEN, &[25, 8, 2, 2, 4, 0, 4, 0xd8, 4, 6]].concat();
        let extra = PartitionExtra::decode(&blob).unwrap();
        assert_eq!(extra.lost_ranges, [(1, 2, 0), (2, 300, 3)]);
        assert_eq!(extra.encode(), blob);
    }

    #[test]
    fn the_end_of_the_unerased_records_is_field_30() {
        let blob = [GOLDEN, &[30, 2, 0xd8, 4]].concat();
        let extra = PartitionExtra::decode(&blob).unwrap();
        assert_eq!((extra.unerased_end, extra.encode()), (Some(300), blob));
    }

    #[test]
    fn the_end_of_the_compacted_records_is_field_31() {
        let blob = [GOLDEN, &[31, 2, 0xd8, 4]].concat();
        let extra = PartitionExtra::decode(&blob).unwrap();
        assert_eq!((extra.compacted_end, extra.encode()), (Some(300), blob));
    }

    #[test]
    fn the_skipped_runs_are_field_32() {
        let blob = [GOLDEN, &[32, 4, 1, 2, 6, 14]].concat();
        let extra = PartitionExtra::decode(&blob).unwrap();
        assert_eq!((extra.encode(), extra.skipped_runs), (blob, vec![(1, 3, 7)]));
    }

    #[test]
    fn a_truncated_blob_or_an_unknown_field_is_an_error() {
        assert!(matches!(PartitionExtra::decode(&GOLDEN[..4]), Err(FormatError::Malformed(_))));
        let extended = [GOLDEN, &[99, 0]].concat();
        assert_eq!(
            PartitionExtra::check(&extended, |_| Ok(None)),
            Err(FormatError::UnknownField(99))
        );
    }
}
