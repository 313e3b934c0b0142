//! Blocking requests with which scenarios prepare and inspect large amounts of data.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{
    ApiVersionsRequest, DescribeConfigsRequest, DescribeLogDirsRequest,
    IncrementalAlterConfigsRequest, TopicName,
};

use super::{Admin, PartitionBatch, encode_produce, parse_produce, text};

const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
/// The pause between two probes, by which the result may be too low.
const PROBE_PAUSE: Duration = Duration::from_micros(500);

impl Admin {
    /// Sets a config of a topic, or without one, of all brokers.
    pub fn set_config(&mut self, topic: Option<&str>, key: &str, value: &str) -> Result<()> {
        let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(if topic.is_some() { TOPIC_RESOURCE } else { BROKER_RESOURCE })
            .with_resource_name(text(topic.unwrap_or_default()))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        for result in self.call(1, &request)?.responses {
            ensure!(result.error_code == 0, "setting {key}: error {}", result.error_code);
        }
        Ok(())
    }

    /// The value of a key on this node, whose id is `node`; `None` if it has no such key.
    pub fn broker_config(&mut self, node: i32, key: &str) -> Result<Option<String>> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER_RESOURCE)
            .with_resource_name(text(&node.to_string()))
            .with_configuration_keys(Some(vec![text(key)]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let result = self.call(2, &request)?.results.pop().context("empty response")?;
        ensure!(result.error_code == 0, "describing {key}: error {}", result.error_code);
        let found = result.configs.iter().find(|config| config.name.as_str() == key);
        Ok(found.and_then(|config| Some(config.value.as_ref()?.as_str().to_owned())))
    }

    /// Produces batches to partitions that this node leads.
    pub fn produce_batches(&mut self, topic: &str, batches: &[PartitionBatch]) -> Result<()> {
        self.send(&encode_produce(1, topic, batches).concat())?;
        let mut error = 0;
        parse_produce(&self.receive()?, |code| error = if code == 0 { error } else { code })?;
        ensure!(error == 0, "producing to {topic}: error {error}");
        Ok(())
    }

    /// The bytes of each replica by partition, as every node reports its own.
    pub fn replica_sizes(&mut self, topic: &str, count: i32) -> Result<BTreeMap<i32, Vec<i64>>> {
        let wanted = DescribableLogDirTopic::default()
            .with_topic(TopicName(text(topic)))
            .with_partitions((0..count).collect());
        let request = DescribeLogDirsRequest::default().with_topics(Some(vec![wanted]));
        let mut sizes: BTreeMap<i32, Vec<i64>> = BTreeMap::new();
        for node in self.brokers()?.into_values() {
            let dirs = Admin::connect(node)?.call(2, &request)?.results;
            for replica in dirs.iter().flat_map(|dir| &dir.topics).flat_map(|it| &it.partitions) {
                sizes.entry(replica.partition_index).or_default().push(replica.partition_size);
            }
        }
        Ok(sizes)
    }

    /// Pauses briefly, and returns the round trip of a request that needs no work.
    pub fn probe(&mut self) -> Result<Duration> {
        std::thread::sleep(PROBE_PAUSE);
        let sent = Instant::now();
        self.call(0, &ApiVersionsRequest::default())?;
        Ok(sent.elapsed())
    }
}
