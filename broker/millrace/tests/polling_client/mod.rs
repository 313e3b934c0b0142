//! `millrace-client` against running nodes. Its own tests cover the faults that need a script.

mod failover;
mod groups;
mod nodes;
mod records;
mod steps;
mod succession;
mod transactions;

#[cfg(all(not(simulation), not(feature = "glommio")))]
mod shared_memory;
