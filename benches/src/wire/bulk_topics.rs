//! Blocking requests about many topics of one partition each.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use protocol::StrBytes;
use protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{
    BrokerId, CreateTopicsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest,
    MetadataRequest, TopicName,
};

use super::Admin;

const TOPICS_PER_REQUEST: usize = 1_000;
const TIMEOUT_MS: i32 = 120_000;
const TOPIC_ALREADY_EXISTS: i16 = 36;
const NOT_CONTROLLER: i16 = 41;
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const TOPIC_RESOURCE: i8 = 2;

/// The leader of a partition; `node` is -1 if there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leader {
    pub node: i32,
    pub epoch: i32,
}

fn name(number: usize) -> TopicName {
    TopicName(StrBytes::from_string(format!("topic-{number}")))
}

impl Admin {
    /// Creates the topics with these numbers. `replicas` gives a topic's nodes; with none, the
    /// broker places one replica.
    pub fn create_numbered(
        &mut self,
        numbers: &[usize],
        replicas: impl Fn(usize) -> Vec<i32>,
    ) -> Result<()> {
        let creatable = |number: &usize| {
            let topic = CreatableTopic::default().with_name(name(*number));
            let nodes: Vec<_> = replicas(*number).into_iter().map(BrokerId).collect();
            if nodes.is_empty() {
                return topic.with_num_partitions(1).with_replication_factor(1);
            }
            let assignment = CreatableReplicaAssignment::default().with_broker_ids(nodes);
            topic
                .with_num_partitions(-1)
                .with_replication_factor(-1)
                .with_assignments(vec![assignment])
        };
        for numbers in numbers.chunks(TOPICS_PER_REQUEST) {
            let request = CreateTopicsRequest::default()
                .with_topics(numbers.iter().map(creatable).collect())
                .with_timeout_ms(TIMEOUT_MS);
            self.create_with_retries(&request)?;
        }
        Ok(())
    }

    /// Retries while the controller changes, as clients do. A failed attempt may have taken effect.
    fn create_with_retries(&mut self, request: &CreateTopicsRequest) -> Result<()> {
        let (began, mut is_retry) = (Instant::now(), false);
        loop {
            let exists = |code| code == 0 || is_retry && code == TOPIC_ALREADY_EXISTS;
            let topics = self.call(4, request)?.topics;
            let Some(failed) = topics.iter().find(|topic| !exists(topic.error_code)) else {
                return Ok(());
            };
            let (code, message) = (failed.error_code, &failed.error_message);
            let has_time = began.elapsed() < Duration::from_millis(TIMEOUT_MS as u64);
            ensure!(
                code == NOT_CONTROLLER && has_time,
                "creating {:?}: error {code} {message:?}",
                failed.name
            );
            is_retry = true;
            std::thread::sleep(RETRY_BACKOFF);
        }
    }

    /// Overrides `retention.ms` of a numbered topic.
    pub fn alter_numbered(&mut self, number: usize) -> Result<()> {
        let config = AlterableConfig::default()
            .with_name(StrBytes::from_static_str("retention.ms"))
            .with_value(Some(StrBytes::from_static_str("3600000")));
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(name(number).0)
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        for result in self.call(1, &request)?.responses {
            ensure!(result.error_code == 0, "altering topic {number}: error {}", result.error_code);
        }
        Ok(())
    }

    /// Deletes a numbered topic.
    pub fn delete_numbered(&mut self, number: usize) -> Result<()> {
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![name(number)])
            .with_timeout_ms(TIMEOUT_MS);
        for result in self.call(4, &request)?.responses {
            ensure!(result.error_code == 0, "deleting topic {number}: error {}", result.error_code);
        }
        Ok(())
    }

    /// The leaders of the first `count` numbered topics, as this node reports them.
    pub fn leaders_of_numbered(&mut self, count: usize) -> Result<Vec<Leader>> {
        let wanted = |number| MetadataRequestTopic::default().with_name(Some(name(number)));
        let request = MetadataRequest::default()
            .with_topics(Some((0..count).map(wanted).collect()))
            .with_allow_auto_topic_creation(false);
        let topics = self.call(7, &request)?.topics;
        let leader = |number| {
            let name = Some(name(number));
            let partition = topics.iter().find(|topic| topic.name == name)?.partitions.first()?;
            Some(Leader { node: partition.leader_id.0, epoch: partition.leader_epoch })
        };
        Ok((0..count).map(|n| leader(n).unwrap_or(Leader { node: -1, epoch: -1 })).collect())
    }

    /// The node that this node reports as the controller.
    pub fn controller(&mut self) -> Result<i32> {
        Ok(self.call(4, &MetadataRequest::default().with_topics(Some(vec![])))?.controller_id.0)
    }
}
