//! The classic consumer group coordinator and its committed offsets, as a pure state machine.
//!
//! There is one [`GroupCoordinator`] per `__consumer_offsets` partition, on the shard that leads
//! the partition. It performs no I/O and uses no clock or random numbers: the runtime (the broker
//! code that drives it) passes in [`Event`]s with a [`Clock`] and executes the returned
//! [`Effects`].
//!
//! Contract with the runtime:
//! - [`Effects::appends`] are written to the partition in order. `Appended(ticket)` reports that
//!   all appends up to the ticket are committed; `AppendFailed` reports that the ticket and every
//!   later one never will be. A rejected append is reported before the next event is submitted.
//! - [`Effects::responses`] are sent immediately. A response that depends on uncommitted records is
//!   deferred inside the coordinator and released by `Appended`.
//! - [`GroupCoordinator::next_deadline`] is the only timer. When it passes, submit `Event::Tick`.
//! - To load, pass every record of the partition to [`GroupCoordinator::replay`] in log order, then
//!   call [`GroupCoordinator::finish_load`], which starts the session timers.
//!
//! Semantics and record formats follow Apache Kafka 4.3 (the classic part of
//! `GroupMetadataManager`, `ClassicGroup`, `OffsetMetadataManager`; KIP-62, 211, 345, 394, 814).

mod appends;
mod clock;
mod commit;
mod coordinator;
mod deadlines;
mod delete;
mod describe;
mod effects;
mod error;
mod expiry;
mod fetch;
mod group;
mod join;
mod load;
mod member;
mod membership;
mod offsets;
mod partitioner;
mod protocols;
mod rebalance;
pub mod record;
mod request;
mod response;
mod settings;
mod static_member;
mod subscription;
mod sync;

pub use clock::Clock;
pub use coordinator::{GroupCoordinator, Stats};
pub use effects::{Append, AppendFailure, Effects, Event, Record, RequestToken, Ticket};
pub use error::{GroupError, RecordError};
pub use group::GroupState;
pub use offsets::CommittedOffset;
pub use partitioner::partition_of;
pub use request::*;
pub use response::*;
pub use settings::Settings;
