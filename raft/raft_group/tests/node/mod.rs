//! Test harness: a manually driven shard on the in-memory WAL. Progress happens only in
//! [`Node::run`] and [`Node::write`], and all broker callbacks are recorded.

mod cluster;
mod messages;
mod random;
mod recorder;
mod shard_node;
mod swarm;

pub use cluster::{Cluster, options};
pub use messages::append;
pub use random::Random;
pub use recorder::{Heard, Recorder};
pub use shard_node::{GROUP, ME, Node, poll_while_woken, replay};
pub use swarm::Swarm;
