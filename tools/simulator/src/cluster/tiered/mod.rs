//! Tiered storage: topics whose segments move to an object store that misbehaves.
//!
//! The run's producers, consumers, transactions and share groups use these topics like any other,
//! so the history checks cover cold reads.

pub mod backup;
mod contents;
mod damage;
mod dated_topics;
mod forks;
mod grace;
pub mod group_offsets;
mod lost_majority;
mod low_space;
pub mod points;
mod purge;
pub mod restore;
mod rollback;
mod site;
mod slow_connection;
pub mod sole_replica;
mod store;
#[cfg(test)]
mod uncommitted_upload;
mod workload;

pub use rollback::go_back_in_time;
pub use store::Store;
pub use workload::{EARLIEST_LOCAL, PROPERTIES, check, configs, disturb, is_tiered, may_corrupt};
#[cfg(test)]
pub use {
    contents::{Contents, Isolation, offset_of},
    store::Weather,
};
