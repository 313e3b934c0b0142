//! The data side of share groups, with raw requests.

mod cluster;
mod consumer;
mod single_node;
