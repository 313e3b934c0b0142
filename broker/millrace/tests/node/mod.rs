//! Fixtures for process tests: the built binary as a child process, numbered records and load made
//! of them, and disks that are small enough to fill or thinly provisioned. The processes
//! come from `testkit`; this module adds the settings for tests and turns errors into failures.

pub mod address;
pub mod cluster;
pub mod console;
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
