//! Feature `erasure`: marked values are written, and erased by trims, tombstones and the deletion of
//! their topic, while faults last and once more afterwards.
//!
//! Within the stated time, no file of any node may hold an erased value, except for a stray that is
//! left to an operator. Every replica must still serve the other values. With `tiered`, the topics are
//! also in the object store, and no object may hold an erased value after a purge.

mod marks;
mod purge;
mod search;
#[cfg(test)]
mod tests;
mod workload;

pub use workload::{KEYS_TOPIC, finish, start};
