//! OffsetDelete (key 47, KIP-496).

use std::collections::BTreeMap;

use group_coordinator::{Request, Response};
use protocol::ErrorCode;
use protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse, TopicName};
use runtime::task::yield_if_slice_used;

use super::convert::{code_of, text, topic_name, unexpected_response};
use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// Handles an OffsetDelete request.
pub async fn handle(ctx: RequestContext, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let group = match ctx.group(Operation::Delete, &request.group_id) {
        Ok(group) => group,
        Err(denied) => {
            return OffsetDeleteResponse::default().with_error_code(denied.code().code());
        }
    };
    let view = ctx.metadata();
    let mut rejected = Merged::default();
    let mut queries = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        yield_if_slice_used().await;
        let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
        let found = view.topic(Operation::Read, &topic.name);
        let (known, unknown): (Vec<i32>, Vec<i32>) =
            indexes.partition(|index| found.is_ok_and(|topic| topic.partition(*index).is_some()));
        if !unknown.is_empty() || found.is_err() {
            let error = found.err().map_or(ErrorCode::UnknownTopicOrPartition, |e| e.code()).code();
            rejected.add(&topic.name, unknown.into_iter().map(|index| (index, error)));
        }
        if !known.is_empty() {
            queries.push((text(&topic.name), known));
        }
    }
    let query = group_coordinator::OffsetDeleteRequest {
        group_id: text(&request.group_id),
        topics: queries,
    };
    let outcome = group.call(Request::OffsetDelete(query)).await;
    let deleted = match outcome {
        Ok(Response::OffsetDelete(deleted)) => deleted,
        Ok(other) => unexpected_response(&other),
        Err(error) => return OffsetDeleteResponse::default().with_error_code(error.code().code()),
    };
    if deleted.error.is_some() {
        return OffsetDeleteResponse::default().with_error_code(code_of(deleted.error));
    }
    // Keep the request's layout, unless something was rejected: then merge duplicate topics.
    let merges = !rejected.topics.is_empty();
    for result in deleted.topics {
        yield_if_slice_used().await;
        let partitions = result.partitions.into_iter().map(|(index, e)| (index, code_of(e)));
        match merges {
            true => rejected.add(&topic_name(&result.name), partitions),
            false => rejected.topics.push(topic_result(&topic_name(&result.name), partitions)),
        }
    }
    OffsetDeleteResponse::default().with_topics(rejected.topics)
}

/// Response topics with duplicates merged (Kafka's `OffsetDeleteResponse.Builder`).
#[derive(Default)]
struct Merged {
    topics: Vec<OffsetDeleteResponseTopic>,
    places: BTreeMap<TopicName, usize>,
}

impl Merged {
    fn add(&mut self, name: &TopicName, partitions: impl Iterator<Item = (i32, i16)>) {
        let more = topic_result(name, partitions);
        let place = *self.places.entry(name.clone()).or_insert(self.topics.len());
        match self.topics.get_mut(place) {
            Some(topic) => topic.partitions.extend(more.partitions),
            None => self.topics.push(more),
        }
    }
}

fn topic_result(
    name: &TopicName,
    partitions: impl Iterator<Item = (i32, i16)>,
) -> OffsetDeleteResponseTopic {
    let partition = |(index, error)| {
        OffsetDeleteResponsePartition::default().with_partition_index(index).with_error_code(error)
    };
    OffsetDeleteResponseTopic::default()
        .with_name(name.clone())
        .with_partitions(partitions.map(partition).collect())
}
