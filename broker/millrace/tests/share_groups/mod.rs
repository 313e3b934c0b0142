//! The data side of share groups, with raw requests.

mod cluster;
pub mod consumer;
mod single_node;
pub mod transactions;
