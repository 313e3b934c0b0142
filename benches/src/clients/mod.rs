//! Loads on real client libraries, instead of the generator in `load`.

mod feed;
mod latency_load;
mod producer;
pub mod program;
mod rdkafka;
mod stack;
mod transport;

pub use feed::{Feed, Progress, RECORD_BYTES, TIMEOUT, written};
pub use latency_load::{Load, histogram};
pub use producer::{VALUE_BYTES, measure_producer, perf_test};
pub use rdkafka::{rdkafka_program, rdkafka_version};
pub use stack::Stack;
pub use transport::{check_transport, client_options};
