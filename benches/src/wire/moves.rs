//! Requests that fill, reassign and balance many partitions at once.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use protocol::ErrorCode;
use protocol::balancing::{self, Query};
use protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId, ProduceRequest, TopicName};
use record::BatchBuilder;
use serde_json::Value;

use super::admin::{Admin, text};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const MOVES_LIMIT: Duration = Duration::from_secs(600);

impl Admin {
    /// Writes one record to every partition of a topic.
    pub fn produce_to_each(&mut self, topic: &str) -> Result<()> {
        let mut builder = BatchBuilder::new();
        builder.push(crate::clock::wall_ms(), None, Some(&[7; 100]), &[])?;
        let batch = Bytes::copy_from_slice(builder.finish()?);
        for (leader, partitions) in self.leaders(topic)? {
            let data = |index| {
                PartitionProduceData::default().with_index(index).with_records(Some(batch.clone()))
            };
            let data = TopicProduceData::default()
                .with_name(TopicName(text(topic)))
                .with_partition_data(partitions.into_iter().map(data).collect());
            let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(120_000);
            let response = Admin::connect(leader)?.call(9, &request.with_topic_data(vec![data]))?;
            for result in response.responses.iter().flat_map(|topic| &topic.partition_responses) {
                ensure!(
                    result.error_code == 0,
                    "producing to {topic}: error {}",
                    result.error_code
                );
            }
        }
        Ok(())
    }

    /// Begins to move each partition to a node, and to a shard unless that is -1.
    pub fn reassign(&mut self, topic: &str, moves: &[(i32, i32, i16)]) -> Result<()> {
        let partition = |(index, node, _): &(i32, i32, i16)| {
            let partition = ReassignablePartition::default().with_partition_index(*index);
            partition.with_replicas(Some(vec![BrokerId(*node)]))
        };
        let topic = ReassignableTopic::default()
            .with_name(TopicName(text(topic)))
            .with_partitions(moves.iter().map(partition).collect());
        let mut request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        balancing::set_shards(
            &mut request,
            &Vec::from_iter(moves.iter().map(|(.., shard)| *shard)),
        );
        let (mut response, began) = (self.call(0, &request)?, Instant::now());
        while response.error_code == ErrorCode::NotController.code()
            && began.elapsed() < MOVES_LIMIT
        {
            std::thread::sleep(POLL_INTERVAL);
            response = self.call(0, &request)?;
        }
        let codes =
            response.responses.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code);
        let failed = codes.chain([response.error_code]).find(|code| *code != 0);
        ensure!(failed.is_none(), "reassigning: error {failed:?}");
        Ok(())
    }

    /// The result of one of Millrace's queries about shards and load.
    pub fn query(&mut self, query: Query) -> Result<Value> {
        let response = self.call(0, &query.request())?;
        let json = balancing::result(&response)
            .with_context(|| format!("{:?}", response.error_message))?;
        Ok(serde_json::from_slice(json)?)
    }

    /// Waits until no partition is moving.
    pub fn wait_for_moves(&mut self) -> Result<()> {
        let began = Instant::now();
        while self.query(Query::Progress)?["moving"] != 0 {
            ensure!(
                began.elapsed() < MOVES_LIMIT,
                "partitions are still moving after {MOVES_LIMIT:?}"
            );
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }
}
