//! Offline replicas: a partition whose files fail is isolated from the rest of its shard, and is
//! rebuilt once they work again.
//!
//! Lives on: the shard that owns the partition. An offline replica keeps applying committed
//! batches, and flushes them to a spill log (`broker/replica/src/spill` has the invariants). A
//! replica goes offline or online only under the shard's maintenance lock.
//!
//! | file | job |
//! |---|---|
//! | `replicas.rs` | which failures take a replica offline |
//! | `monitor.rs` | reports, transfers leadership, trims spill logs |
//! | `announcer.rs` | announces offline replicas to the other nodes |
//! | `rebuild.rs` | brings a replica back online |
//! | `unused_spills.rs` | deletes or keeps the spill logs that no checkpoint names |

mod announcer;
mod monitor;
mod rebuild;
mod replicas;
#[cfg(test)]
mod tests;
mod unused_spills;

pub(crate) use announcer::OfflineAnnouncer;
pub(crate) use monitor::OfflineMonitor;
pub(crate) use rebuild::Rebuilder;
pub(crate) use replicas::OfflineReplicas;
pub(crate) use unused_spills::UnusedSpills;
