//! Metrics, logs, and the dashboards and alerts that depend on them.

mod cluster;
mod deploy;
mod logs;
mod metrics;
pub mod observed;
