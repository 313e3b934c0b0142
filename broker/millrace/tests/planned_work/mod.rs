//! The commands for planned work on a running cluster.

mod maintenance;
mod moves;
mod operator;
mod replacement;
