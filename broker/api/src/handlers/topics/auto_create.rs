//! Automatic topic creation (`auto.create.topics.enable`).
//!
//! Topics get the broker's defaults. Internal topics get the settings that their coordinators need,
//! as in Kafka's `AutoTopicCreationManager`.

use config::NodeConfig;
use coordinator_runtime::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use metadata::Image;
use protocol::StrBytes;
use protocol::messages::CreateTopicsRequest;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use runtime::task::{self, Class};

use super::create_topics::decide;
use crate::request_context::{Authorized, RequestContext};

/// Creates the topics in the background, with at most one creation per topic in flight on this
/// shard. Failures are only logged; later Metadata requests keep getting an error.
pub fn auto_create(ctx: &RequestContext, mut names: Vec<Authorized<String>>) {
    let begun = ctx.auto_creations().begin_creating(names.iter().map(|name| name.as_str()));
    if begun.is_empty() {
        return;
    }
    names.retain(|name| begun.contains(name));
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
    names.retain(|name| **name != OFFSETS_TOPIC && **name != TRANSACTIONS_TOPIC);
    let topics = names.into_iter().map(|name| name.map(|name| topic(ctx.config(), &name)));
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

fn topic(config: &NodeConfig, name: &str) -> CreatableTopic {
    let topic = CreatableTopic::default()
        .with_name(StrBytes::from_string(name.to_owned()).into())
        .with_num_partitions(-1)
        .with_replication_factor(-1);
    let text = |key: &str| config.values.get(key).unwrap_or_default().to_owned();
    let of_coordinator = |prefix: &str, configs: Vec<(&'static str, String)>| {
        let configs = configs.into_iter().map(|(name, value)| {
            CreatableTopicConfig::default()
                .with_name(StrBytes::from_static_str(name))
                .with_value(Some(StrBytes::from_string(value)))
        });
        topic
            .clone()
            .with_num_partitions(text(&format!("{prefix}.num.partitions")).parse().unwrap_or(-1))
            .with_replication_factor(
                text(&format!("{prefix}.replication.factor")).parse().unwrap_or(-1),
            )
            .with_configs(configs.collect())
    };
    match name {
        "__share_group_state" => of_coordinator(
            "share.coordinator.state.topic",
            vec![
                ("cleanup.policy", "delete".to_owned()),
                ("compression.type", "producer".to_owned()),
                ("retention.ms", "-1".to_owned()),
                ("min.insync.replicas", text("share.coordinator.state.topic.min.isr")),
                ("segment.bytes", text("share.coordinator.state.topic.segment.bytes")),
            ],
        ),
        _ => topic,
    }
}
