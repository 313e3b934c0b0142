//! The list of a partition's remote segments, which the data path carries as its [`ColdLog`].

use std::any::Any;
use std::ops::Range;

use metadata::{Extensions, FormatError, Image};
use partition::{ColdLog, PartitionState};
use remote_log::RemoteLog;
use replica::Partition;

/// The fields of a partition's entry in a checkpoint.
const REMOTE_TAG: u16 = 1;
const BEGUN_END_TAG: u16 = 24;

#[derive(Clone, Debug, Default)]
struct Uploaded(RemoteLog);

impl ColdLog for Uploaded {
    fn offsets(&self) -> Option<Range<i64>> {
        Some(self.0.start()..self.0.end()?)
    }

    fn advance_start(&mut self, to: i64) {
        self.0.advance_start(to);
    }

    fn progress(&self) -> (u64, i64) {
        (self.0.version(), self.0.start())
    }

    fn max_timestamp_near(&self, offset: i64) -> Option<i64> {
        self.0.find(offset).map(|segment| segment.max_timestamp)
    }

    fn encode(&self) -> Extensions {
        let fields = Extensions::default().with(REMOTE_TAG, &self.0);
        match self.0.begun_end() {
            Some(end) => fields.with(BEGUN_END_TAG, &end),
            None => fields,
        }
    }

    fn duplicate(&self) -> Box<dyn ColdLog> {
        Box::new(self.clone())
    }
}

/// The [`partition::DecodeColdLog`] of tiered storage.
///
/// # Errors
/// [`FormatError::Malformed`].
pub fn decode_remote_log(fields: &mut Extensions) -> Result<Option<Box<dyn ColdLog>>, FormatError> {
    let mut remote: Option<RemoteLog> = fields.take(REMOTE_TAG)?;
    if let Some(end) = fields.take(BEGUN_END_TAG)? {
        remote.get_or_insert_default().begin(end);
    }
    Ok(remote.map(|remote| Box::new(Uploaded(remote)) as _))
}

fn remote_log(cold: &dyn ColdLog) -> &RemoteLog {
    &(cold as &dyn Any).downcast_ref::<Uploaded>().expect("only tiering makes cold logs").0
}

/// The remote part of a partition's state.
pub(crate) trait RemoteState {
    /// The uploaded segments; `None` unless the partition has ever had one.
    fn remote(&self) -> Option<&RemoteLog>;

    /// The remote log, if it has segments.
    fn remote_segments(&self) -> Option<&RemoteLog> {
        self.remote().filter(|remote| remote.end().is_some())
    }

    /// See [`RemoteLog::begun_end`].
    fn begun_end(&self) -> Option<i64> {
        self.remote()?.begun_end()
    }

    /// The number of committed changes of the remote log.
    fn remote_version(&self) -> u64 {
        self.remote().map_or(0, RemoteLog::version)
    }
}

impl RemoteState for PartitionState {
    fn remote(&self) -> Option<&RemoteLog> {
        self.cold_log().map(remote_log)
    }
}

/// Applies an event to a partition's remote log, which begins empty.
pub(crate) fn change_remote<T>(
    partition: &Partition,
    event: impl FnOnce(&mut RemoteLog) -> T,
) -> T {
    partition.change_cold_log(|Uploaded(remote)| event(remote))
}

/// The first offset that stays in the local log.
pub(crate) fn local_start(partition: &Partition) -> i64 {
    partition.state().log_start_offset().max(partition.log_summary().next_start_offset)
}

/// The first offset that is not uploaded.
pub(crate) fn upload_start(partition: &Partition) -> i64 {
    local_start(partition).max(partition.state().cold_end().unwrap_or(0))
}

/// Whether the partition's closed segments are to be uploaded. The coordinators read only
/// local segments.
pub(crate) fn is_uploaded(partition: &Partition, image: &Image) -> bool {
    let state = partition.state();
    let topic = image.topic_by_id(partition.id.topic);
    let tiering = state.config().tiering;
    tiering.is_enabled
        && !tiering.is_copy_disabled
        && !state.config().cleanup_policy.compact
        && topic.is_some_and(|it| !it.internal && *it.name != *metadata::SCHEMAS_TOPIC)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Decodes tagged fields, and checks that they encode to the same bytes.
    fn round_trip(bytes: &[u8]) -> RemoteLog {
        let ((), mut fields) = Extensions::decode_after(bytes).unwrap();
        let cold = decode_remote_log(&mut fields).unwrap().unwrap();
        assert_eq!(fields.finish(), Ok(()));
        assert_eq!(cold.encode().encode_after(&()), bytes);
        remote_log(&*cold).clone()
    }

    #[test]
    fn a_remote_log_is_field_1() {
        let remote = round_trip(&[1, 4, 3, 8, 0, 0]);
        assert_eq!((remote.version(), remote.start()), (3, 4));
    }

    #[test]
    fn the_end_of_the_begun_uploads_is_field_24() {
        assert_eq!(round_trip(&[1, 4, 3, 8, 0, 0, 24, 1, 18]).begun_end(), Some(9));
    }

    #[test]
    fn a_truncated_remote_log_is_an_error() {
        let ((), mut fields) = Extensions::decode_after(&[1, 2, 3, 8]).unwrap();
        assert!(matches!(decode_remote_log(&mut fields), Err(FormatError::Malformed(_))));
    }
}
