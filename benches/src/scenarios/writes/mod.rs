//! The highest rates of writes, and their costs.

pub mod batches_128k;
pub mod batches_16k;
pub mod heartbeat;
pub mod ingest;
pub mod java_producer;
pub mod librdkafka_keyed;
pub mod new_node;
pub mod new_node_16k;
pub mod recompression;
pub mod replicated;
pub mod small_records;
pub mod transactions;
pub mod unbatched;
