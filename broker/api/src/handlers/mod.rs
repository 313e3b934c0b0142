//! Request handlers, one file per API: decode, plan by shard, execute, encode.
//!
//! Handlers run on the shard that accepted the connection and reach partitions, groups and metadata
//! only through their `RequestContext`. A handler never fails: a problem becomes an error code in
//! its response. A request that does not parse closes the connection, as in Kafka.

pub mod access;
pub mod alter_replica_log_dirs;
pub mod api_versions;
mod claims;
pub mod configs;
pub mod delete_records;
pub mod describe_cluster;
pub mod describe_log_dirs;
pub mod describe_producers;
pub mod describe_quorum;
pub mod describe_topic_partitions;
pub mod elect_leaders;
pub mod fetch;
pub mod groups;
pub mod init_producer_id;
mod leader_hints;
pub mod leadership;
pub mod links;
pub mod list_offsets;
mod lost_nodes;
pub mod metadata;
pub mod offset_for_leader_epoch;
pub mod produce;
pub mod raft_voters;
pub mod share;
pub mod store;
pub mod telemetry;
pub mod topic_copy;
pub mod topics;
pub mod transactions;
pub mod unregister_broker;
pub mod update_features;

pub(crate) use topics::auto_creations::AutoCreations;
