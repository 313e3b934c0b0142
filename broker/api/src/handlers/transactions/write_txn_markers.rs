//! WriteTxnMarkers (key 27). Coordinators use a peer call instead; operators send this request to
//! abort a hanging transaction (KIP-664).

use std::collections::BTreeSet;

use coordinator_core::{Marker, Producer};
use protocol::ErrorCode;
use protocol::messages::write_txn_markers_request::WritableTxnMarker;
use protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use protocol::txn_markers_request::transaction_version;
use transaction_coordinator::Protocol;

use crate::error_codes::KafkaCode;
use crate::request_context::{Authorized, Operation, Partition, RequestContext, Resource};

/// Markers are collected up to this number before they are written. With a commit for each, one
/// request could take minutes.
const MARKERS_PER_WRITE: usize = 1_000;

/// Handles a WriteTxnMarkers request. Each partition gets its markers in the order of the request.
pub async fn handle(
    ctx: RequestContext,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let operation = match ctx.allows(Operation::Alter, Resource::CLUSTER) {
        true => Operation::Alter,
        false => Operation::ClusterAction,
    };
    let permitted = match ctx.cluster(operation) {
        Err(denied) => Err(denied.code()),
        Ok(_) if !ctx.has_transactions() => Err(ErrorCode::UnsupportedVersion),
        Ok(_) => Ok(operation),
    };
    let (mut rejections, mut pending, mut written) = (Vec::new(), Vec::new(), Vec::new());
    for (index, marker) in request.markers.iter().enumerate() {
        let bumps_epoch = transaction_version(&request, index) >= Protocol::EpochBump as i8;
        rejections.extend(plan(&ctx, permitted, marker, bumps_epoch, &mut pending));
        if pending.len() >= MARKERS_PER_WRITE {
            written.extend(ctx.write_markers(std::mem::take(&mut pending)).await);
        }
        runtime::task::yield_if_needed().await;
    }
    written.extend(ctx.write_markers(pending).await);
    let mut written =
        written.into_iter().map(|it| it.map_or_else(|error| error.code(), |()| ErrorCode::None));
    let mut codes = rejections.into_iter().filter_map(|it| it.or_else(|| written.next()));
    let mut results = Vec::with_capacity(request.markers.len());
    for marker in &request.markers {
        let topics = marker.topics.iter().map(|topic| {
            let partitions = topic.partition_indexes.iter().zip(&mut codes).map(|(index, code)| {
                WritableTxnMarkerPartitionResult::default()
                    .with_partition_index(*index)
                    .with_error_code(code.code())
            });
            let partitions = partitions.collect();
            WritableTxnMarkerTopicResult::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions)
        });
        let result = WritableTxnMarkerResult::default().with_producer_id(marker.producer_id);
        results.push(result.with_topics(topics.collect()));
        runtime::task::yield_if_needed().await;
    }
    WriteTxnMarkersResponse::default().with_markers(results)
}

/// Adds a marker's valid partitions to `markers`, and returns the error of each partition, if any.
/// `permitted` is the client's operation on the cluster.
fn plan(
    ctx: &RequestContext,
    permitted: Result<Operation, ErrorCode>,
    request: &WritableTxnMarker,
    bumps_epoch: bool,
    markers: &mut Vec<(Authorized<Partition>, Marker)>,
) -> Vec<Option<ErrorCode>> {
    let marker = Marker {
        producer: Producer { id: request.producer_id.0, epoch: request.producer_epoch },
        is_commit: request.transaction_result,
        coordinator_epoch: request.coordinator_epoch,
        bumps_epoch,
    };
    let view = permitted.map(|operation| ctx.metadata().or_on_cluster(operation));
    let (mut rejections, mut seen) = (Vec::new(), BTreeSet::new());
    for topic in &request.topics {
        let found = view.as_ref().map_err(|code| *code).and_then(|view| {
            view.topic(Operation::Write, &topic.name).map_err(|error| error.code())
        });
        for index in &topic.partition_indexes {
            let added = found.and_then(|topic| {
                let partition =
                    topic.partition(*index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
                if marker.producer.id < 0 || marker.producer.epoch < 0 || !seen.insert(partition.id)
                {
                    return Err(ErrorCode::InvalidRequest);
                }
                markers.push((partition, marker));
                Ok(())
            });
            rejections.push(added.err());
        }
    }
    rejections
}
