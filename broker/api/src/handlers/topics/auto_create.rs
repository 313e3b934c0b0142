//! Automatic topic creation (`auto.create.topics.enable`).
//!
//! Topics get the broker's defaults. Internal topics get the settings that their coordinators need,
//! as in Kafka's `AutoTopicCreationManager`.

use groups::OFFSETS_TOPIC;
use metadata::{Image, SCHEMAS_TOPIC};
use protocol::StrBytes;
use protocol::messages::CreateTopicsRequest;
use protocol::messages::create_topics_request::CreatableTopic;
use runtime::task::{self, Class};
use share::SHARE_STATE_TOPIC;
use transactions::TRANSACTIONS_TOPIC;

use super::create_topics::decide;
use crate::request_context::{Authorized, RequestContext};

/// Creates the topics in the background, with at most one creation per topic in flight on this
/// shard. Failures are only logged; later Metadata requests keep getting an error.
pub fn auto_create(ctx: &RequestContext, mut names: Vec<Authorized<String>>) {
    let begun = ctx.auto_creations().begin_creating(names.iter().map(|name| name.as_str()));
    if begun.is_empty() {
        return;
    }
    // `begun` is a subsequence of `names`.
    let mut remaining = begun.iter().peekable();
    names.retain(|name| remaining.next_if(|next| next.as_str() == name.as_str()).is_some());
    let mut ctx = ctx.clone();
    ctx.header.detach();
    let create = async move {
        create(&ctx, names).await;
        ctx.auto_creations().end_creating(&begun);
    };
    task::spawn(Class::Latency, create).detach();
}

async fn create(ctx: &RequestContext, mut names: Vec<Authorized<String>>) {
    if names.iter().any(|name| **name == OFFSETS_TOPIC)
        && let Err(error) = ctx.ensure_offsets_topic().await
    {
        tracing::debug!(%error, "failed to auto-create the offsets topic");
    }
    if names.iter().any(|name| **name == TRANSACTIONS_TOPIC)
        && let Err(error) = ctx.ensure_transactions_topic().await
    {
        tracing::debug!(%error, "failed to auto-create the transaction state topic");
    }
    if names.iter().any(|name| **name == SHARE_STATE_TOPIC)
        && let Err(error) = ctx.ensure_share_state_topic().await
    {
        tracing::debug!(%error, "failed to auto-create the share state topic");
    }
    names.retain(|name| {
        ![OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC].contains(&name.as_str())
    });
    let topics = names.into_iter().map(|name| name.map(|name| topic(&name)));
    let node = ctx.node();
    let create = move |image: &Image, topics| {
        decide(image, &node.config, CreateTopicsRequest::default().with_topics(topics))
    };
    match ctx.change_metadata(topics.collect(), create).await {
        Ok(topics) => {
            for topic in topics.iter().filter(|topic| topic.error_code != 0) {
                let (name, code) = (&**topic.name, topic.error_code);
                tracing::debug!(name, code, "failed to auto-create topic");
            }
        }
        Err(error) => tracing::debug!(%error, "failed to auto-create topics"),
    }
}

/// A topic with the broker's default partition count and replication factor. The registry's topic
/// needs exactly one partition.
fn topic(name: &str) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(StrBytes::from_string(name.to_owned()).into())
        .with_num_partitions(if name == SCHEMAS_TOPIC { 1 } else { -1 })
        .with_replication_factor(-1)
}
