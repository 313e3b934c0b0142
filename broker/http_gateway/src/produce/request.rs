//! The steps from a request's body to acknowledged records.

use std::sync::Arc;

use client::ClientError;
use metadata::Topic;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{MetadataRequest, TopicName};
use protocol::{ErrorCode, StrBytes};
use security::{Operation, Resource};
use tokio::time::{Instant, sleep};

use super::batches::{Batches, Destination};
use super::delivery::{RETRY_PAUSE, RETRY_TIMEOUT, deliver};
use super::outcome::Outcome;
use super::quotas::Throttles;
use super::sequences::Sequences;
use super::turns::Turns;
use crate::call::Call;
use crate::error::{GatewayError, Result};
use crate::kafka;
use crate::user::User;

const METADATA_VERSION: i16 = 12;

/// What the produce requests of all users share.
#[derive(Default)]
pub(crate) struct Producer {
    pub(super) sequences: Sequences,
    pub(super) throttles: Throttles,
    pub(super) turns: Turns,
}

/// Has `fill` turn the body into records on a worker, and then writes them to `topic`. An error
/// means that nothing was sent; the [`Outcome`] says what became of each record otherwise.
///
/// If the topic does not exist, `fill` runs twice, because a malformed body must not create it.
pub(crate) async fn produce<T: Send + 'static>(
    call: &Arc<Call>,
    topic: &str,
    fill: impl Fn(&Call, &mut Batches<'_>) -> Result<T> + Send + Sync + 'static,
) -> Result<(T, Outcome)> {
    call.user.authorize(Operation::Write, Resource::topic(topic))?;
    let producer = &call.user.gateway.producer;
    producer.throttles.wait(&call.user).await?;
    call.load().await?;
    let fill = Arc::new(fill);
    let build = |destination: Destination| {
        let fill = fill.clone();
        call.blocking(move |call| {
            let mut batches = Batches::new(destination.clone(), call);
            Ok((fill(call, &mut batches)?, batches.finish()?))
        })
    };
    let known = call.user.image()?.topic(topic).cloned();
    let topic = match known {
        Some(topic) => topic,
        None => {
            let held_bytes = call.memory.bytes();
            build(Destination::absent(topic)).await?;
            call.memory.shrink(call.memory.bytes() - held_bytes);
            create(&call.user, topic).await?
        }
    };
    let (result, filled) = build(Destination::of(&topic)).await?;
    let outcome = deliver(&call.user, &topic, filled).await;
    // A failed request is counted as such, and its sender repeats it.
    if let ([first, ..], Ok(())) = (outcome.skipped.first_errors(), outcome.all_stored()) {
        call.user.record_skipped(&topic.name, outcome.skipped.count(), first);
    }
    Ok((result, outcome))
}

/// Has the broker create the topic, if its settings and the user's ACLs allow that.
async fn create(user: &User, name: &str) -> Result<Arc<Topic>> {
    let (broker, deadline) = (&user.gateway.broker, Instant::now() + RETRY_TIMEOUT);
    let wanted = TopicName(StrBytes::from_string(name.to_owned()));
    let request = MetadataRequest::default()
        .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(wanted))]))
        .with_allow_auto_topic_creation(true);
    loop {
        let node = broker.node().node_id();
        let (response, _) =
            kafka::call(broker, &user.caller, node, METADATA_VERSION, &request).await?;
        let image = user.image()?;
        if let Some(topic) = image.topic(name) {
            return Ok(topic.clone());
        }
        let code = response.topics.first().map_or(0, |it| it.error_code);
        let is_unknown = code == ErrorCode::UnknownTopicOrPartition.code();
        if code == ErrorCode::TopicAuthorizationFailed.code()
            || is_unknown && !broker.node().config.auto_create_topics
        {
            return Err(GatewayError::NoTopic(name.to_owned()));
        }
        match ClientError::check(|| format!("create topic {name}"), code, None) {
            Err(error) if !error.is_transient() => return Err(error.into()),
            _ if Instant::now() < deadline => sleep(RETRY_PAUSE).await,
            _ => {
                let message = format!("topic {name} has not been created; the node's log says why");
                return Err(GatewayError::Unavailable(message));
            }
        }
    }
}
