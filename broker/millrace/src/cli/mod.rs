//! The command line of the `millrace` binary, and its side threads: logs and signals.

mod args;
mod audit_log;
mod check;
mod check_config;
mod check_cpus;
mod check_latency;
mod config_file;
mod data_directory;
mod dev_security;
mod environment;
mod examples;
mod file_access;
pub(crate) mod free_ports;
#[cfg(feature = "full")]
mod full;
mod ignored_variables;
mod log_filter;
mod log_format;
mod log_queue;
mod logs;
mod measure;
mod memory_plan;
#[cfg(not(feature = "full"))]
mod plain;
mod recover;
mod run_cluster;
mod run_node;
mod service_manager;
pub(crate) mod startup;
mod version;

#[cfg(feature = "full")]
use full as optional;
#[cfg(not(feature = "full"))]
use plain as optional;

pub use args::run;
