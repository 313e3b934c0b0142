//! Fuzz targets for the parsers of bytes from clients, peers and files.
//!
//! `cargo xtask fuzz` runs them under libFuzzer (`tools/fuzz-runner`). This crate's test runs seeded
//! mutations of the same seeds in every gate.

mod bodies;
mod languages;
mod routes;
mod security;
mod targets;
mod wire;

pub use targets::{TARGETS, Target};
