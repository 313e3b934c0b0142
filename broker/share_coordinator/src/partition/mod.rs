//! The share partition: one share group's view of one partition, on that partition's leader.

mod acknowledgement;
mod acquisition;
mod share_partition;
mod window;

pub use acknowledgement::{AcknowledgeError, Acknowledgement, Acknowledgements};
pub use acquisition::{AcquireLimits, AcquiredRange, FetchedBatch};
pub use share_partition::{DeadLetters, PartitionSettings, SharePartition};
