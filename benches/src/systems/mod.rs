//! The systems under test: how each is fetched, configured, started and stopped.

mod cluster;
pub mod kafka;
mod kafka_threads;
mod listeners;
mod millrace;
mod place;
mod programs;
mod remote;
mod stored_files;
mod system;

pub use cluster::{Cluster, Departure};
pub use kafka_threads::KafkaThreads;
pub use listeners::{tls_address, unix_socket};
pub use millrace::{MillraceOptions, check_glommio, default_binary};
pub use place::Place;
pub use programs::{cache_dir, output_of, pinned};
pub use remote::{Bootstrap, Remote};
pub use stored_files::{allocated_bytes, drop_from_page_cache, files_below};
pub use system::{Durability, System};
