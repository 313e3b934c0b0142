//! Produce, versions 3 to 13, without `kafka-protocol`. Requests are parsed in place; responses are
//! written in one pass into one buffer. The client side is provided for tools.

mod request;
mod response;
mod versions;

pub use request::{
    ProducePart, ProducePartition, ProducePartitions, ProduceRequestView, ProduceTopic,
    ProduceTopics, encode_produce_request,
};
pub use response::{
    CurrentLeader, NodeEndpoint, PartitionOutcome, ProduceResponseWriter, ProduceResult,
    RecordErrorEntry, read_produce_response,
};

pub(crate) use response::{put_endpoints, put_leader};
