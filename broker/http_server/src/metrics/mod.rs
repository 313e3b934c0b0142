//! Renders the pages `/metrics` and `/metrics/kafka`, never on a shard's thread.

mod by_link;
mod by_name;
mod by_shard;
mod drives;
mod exposition;
mod gateway;
mod health;
mod jmx_names;
mod kafka_exporter_names;
mod latency_buckets;
mod memory;
mod pages;
mod process;
mod selection;
mod totals;

pub(crate) use pages::MetricsPages;
pub use pages::NativePage;
