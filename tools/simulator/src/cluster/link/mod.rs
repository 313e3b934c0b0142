//! Feature `link`: the cluster mirrors its own topics under a prefix, so every fault hits the source,
//! the target or both, and the mirrors carry whatever the other features write.

mod admin;
mod contents;
mod workload;

pub use workload::{PREFIX, finish, start};
