//! `millrace cluster recover`: gives up lost nodes, and continues the cluster from what survives.

mod command;
mod older_node;
mod plan;
mod survivor;

pub use command::{Args, run};
