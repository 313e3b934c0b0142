//! ShareAcknowledge (key 79).

use protocol::StrBytes;
use protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use protocol::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use share_coordinator::FINAL_EPOCH;

use super::member_request::{Acknowledged, Failure, by_topic, identify, key, leader_hint};
use crate::handlers::leader_hints::LeaderHints;
use crate::request_context::RequestContext;

/// Handles a ShareAcknowledge request. It responds once the acknowledgements are stored.
pub async fn handle(
    ctx: RequestContext,
    request: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    acknowledge(&ctx, &request).await.unwrap_or_else(|failure| {
        let (error_code, error_message) = failure.fields();
        ShareAcknowledgeResponse { error_code, error_message, ..Default::default() }
    })
}

async fn acknowledge(
    ctx: &RequestContext,
    request: &ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, Failure> {
    let (group, member) = identify(ctx, request.group_id.as_deref(), request.member_id.as_deref())?;
    group.session_acknowledge(&member, request.share_session_epoch).await?;
    let mut acknowledged = Acknowledged::default();
    for topic in &request.topics {
        let partitions = topic.partitions.iter();
        for partition in partitions.filter(|it| !it.acknowledgement_batches.is_empty()) {
            let batches = partition.acknowledgement_batches.iter();
            let batches =
                batches.map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
            acknowledged.add(
                key(topic.topic_id, partition.partition_index),
                batches,
                request.is_renew_ack,
            );
        }
    }
    let results = acknowledged.apply(ctx, &group, &member).await;
    if request.share_session_epoch == FINAL_EPOCH {
        group.close_session(member);
    }

    let view = ctx.metadata();
    let mut hints = LeaderHints::new(&view);
    let partitions = results.into_iter().map(|(key, result)| {
        let (error_code, error_message) = result.err().map(Failure::fields).unwrap_or_default();
        let (leader_id, leader_epoch) = leader_hint(&mut hints, &view, key, error_code);
        let current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
        (
            key,
            PartitionData { partition_index: key.index, error_code, error_message, current_leader },
        )
    });
    let topics = by_topic(partitions.collect()).into_iter();
    let topics =
        topics.map(|(topic_id, partitions)| ShareAcknowledgeTopicResponse { topic_id, partitions });
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let endpoints = hints.endpoints().into_iter().map(|it| NodeEndpoint {
        node_id: it.node_id,
        host: text(it.host),
        port: it.port,
        rack: it.rack.map(text),
    });
    Ok(ShareAcknowledgeResponse::default()
        .with_acquisition_lock_timeout_ms(group.config().lock_duration_ms)
        .with_responses(topics.collect())
        .with_node_endpoints(endpoints.collect()))
}
