//! Matches the regular expression of a subscription against topic names.

use std::sync::Arc;

use bounded_regex::{PatternError, TopicRegex};
use group_coordinator::RegexTopics;
use protocol::ErrorCode;
use runtime::task;

use super::calls::Failure;
use crate::request_context::{Operation, RequestContext, Resource};

/// Keeps the topics that match and that the client may describe.
pub(super) async fn resolve(
    ctx: &RequestContext,
    query: RegexTopics,
) -> Result<RegexTopics, Failure> {
    let RegexTopics { regex, version, topics: names } = query;
    // Hidden topics must neither use up the pattern's work nor be revealed by its error.
    let mut visible = Vec::new();
    for name in names {
        if ctx.allows(Operation::Describe, Resource::topic(&name)) {
            visible.push(name);
        }
        task::yield_if_needed().await;
    }
    let pattern = regex.clone();
    // One job, so that a shard holds one automaton at a time.
    let topics = task::compute(move || matching(&pattern, visible)).await.map_err(|reason| {
        let message = format!("SubscribedTopicRegex `{regex}` is invalid: {reason}.");
        Failure::new(ErrorCode::InvalidRegularExpression, message)
    })?;
    Ok(RegexTopics { regex, version, topics })
}

fn matching(pattern: &str, names: Vec<Arc<str>>) -> Result<Vec<Arc<str>>, PatternError> {
    let (mut regex, mut matching) = (TopicRegex::compile(pattern)?, Vec::new());
    for name in names {
        if regex.is_match(&name)? {
            matching.push(name);
        }
    }
    Ok(matching)
}
