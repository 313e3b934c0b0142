//! Reads and groups.

pub mod backlog;
pub mod catch_up;
pub mod full_fetch;
pub mod groups;
mod joins;
pub mod large_assignment;
pub mod late_consumer;
pub mod share_group;
