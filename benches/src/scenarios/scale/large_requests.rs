//! 20 clients at once send a request about every partition or topic.

use anyhow::Result;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use protocol::messages::{
    BrokerId, DescribeConfigsRequest, ElectLeadersRequest, GroupId, ListOffsetsRequest,
    OffsetFetchRequest,
};

use super::storm;
use super::storm::{PARTITIONS_PER_TOPIC, frame};
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::Place;
use crate::wire::{LATEST, text};

const TOPIC_RESOURCE: i8 = 2;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    storm::measure(20, place, settings, |topics| {
        let indexes = || 0..PARTITIONS_PER_TOPIC as i32;
        let latest = |index| {
            ListOffsetsPartition::default().with_partition_index(index).with_timestamp(LATEST)
        };
        let ends = topics.iter().map(|name| {
            ListOffsetsTopic::default()
                .with_name(name.clone())
                .with_partitions(indexes().map(latest).collect())
        });
        let ends =
            ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(ends.collect());
        let offsets = topics.iter().map(|name| {
            OffsetFetchRequestTopic::default()
                .with_name(name.clone())
                .with_partition_indexes(indexes().collect())
        });
        let offsets = OffsetFetchRequest::default()
            .with_group_id(GroupId(text("group")))
            .with_topics(Some(offsets.collect()));
        let configs = topics.iter().map(|name| {
            let resource = DescribeConfigsResource::default().with_resource_type(TOPIC_RESOURCE);
            resource.with_resource_name(name.0.clone()).with_configuration_keys(None)
        });
        let configs = DescribeConfigsRequest::default().with_resources(configs.collect());
        Ok(vec![
            ("ListOffsets", frame(7, &ends)?),
            ("OffsetFetch", frame(7, &offsets)?),
            ("DescribeConfigs", frame(4, &configs)?),
            (
                "ElectLeaders",
                frame(2, &ElectLeadersRequest::default().with_topic_partitions(None))?,
            ),
        ])
    })
}
