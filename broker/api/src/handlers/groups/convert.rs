//! Converts strings and errors between wire types and coordinator types.

use std::sync::Arc;

use futures_util::future::join_all;
use group_coordinator::GroupError;
use protocol::messages::{GroupId, TopicName};
use protocol::{ErrorCode, StrBytes};
use runtime::task;

use crate::error_codes::KafkaCode;

/// Copies a request string so that it can be stored and sent to another shard.
pub(super) fn text(wire: &str) -> Arc<str> {
    Arc::from(wire)
}

pub(super) fn nullable_text(wire: &Option<StrBytes>) -> Option<Arc<str>> {
    wire.as_ref().map(|wire| text(wire))
}

/// Converts a string for a response.
pub(crate) fn wire(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(super) fn nullable_wire(text: &Option<Arc<str>>) -> Option<StrBytes> {
    text.as_deref().map(wire)
}

pub(super) fn group_id(text: &str) -> GroupId {
    GroupId(wire(text))
}

pub(crate) fn topic_name(text: &str) -> TopicName {
    TopicName(wire(text))
}

pub(super) fn code_of(error: Option<GroupError>) -> i16 {
    error.map_or(ErrorCode::None, |error| error.code()).code()
}

/// Called when a coordinator's response type does not match the request.
///
/// # Panics
/// Always: a mismatch is a bug in the coordinator.
pub(super) fn unexpected_response(response: &group_coordinator::Response) -> ! {
    panic!("unexpected response type from coordinator: {response:?}")
}

/// Maximum number of groups that one request queries concurrently.
const CONCURRENT_QUERIES_MAX: usize = 100;

/// Queries each item with bounded concurrency and returns the results in order. Yields between
/// rounds, so that a request for very many groups does not starve the shard's other connections.
pub(crate) async fn query_each<T, A, F>(
    items: impl IntoIterator<Item = T>,
    ask: impl Fn(T) -> F,
) -> Vec<A>
where
    F: Future<Output = A>,
{
    let mut results = Vec::new();
    let paced = |query: F| async {
        task::yield_if_slice_used().await;
        query.await
    };
    let mut items = items.into_iter().map(ask).map(paced).peekable();
    while items.peek().is_some() {
        results.extend(join_all(items.by_ref().take(CONCURRENT_QUERIES_MAX)).await);
        task::yield_now().await;
    }
    results
}

/// The distinct group ids, in order of first appearance.
pub(super) fn distinct(ids: &[GroupId]) -> impl Iterator<Item = Arc<str>> {
    let mut seen = std::collections::BTreeSet::new();
    ids.iter().map(|id| text(id)).filter(move |id| seen.insert(id.clone()))
}
