//! DescribeShareGroupOffsets (key 90): a share group's start offsets and lag.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{PartitionId, TopicId};
use protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup as RequestedGroup,
    DescribeShareGroupOffsetsRequestTopic as RequestedTopic,
};
use protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
    DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
    DescribeShareGroupOffsetsResponseTopic as DescribedTopic,
};
use protocol::messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};
use protocol::{ErrorCode, StrBytes, Uuid};
use runtime::task::collect_sliced;
use share::Position;

use super::member_request::{Failure, share_group};
use crate::request_context::{MetadataView, Operation, RequestContext, TopicError};

type Positions = BTreeMap<PartitionId, Position>;

/// Handles a DescribeShareGroupOffsets request. A duplicate group gets one result, because the
/// result for all topics can be far larger than its request.
pub async fn handle(
    ctx: RequestContext,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let (mut seen, mut groups) = (BTreeSet::new(), Vec::new());
    let distinct =
        request.groups.iter().filter(|it| it.topics.is_some() || seen.insert(&it.group_id));
    for requested in distinct {
        let mut group = DescribedGroup::default().with_group_id(requested.group_id.clone());
        match describe(&ctx, requested).await {
            Ok(topics) => group.topics = topics,
            Err(failure) => (group.error_code, group.error_message) = failure.fields(),
        }
        groups.push(group);
        runtime::task::yield_now().await;
    }
    DescribeShareGroupOffsetsResponse::default().with_groups(groups)
}

async fn describe(
    ctx: &RequestContext,
    requested: &RequestedGroup,
) -> Result<Vec<DescribedTopic>, Failure> {
    let group = share_group(ctx, Operation::Describe, &requested.group_id)?;
    let view = ctx.metadata();
    let visible = |id: TopicId| view.topic_by_id(Operation::Describe, Uuid::from_bytes(id.0)).ok();
    let named: Option<BTreeSet<(&str, i32)>> = requested.topics.as_ref().map(|topics| {
        let partitions = topics.iter().map(|it| (&*it.topic_name, &it.partitions));
        partitions.flat_map(|(name, all)| all.iter().map(move |index| (name, *index))).collect()
    });
    let is_wanted = |id: PartitionId| {
        let is_named = |name| named.as_ref().is_none_or(|named| named.contains(&(name, id.index)));
        visible(id.topic).as_ref().is_some_and(|topic| is_named(&topic.name))
    };
    let positions = group.describe_offsets(is_wanted).await?;
    let positions: Positions = collect_sliced(positions.into_iter().map(|it| (it.id, it))).await;
    if let Some(topics) = &requested.topics {
        return Ok(
            collect_sliced(topics.iter().map(|it| describe_topic(&view, it, &positions))).await
        );
    }
    let ids: BTreeSet<TopicId> = positions.keys().map(|id| id.topic).collect();
    let whole = ids.into_iter().filter_map(visible).map(|topic| RequestedTopic {
        topic_name: StrBytes::from_string(topic.name.to_string()),
        partitions: (0..topic.partitions.len() as i32).collect(),
    });
    Ok(collect_sliced(whole.map(|topic| describe_topic(&view, &topic, &positions))).await)
}

fn describe_topic(
    view: &MetadataView<'_>,
    requested: &RequestedTopic,
    positions: &Positions,
) -> DescribedTopic {
    let topic = view.topic(Operation::Describe, &requested.topic_name);
    let describe = |&index: &i32| {
        let mut described = DescribedPartition::default().with_partition_index(index);
        (described.start_offset, described.lag) = (-1, -1);
        let failure = match &topic {
            Err(TopicError::Denied) => Some(TopicError::Denied.into()),
            Err(_) => None,
            Ok(topic) if topic.partition(index).is_none() => Some(TopicError::UnknownName.into()),
            Ok(topic) => positions.get(&PartitionId { topic: topic.id, index }).and_then(|it| {
                (described.start_offset, described.leader_epoch) =
                    (it.start_offset, it.leader_epoch);
                described.lag = it.lag.unwrap_or(-1);
                let message = "The partition's leader did not report its end offset.";
                it.lag.is_none().then(|| Failure::new(ErrorCode::LeaderNotAvailable, message))
            }),
        };
        (described.error_code, described.error_message) =
            failure.map(Failure::fields).unwrap_or_default();
        described
    };
    DescribedTopic {
        topic_name: requested.topic_name.clone(),
        topic_id: topic.as_ref().map_or(Uuid::nil(), |topic| Uuid::from_bytes(topic.id.0)),
        partitions: requested.partitions.iter().map(describe).collect(),
    }
}
