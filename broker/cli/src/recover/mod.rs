//! `millrace cluster recover`: gives up lost nodes, and continues the cluster from what survives.

mod command;
mod plan;
mod survivor;
mod without_store;

pub use command::{Args, run};
