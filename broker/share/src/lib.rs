//! The data side of share groups (KIP-932) on a running node.
//!
//! A share partition is hosted by the shard that leads its partition, and stores its progress with
//! the share coordinator, which may be on any node. A share session lives on the shard that its
//! member id selects. Requests reach both from the shard of their connection. The state machines
//! are in `share_coordinator`.
//!
//! Source: Kafka's `SharePartitionManager` and `DelayedShareFetch`.
#![forbid(unsafe_code)]

mod acknowledge;
mod acquire;
mod dead_letter_batch;
mod dead_letter_time;
mod dead_letters;
mod error;
mod fetch;
mod hosted;
mod leader_call;
mod offsets;
mod persistence;
mod sessions;
mod shard;
mod share_state;

pub use acquire::{Acquired, FetchLimits, FetchPart};
pub use error::ShareGroupError;
pub use offsets::Position;
pub use shard::{Member, ShareShard, partition_id, partition_key};
pub use share_state::{SHARE_STATE_TOPIC, ShareStateService, ShareStateShard};
