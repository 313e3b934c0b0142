//! The state machines of the data side of share groups (KIP-932), without I/O or clock.
//!
//! - [`SharePartition`] runs on the partition's leader. It hands records to members under
//!   acquisition locks and applies their acknowledgements.
//! - [`ShareCoordinator`] stores each share partition's [`ShareState`] in `__share_group_state`.
//! - [`ShareSessions`] remembers which partitions each member fetches.
//!
//! Membership and assignment belong to the group coordinator.

#![forbid(unsafe_code)]

mod coordinator;
mod partition;
mod record;
mod request;
mod sessions;
mod state;

pub use coordinator::ShareCoordinator;
pub use partition::{
    AcknowledgeError, Acknowledgement, Acknowledgements, AcquireLimits, AcquiredRange, DeadLetters,
    FetchedBatch, PartitionSettings, SharePartition,
};
pub use request::{Epochs, Request, Response, ShareError, Summary};
pub use sessions::{FINAL_EPOCH, INITIAL_EPOCH, SessionError, SessionFetch, ShareSessions};
pub use state::{Delivery, DeliveryState, PartitionKey, ShareState, StateBatch};
