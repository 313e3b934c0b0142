//! Automatic topic creation (`auto.create.topics.enable`).
//!
//! Topics get the broker's defaults. Internal topics get the settings that their coordinators need,
//! as in Kafka's `AutoTopicCreationManager`.

use std::rc::Rc;

use config::NodeConfig;
use coordinator_runtime::OFFSETS_TOPIC;
use metadata::Image;
use protocol::StrBytes;
use protocol::messages::CreateTopicsRequest;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use super::create_topics::decide;
use crate::shard::ApiShard;

/// Creates the topics. Failures are only logged; later Metadata requests keep getting an error.
pub async fn auto_create(shard: &Rc<ApiShard>, names: &[String]) {
    if names.iter().any(|name| name == OFFSETS_TOPIC)
        && let Err(error) = shard.groups.ensure_offsets_topic().await
    {
        tracing::debug!(%error, "failed to auto-create the offsets topic");
    }
    let node = shard.node.clone();
    let others = names.iter().filter(|name| *name != OFFSETS_TOPIC);
    let topics = others.map(|name| topic(&node.config, name)).collect();
    let request = CreateTopicsRequest::default().with_topics(topics);
    let create = move |image: &Image| decide(image, &node.config, request);
    match shard.cluster.controller().change_metadata(create).await {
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
        "__transaction_state" => of_coordinator(
            "transaction.state.log",
            vec![
                ("cleanup.policy", "compact".to_owned()),
                ("compression.type", "uncompressed".to_owned()),
                ("min.insync.replicas", text("transaction.state.log.min.isr")),
                ("segment.bytes", text("transaction.state.log.segment.bytes")),
                ("unclean.leader.election.enable", "false".to_owned()),
            ],
        ),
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
