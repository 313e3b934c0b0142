//! What only streams groups have (KIP-1071): a topology, internal topics, tasks and endpoints.
//!
//! The topology of a group cannot change, and there are no warm-up tasks or source topic patterns.

mod endpoints;
mod layout;
mod state;
mod tasks;
mod topology;

pub(super) use endpoints::add_endpoints;
pub(super) use state::{
    StreamsState, describe_topology, is_same_instance, resume_static_member, update_target,
    update_topology, updated_member,
};
pub(super) use tasks::TaskInput;
pub use topology::{CopartitionGroup, InternalTopic, Subtopology, Topology};
