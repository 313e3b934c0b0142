//! The command line of the `millrace` binary, and its side threads: logs and signals.

mod args;
mod audit_log;
mod check;
mod config_file;
mod data_directory;
mod dev_security;
mod free_ports;
mod log_queue;
mod logs;
mod recover;
mod run_cluster;
mod run_node;

pub use args::run;
