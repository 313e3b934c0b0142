//! The client commands of the `millrace` program: topics, produce, consume, groups, transactions
//! and replica placement.
//!
//! The broker's main embeds [`Command`] among its own commands and passes it to [`run`]. Results go
//! to standard output as tables or JSON. Errors and progress go to standard error, so that the
//! output can be piped.

// The CLI runs outside shards and the simulator, so it may use plain I/O and clocks.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod acl;
mod balance;
mod cluster;
mod command;
mod consume;
mod group;
mod health;
mod lines;
mod nodes;
mod output;
mod plan;
mod produce;
mod quota;
mod remove;
mod role;
mod security_flags;
mod start_position;
mod text_line;
mod topic;
mod txn;
mod user;
mod wait;

pub use command::{Command, run};
pub use output::{note, print_line};
pub use wait::wait_for_nodes;
