//! A Kafka client for the source cluster that runs on a shard.

mod access;
mod cluster;
mod connection;
mod groups;
mod pool;
mod topics;

pub(crate) use access::{SourceAccess, read_access, read_agreed_access};
pub(crate) use cluster::Source;
pub(crate) use connection::Connection;
pub(crate) use groups::{GroupOffset, SourceGroup, read_groups};
pub(crate) use pool::Pool;
pub(crate) use topics::{
    Bound, Leader, SourceConfig, SourceTopic, SourceTopics, describe_configs, list_offsets,
    topic_name,
};
