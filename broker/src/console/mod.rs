//! The command line of the `millrace` binary, and its side threads: logs, HTTP and signals.

mod args;
mod check;
mod config_file;
mod data_directory;
mod free_ports;
mod http;
mod latency_buckets;
mod log_queue;
mod logs;
mod readiness;
mod recover;
mod replica_health;
mod run_cluster;
mod run_node;

pub use args::run;
