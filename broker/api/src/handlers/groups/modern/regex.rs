//! Matches the regular expression of a subscription against topic names.

use coordinator::{RegexTopics, TopicRegex};
use protocol::ErrorCode;
use runtime::task;

use super::calls::Failure;
use crate::request_context::{Operation, RequestContext, Resource};

/// Keeps the topics that match and that the client may describe.
pub(super) async fn resolve(
    ctx: &RequestContext,
    query: RegexTopics,
) -> Result<RegexTopics, Failure> {
    let pattern = query.regex.clone();
    let mut regex =
        task::compute(move || TopicRegex::compile(&pattern)).await.map_err(|reason| {
            let message = format!("SubscribedTopicRegex `{}` is invalid: {reason}.", query.regex);
            Failure::new(ErrorCode::InvalidRegularExpression, message)
        })?;
    let mut topics = Vec::new();
    for name in query.topics {
        if regex.is_match(&name) && ctx.allows(Operation::Describe, Resource::topic(&name)) {
            topics.push(name);
        }
        task::yield_if_needed().await;
    }
    Ok(RegexTopics { topics, ..query })
}
