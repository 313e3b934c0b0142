//! What has become of the records of a request.

use std::collections::BTreeMap;

use http_server::{Response, ShortBody};
use serde_json::json;

use super::batches::Placement;
use super::skipped::Skipped;
use crate::error::{GatewayError, Result};
use crate::response;

const RESULTS_OMITTED: &str =
    "all records are acknowledged; the gateway has no memory to list them";

/// An acknowledged batch.
#[derive(Clone, Copy)]
pub(crate) struct StoredBatch {
    /// The [`Placement::position`] of its first record.
    pub(super) position: u32,
    pub records: u32,
    pub base_offset: i64,
    pub(super) log_append_time_ms: Option<i64>,
}

/// An acknowledged record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stored {
    pub partition: i32,
    pub offset: i64,
    /// The record's timestamp, if the topic has replaced it.
    pub log_append_time_ms: Option<i64>,
}

/// The batches of a partition are sent in order, and none after one that failed.
#[derive(Default)]
pub(super) struct PartitionOutcome {
    pub stored: Vec<StoredBatch>,
    pub failure: Option<GatewayError>,
}

pub(crate) struct Outcome {
    pub(super) partitions: BTreeMap<i32, PartitionOutcome>,
    pub(super) placements: Vec<Placement>,
    pub skipped: Skipped,
}

impl Outcome {
    /// The result of each record, in the order in which they were pushed or skipped.
    pub fn records(&self) -> impl Iterator<Item = Result<Stored, &GatewayError>> {
        (0..self.placements.len() + self.skipped.count()).map(|at| {
            let Placement { partition, position } =
                self.placements[self.skipped.kept_before(at)?];
            let PartitionOutcome { stored, failure } = &self.partitions[&partition];
            let at = stored.partition_point(|batch| batch.position + batch.records <= position);
            let Some(batch) = stored.get(at) else {
                return Err(failure.as_ref().expect("only a failure leaves records unstored"));
            };
            let offset = batch.base_offset + i64::from(position - batch.position);
            Ok(Stored { partition, offset, log_append_time_ms: batch.log_append_time_ms })
        })
    }

    /// The acknowledged batches with their partitions.
    pub fn batches(&self) -> impl Iterator<Item = (i32, &StoredBatch)> {
        self.partitions.iter().flat_map(|(index, it)| it.stored.iter().map(|batch| (*index, batch)))
    }

    /// Completes a response that lists the results: it keeps its status only if every record is
    /// acknowledged, and has a summary for when the list finds no memory.
    pub fn report(&self, list: Response) -> Response {
        let (mut response, summary) = match self.all_stored() {
            Ok(()) => {
                let mut summary =
                    json!({ "records": self.placements.len(), "message": RESULTS_OMITTED });
                if self.skipped.count() > 0 {
                    summary["skipped"] = self.skipped.count().into();
                }
                (list, response::of_json(response::JSON, &summary))
            }
            Err(error) => (response::with_status_of(&error, list), response::of_error(&error)),
        };
        response.extensions_mut().insert(ShortBody(summary.into_body()));
        response
    }

    /// Succeeds if every record is acknowledged. The error has status 503 only if none can be
    /// stored, because a client repeats such a request.
    pub fn all_stored(&self) -> Result<()> {
        let failures = self.partitions.values().filter_map(|it| it.failure.as_ref());
        let Some(failure) = failures.max_by_key(|it| severity(it)) else { return Ok(()) };
        let stored: u32 = self.batches().map(|(_, batch)| batch.records).sum();
        let is_uncertain =
            |it: &PartitionOutcome| matches!(it.failure, Some(GatewayError::Unacknowledged(_)));
        if stored == 0 && !self.partitions.values().any(is_uncertain) {
            return Err(failure.clone());
        }
        let count = self.placements.len();
        let message = format!("{stored} of {count} records are acknowledged: {failure}");
        Err(match failure.status().is_server_error() {
            true => GatewayError::Unacknowledged(message),
            false => GatewayError::coded(failure.code(), message),
        })
    }
}

/// A rejection outranks what a retry may change.
fn severity(error: &GatewayError) -> u8 {
    match error.status().as_u16() {
        503 => 0,
        504 => 1,
        _ => 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(stored: &[(u32, u32, i64)], failure: Option<GatewayError>) -> Outcome {
        let batch = |&(position, records, base_offset): &(u32, u32, i64)| StoredBatch {
            position,
            records,
            base_offset,
            log_append_time_ms: None,
        };
        let partition = PartitionOutcome { stored: stored.iter().map(batch).collect(), failure };
        let placements = (0..4).map(|position| Placement { partition: 2, position }).collect();
        Outcome {
            partitions: BTreeMap::from([(2, partition)]),
            placements,
            skipped: Skipped::default(),
        }
    }

    #[test]
    fn a_request_that_stored_some_records_is_never_reported_as_safe_to_repeat() {
        let unavailable = || Some(GatewayError::Unavailable("no leader".into()));
        let partly = outcome(&[(0, 2, 10), (2, 1, 50)], unavailable());
        let offsets: Vec<_> = partly.records().map(|it| it.ok().map(|it| it.offset)).collect();
        assert_eq!(offsets, [Some(10), Some(11), Some(50), None]);
        assert_eq!(partly.all_stored().unwrap_err().code(), 504);
        assert_eq!(outcome(&[], unavailable()).all_stored().unwrap_err().code(), 503);
        assert!(outcome(&[(0, 4, 0)], None).all_stored().is_ok());
    }
}
