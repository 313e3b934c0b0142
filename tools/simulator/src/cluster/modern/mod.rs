//! Consumer, share and streams groups while their coordinator changes: members join, revoke slowly,
//! leave and die. One member of a consumer or streams group is static.
//!
//! Checks exclusive ownership (`ownership`), that a commit with a wrong epoch is rejected, and that
//! after healing each group converges on a complete assignment: at first, after a topic is added,
//! and after a member leaves.

mod group;
mod member;
mod ownership;
mod wire;

pub use group::{PROPERTIES, run};
