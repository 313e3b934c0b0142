//! The contract between coordinator state machines and their runtime, and the parts they share.
//!
//! A coordinator (of groups, transactions or share state) keeps its state in one partition of an
//! internal topic. Its [`StateMachine`] performs no I/O and reads no clock or random numbers: the
//! runtime passes in [`Event`]s with a [`Clock`] and performs the returned [`Effects`].
//!
//! Source: Kafka's `CoordinatorShard` and `CoordinatorRuntime`.

#![forbid(unsafe_code)]

mod appends;
mod clock;
mod deadlines;
mod effects;
pub mod fields;
mod machine;
mod metadata;
mod mutant;
mod partitioner;
mod record;

pub use appends::{Appends, PendingAppend};
pub use clock::Clock;
pub use deadlines::{Deadlines, Session};
pub use effects::{Append, AppendFailure, AppendKind, Effects, Event, RequestToken, Ticket};
pub use machine::{EffectsOf, EventOf, RequestPolicy, StateMachine};
pub use metadata::{ClusterMetadata, MetadataDelta, StaticMetadata, TopicMetadata};
pub use partitioner::partition_of;
pub use record::{Marker, Producer, Record, RecordError, ReplayedRecord};
#[cfg(mutants)]
pub use runtime::Mutant;
