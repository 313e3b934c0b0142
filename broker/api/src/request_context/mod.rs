//! The only path from a handler to the rest of the broker.
//!
//! A [`RequestContext`] keeps the shard and the metadata image private. A handler names an
//! operation and a resource, and gets either an [`Authorized`] value, whose methods reach that
//! resource, or the error for its response. A handler that forgets the check has nothing to call.
//!
//! Code that reaches a service belongs in this module, as a method of the `Authorized` type that
//! guards it. Model: Redpanda's `request_context`; the operations are those of Kafka's `KafkaApis`.

mod authorized;
mod change;
mod claims;
mod cluster;
mod deletions;
mod group;
mod link_source;
mod login_expiry;
mod metadata_view;
mod monitoring;
mod partitions;
mod quotas;
mod request;
mod response_memory;
mod routing;
mod share_group;
mod telemetry;
mod tokens;
mod topic;
mod topic_list;
mod transaction;
mod transactional_produce;

pub use authorized::{Authorized, Denied};
pub use change::{CommitError, SECURITY_RECORDS_MAX};
pub use cluster::Cluster;
pub(crate) use login_expiry::{is_login_expired, is_token_expired};
pub use metadata_view::{MetadataView, TopicError};
pub use partitions::{ByShard, Partition};
pub use request::RequestContext;
pub use security::{Operation, Resource};
pub use share_group::ShareGroup;
pub use tokens::TokenStore;
pub use topic::{AuthorizedTopic, PartitionState};
pub use topic_list::TopicList;
#[cfg(test)]
pub(crate) use topic_list::decoded_topics;
pub use transaction::Transaction;
