//! The commands for planned work on a running cluster, and Kafka's tools on the controller listener.

mod controller_listener;
mod maintenance;
mod moves;
mod operator;
mod replacement;
