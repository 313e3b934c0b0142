//! Starts real nodes and clusters for the broker's tests, compat, chaos, benches and upgrade tests.
//!
//! - [`Member`] is a node's id, addresses and directory, and writes its `server.properties`.
//! - [`Process`] is a child process that is killed when it is dropped.
//! - [`Node`] is a broker that can be restarted and logs to a file; a [`Cluster`] is several.
//! - [`skip`] reports a test that this host cannot run.
//! - [`transcript`] runs the transcript tests of pure state machines.
//!
//! The caller builds the command, so a node may be Millrace or Apache Kafka, pinned to CPUs or in a
//! network namespace. Every wait has a timeout.

// The kit runs outside the node and works with real processes, files and clocks.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod address;
mod cluster;
pub mod http;
mod kdc;
mod member;
mod node;
mod process;
mod skip;
pub mod transcript;
mod wait;

pub use cluster::{Cluster, wait_until_registered};
pub use kdc::Kdc;
pub use member::{Member, internal_topics, voters};
pub use node::{KAFKA_READY, MILLRACE_READY, Node, exit_reason};
pub use process::{Process, stop_children_when_interrupted};
pub use rustix::process::Signal;
pub use skip::{skip, skip_without, test_name};
pub use wait::poll;
