//! The client's view of topics, leaders and coordinators, and the requests that refresh it.

mod cluster;
mod coordinator;
mod message;
mod refresh;
mod topics;

pub use cluster::Cluster;
pub(crate) use coordinator::{Coordinator, Inquiry};
pub(crate) use message::{read_cluster, read_topic_ids, write_request};
pub(crate) use refresh::{Refresh, on_metadata, request_metadata};
pub(crate) use topics::{Leader, Metadata};
pub use topics::{Topic, TopicPartition};
