//! `millrace debug bundle`: one archive with what is needed to diagnose a cluster, without secrets
//! or records.

mod archive;
mod cluster_state;
mod command;
mod redact;

pub use command::{Args, run};
