//! Checks that a build opens the data of earlier builds and joins their clusters.
//!
//! [`fixture`] archives the data directories that one build writes and opens them with another.
//! [`bucket`] does the same for an object store.
//! [`rolling`] upgrades a running cluster under load. All store the same `content` and compare
//! `snapshot`s of everything that clients can read.

// This tool runs outside the node and works with real processes, files and clocks.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod bucket;
mod content;
mod deployment;
pub mod fixture;
mod load;
mod lost_range;
mod probes;
mod requests;
pub mod rolling;
mod snapshot;
