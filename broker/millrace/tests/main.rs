//! Integration tests of the `millrace` binary, in one test binary: each further one costs a link.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "tests of processes live outside the runtime"
)]

mod access;
mod balancing;
mod behaviours;
mod broken_batches;
mod check_config;
mod check_measure;
mod client_telemetry;
mod cluster;
mod command_line;
mod compacted_topics;
mod config_extremes;
mod config_files;
mod configs;
mod console;
mod consumer_groups;
mod coordinators;
mod corrupt_removals;
mod corruption;
mod drives;
mod durability;
#[cfg(all(not(simulation), not(feature = "glommio")))]
mod embedded;
mod failing_disk;
mod file_access;
mod formation;
mod full_disk;
mod full_disks_in_a_cluster;
mod gateway;
mod group_protocols;
mod hanging_transactions;
mod health;
mod hosts;
mod hot_path;
mod http_bodies;
mod import;
mod installation;
mod isolation;
mod kept_strays;
mod large_batches;
mod large_requests;
mod largest_requests;
mod last_copies;
mod limits;
mod linked_segments;
mod listeners;
mod log_start;
mod lost_nodes;
mod many_connections;
mod many_partitions;
mod memory;
mod monitoring;
mod moving;
mod next_steps;
mod node;
mod offline_replicas;
mod planned_work;
mod polling_client;
mod process_crash;
mod produce_command;
mod producer_bound;
mod protected_topics;
mod quorum;
mod redundancy;
mod reference;
mod registry;
mod released_data;
mod removal;
mod replication;
mod restart;
mod routing;
mod running;
mod security;
mod share_groups;
mod small_volume;
mod surroundings;
mod tiered;
mod tombstones;
mod transaction_coordinator;
mod transaction_outcomes;
mod unix_sockets;
mod upgrade;
