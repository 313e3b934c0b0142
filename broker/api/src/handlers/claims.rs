//! Claim requests, which arrive as a tagged field of ListOffsets (`protocol::claim`).
//!
//! They need the right to write to the topic. A request that only waits for claims which are all busy
//! is held until one of them is free.

use bytes::Bytes;
use metadata::FormatVersion;
use protocol::ErrorCode;
use protocol::claim::{ClaimAction, ClaimRequest, ClaimResponse, ClaimStatus, TAG};
use protocol::messages::ListOffsetsResponse;
use replica::ClaimResult;
use runtime::task::yield_if_slice_used;

use crate::error_codes::KafkaCode;
use crate::request_context::{Authorized, Operation, Partition, RequestContext};

/// Handles the content of the request's field.
pub async fn handle(ctx: RequestContext, content: Bytes) -> ListOffsetsResponse {
    let mut field = Vec::new();
    for response in respond(&ctx, &content).await {
        response.write(&mut field);
    }

    let mut response = ListOffsetsResponse::default();
    response.unknown_tagged_fields.insert(TAG.into(), field.into());
    response
}

/// A field that does not parse gets one response.
async fn respond(ctx: &RequestContext, content: &[u8]) -> Vec<ClaimResponse> {
    let invalid = ClaimResponse::failure(ErrorCode::InvalidRequest);
    let Some((wait, requests)) = ClaimRequest::read_all(content) else { return vec![invalid] };
    if requests.len() > ctx.config().limits.request_partitions_max {
        return vec![invalid; requests.len()];
    }

    let mut errors = Vec::with_capacity(requests.len());
    let mut located = Vec::with_capacity(requests.len());
    for request in &requests {
        yield_if_slice_used().await;
        let partition = locate(ctx, request);
        errors.push(partition.err());
        located.extend(partition.map(|partition| (partition, *request)));
    }

    let mut results = ctx.serve_claims(located.clone(), wait).await;
    let only_waits = requests.iter().all(|request| request.action == ClaimAction::Wait);
    let is_busy = |it: &ClaimResult| it.as_ref().is_ok_and(|it| it.status == ClaimStatus::Busy);
    if only_waits && results.len() == requests.len() && results.iter().all(is_busy) {
        ctx.wait_for_free_claim(located.iter().map(|(partition, _)| *partition), wait).await;
        results = ctx.serve_claims(located, wait).await;
    }

    let mut results = results.into_iter().map(|result| result.map_err(|error| error.code()));
    let responses = errors.into_iter().map(|error| match error {
        Some(code) => Err(code),
        None => results.next().expect("every located partition has a result"),
    });
    responses.map(|response| response.unwrap_or_else(ClaimResponse::failure)).collect()
}

fn locate(
    ctx: &RequestContext,
    request: &ClaimRequest,
) -> Result<Authorized<Partition>, ErrorCode> {
    let view = ctx.metadata();
    let topic = view.topic_by_id(Operation::Write, request.topic_id).map_err(|it| it.code())?;
    if topic.internal {
        return Err(ErrorCode::InvalidTopicException);
    }
    if view.format_version() < FormatVersion::V15 {
        return Err(ErrorCode::UnsupportedVersion);
    }
    ctx.locate(&topic, request.partition)
}
