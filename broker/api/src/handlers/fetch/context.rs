//! Resolves the partitions of a fetch: with its session, or with its connection's last fetch.

use std::rc::Rc;

use metadata::TopicId;
use protocol::fetch::FetchRequestView;
use protocol::{ErrorCode, Uuid};

use super::plan::pace;
use crate::error_codes::KafkaCode;
use crate::fetch::{
    CachedPartition, FetchContext, FetchKind, FullRequest, PartitionKey, Partitions,
};
use crate::request_context::RequestContext;

/// # Errors
/// The response's top-level error, if an incremental request does not match its session.
pub async fn open_context(
    ctx: &RequestContext,
    request: &FetchRequestView,
) -> Result<FetchContext, ErrorCode> {
    ctx.migrate_fetch_session(request.session_id).await;

    let by_id = request.names_topics_by_id();
    if let Some(kind) = FetchKind::of_full_request(request.session_epoch, by_id) {
        let last = ctx.take_last_fetch(request.session_id);
        let mut full = FullRequest::after(last, request.partition_count());
        for_each_named(request, |key, requested| full.add(key, requested)).await;
        return Ok(FetchContext { kind, partitions: full.finish() });
    }

    let mut named = Partitions::with_capacity_and_hasher(request.partition_count(), <_>::default());
    for_each_named(request, |key, requested| {
        named.insert(key, requested);
    })
    .await;

    let mut forgotten = Vec::new();
    for topic in request.forgotten_topics() {
        let name: Rc<str> = topic.name.into();
        forgotten.extend(topic.partitions().map(|index| key(&name, topic.topic_id, index)));
    }

    let (mut sessions, now_ms) = ctx.fetch_sessions();
    let opened =
        sessions.open(request.session_id, request.session_epoch, by_id, named, &forgotten, now_ms);
    opened.map_err(|error| error.code())
}

async fn for_each_named(
    request: &FetchRequestView,
    mut visit: impl FnMut(PartitionKey, CachedPartition),
) {
    let mut visited = 0;
    for topic in request.topics() {
        let name: Rc<str> = topic.name.into();
        for partition in topic.partitions() {
            let requested = CachedPartition::requested(
                partition.fetch_offset,
                partition.partition_max_bytes,
                partition.current_leader_epoch,
                partition.last_fetched_epoch,
            );
            visit(key(&name, topic.topic_id, partition.partition), requested);

            visited += 1;
            pace(visited).await;
        }
    }
}

fn key(name: &Rc<str>, id: Uuid, index: i32) -> PartitionKey {
    PartitionKey { topic_id: TopicId(*id.as_bytes()), topic_name: name.clone(), index }
}
