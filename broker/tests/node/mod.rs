//! What the tests of whole processes share: the built binary as a child, records that name their number and load
//! made of them, disks that are small enough to be filled or promise more than they have.

pub mod address;
pub mod cluster;
pub mod load;
pub mod namespace;
pub mod numbers;
pub mod place;
pub mod process;
pub mod records;
pub mod requests;
pub mod segments;
pub mod small_disk;
pub mod thin_disk;

pub use process::{Node, eventually, memory_peak_kib};
