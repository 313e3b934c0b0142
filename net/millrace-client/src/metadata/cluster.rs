//! The application's view of the metadata.

use std::ops::RangeInclusive;

use crate::context::Context;
use crate::{Address, Error, Topic, TopicPartition};

/// What a client knows about the cluster. It may be out of date.
#[derive(Clone, Copy)]
pub struct Cluster<'a>(pub(crate) &'a Context);

impl<'a> Cluster<'a> {
    /// The topic's name; `None` if the topic is not this client's.
    pub fn topic_name(self, topic: Topic) -> Option<&'a str> {
        self.0.metadata.check(topic).ok().map(|()| self.0.metadata.name(topic))
    }

    /// The number of the topic's partitions.
    ///
    /// # Errors
    /// [`Error::MetadataPending`], or [`Error::Broker`] if the topic is missing or not authorized.
    /// The client keeps asking in both cases.
    pub fn partition_count(self, topic: Topic) -> Result<i32, Error> {
        self.0.metadata.partition_count(topic)
    }

    /// The partition that records with this key go to, by the [partitioner](crate::Partitioner).
    ///
    /// # Errors
    /// As [`partition_count`](Self::partition_count).
    pub fn partition_of_key(self, topic: Topic, key: &[u8]) -> Result<TopicPartition, Error> {
        Ok(topic.partition(self.0.options.partitioner.partition(key, self.partition_count(topic)?)))
    }

    /// The id of the broker that leads the partition.
    pub fn leader(self, partition: TopicPartition) -> Option<i32> {
        self.0.metadata.leader(partition).map(|leader| leader.broker)
    }

    /// The brokers' ids and addresses. On a shard-direct listener, each shard is a broker.
    pub fn brokers(self) -> impl Iterator<Item = (i32, &'a Address)> {
        self.0.network.brokers()
    }

    /// The versions of an API that the most recently connected broker serves.
    pub fn api_versions(self, api_key: i16) -> Option<RangeInclusive<i16>> {
        self.0.network.versions.range(api_key)
    }
}
