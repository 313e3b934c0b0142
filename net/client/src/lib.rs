//! A minimal blocking Kafka client with TLS and SASL, for the CLI and the tools.
//!
//! A [`Client`] keeps one connection per node and uses the highest API versions that both sides
//! support. A call returns a complete result, or an error that says what happened and what to do.
//! There is no background thread: nothing is sent or received outside a call.

// The client runs outside shards and the simulator, so it may use plain sockets.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod access;
mod advertised;
mod assignor;
mod balancing;
mod bootstrap;
mod client;
mod configs;
mod connection;
mod consumer;
mod consumer_protocol;
mod copies;
mod disk_space;
mod error;
mod fetch;
mod group_admin;
mod groups;
mod health;
mod http_endpoint;
mod leadership;
mod links;
mod log_dirs;
mod login;
mod member;
mod membership;
mod metrics_endpoint;
#[cfg(test)]
mod mock_cluster;
mod modern_groups;
mod partitions;
mod placement;
mod reading;
mod recovery;
#[cfg(test)]
mod released_api;
mod remote_store;
mod scanner;
mod security;
mod socket;
mod topics;
mod transactions;
mod transport;
mod unix;
mod wait;
mod writing;

pub use access::{Access, EntityQuotas, ScramUsers};
pub use balancing::Balancing;
pub use client::Client;
pub use configs::{ConfigEntry, ConfigResource, Configs};
pub use connection::Connection;
pub use consumer::{Consumer, Polled, Repositioned};
pub use copies::{CopiedOffset, Copies, CopyEnd, CopyPart, CopyState};
pub use disk_space::DiskSpace;
pub use error::ClientError;
pub use group_admin::GroupAdmin;
pub use groups::{CommittedOffset, Group, GroupDescription, GroupMember, Typed};
pub use health::{Freshness, Health, LatencyQuery};
pub use http_endpoint::HttpEndpoint;
pub use leadership::{Leadership, LeadershipOverview, MaintenanceStatus};
pub use links::{
    LinkStatus, Links, MirrorPartition, MirrorTopic, OffsetRange, Reversal, ReversalOptions,
    ReversalState, SiteDifference,
};
pub use log_dirs::{LogDir, LogDirReplica, LogDirs};
pub use member::Member;
pub use membership::{Registered, Voter};
pub use metrics_endpoint::MetricsEndpoint;
pub use partitions::{Partitions, ReplicaSize, TopicOffsets};
pub use placement::{Assigned, Node, PartitionStatus, Reassigned};
pub use protocol::ErrorCode;
pub use protocol::log_dirs::{ContentKind, DirContent};
pub use reading::{Isolation, ReadRecord, Reader, Start};
pub use record::Codec;
pub use recovery::{Recovery, RecoveryFlags};
pub use remote_store::{
    BackupListing, BackupMode, DeletedBackup, ListedDeletion, ListedPoint, NodeBackups,
    PartitionBackup, RemoteStore, RestorePoint, RestorePoints, StoredSecrets, TopicDeletion,
    UploadLoss,
};
pub use scanner::{Scanned, ScannedRecord, Scanner};
pub use security::Security;
pub use tls::SettingError;
pub use topics::{Deleted, NewTopic, Partition, Topic, TopicConfig, TopicDescription};
pub use transactions::{Coordinated, OpenTransaction, Transaction, TransactionDescription};
pub use transport::Transport;
#[doc(hidden)]
pub use wait::wait_for_nodes;
pub use writing::{BorrowedRecord, NewRecord, Writer};
