//! Tests of the core against a scripted cluster in memory, and of the drivers on sockets.

mod allocations;
mod bad_input;
mod batches;
mod budget;
mod connection_setup;
mod consuming;
mod drivers;
mod exactly_once;
mod groups;
mod logins;
mod mock;
mod model;
mod producing;
mod properties;
mod readiness;
mod replay;
mod splitting;
mod stalls;
mod standby;
mod topic_changes;
mod transactions;
