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
use crate::error_codes::KafkaCode;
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
    // The coordinators log their own failures.
    if names.iter().any(|name| **name == OFFSETS_TOPIC) {
        let _ = ctx.ensure_offsets_topic().await;
    }
    if names.iter().any(|name| **name == TRANSACTIONS_TOPIC) {
        let _ = ctx.ensure_transactions_topic().await;
    }
    if names.iter().any(|name| **name == SHARE_STATE_TOPIC) {
        let _ = ctx.ensure_share_state_topic().await;
    }
    names.retain(|name| {
        ![OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC].contains(&name.as_str())
    });
    let Some(first) = names.first().map(|name| name.as_str().to_owned()) else { return };
    let topics = names.into_iter().map(|name| name.map(|name| topic(&name)));
    let node = ctx.node();
    let create = move |image: &Image, topics| {
        decide(image, &node.config, CreateTopicsRequest::default().with_topics(topics))
    };
    match ctx.change_metadata(topics.collect(), create).await {
        Ok(results) => {
            ctx.auto_creations().log_failures(&results);
        }
        Err(error) => ctx.auto_creations().log_failure(&first, error.code(), error),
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
