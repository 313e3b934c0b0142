//! Features `link` and `reversal`: the cluster mirrors its own topics under a prefix, so every fault
//! hits the source, the target or both. With `link`, the mirrors carry whatever the other features
//! write.

mod access_rules;
mod admin;
mod contents;
mod reversal;
mod site_writer;
#[cfg(test)]
pub mod stale_broker;
mod workload;

pub use reversal::is_compacted_site;
pub use workload::{PREFIX, finish, start};
