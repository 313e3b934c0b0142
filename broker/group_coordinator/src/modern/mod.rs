//! Consumer groups (KIP-848), share groups (KIP-932) and streams groups (KIP-1071).
//!
//! Kafka calls these groups "modern", as opposed to classic. All three work alike:
//!
//! 1. A change of members, subscriptions or topics increments the group epoch.
//! 2. The next heartbeat computes a target assignment for that epoch (`target`).
//! 3. Each member converges on its target in its own heartbeats (`reconcile`): it first revokes
//!    what it must give up, and receives a partition only after the previous owner has revoked it.
//!
//! Stored state changes only by a [`Change`], which is one record. Loading applies the same
//! changes, and a failed append applies their inverses, so memory always matches the log.

mod assignment_input;
mod change;
pub(crate) mod consumer;
mod describe;
mod group;
mod heartbeat;
mod liveness;
mod messages;
mod offsets;
mod operation;
mod reconcile;
mod requests;
mod streams;
mod target;
mod unit;
mod validate;

pub use assignment_input::AssignmentInput;
pub use change::{
    Change, ClassicMember, CurrentAssignment, GroupEpoch, MemberMetadata, MemberState,
    ResolvedRegex, StreamsMember, Subscription, TargetEpoch,
};
pub(crate) use group::ModernGroup;
pub use messages::*;
pub use streams::{CopartitionGroup, InternalTopic, Subtopology, Topology};
pub use unit::{Source, TaskRole, Unit, Units, by_source};
