//! Kafka's protocol, client side: the `protocol` crate's encoders and readers on plain sockets.
//!
//! The wire versions are Produce 11 and Fetch 12, which both systems serve and which name topics.
//! Timed loads do not use `millrace-client`: they fix the shape of each request, never retry, and
//! must not change when that client does.

mod admin;
mod bulk_topics;
mod calls;
mod connection;
mod deletion;
mod fetch;
mod header;
mod moves;
mod offsets;
mod produce;
mod scan;
mod setup;
mod skim;
mod transactions;

pub use admin::{Admin, resolve, text};
pub use bulk_topics::Leader;
pub use calls::{parse_response, send_request};
pub use connection::{Connection, discard};
pub use deletion::{DELETE_TOPICS_VERSION, check_deleted, delete_request};
pub use fetch::{FetchPosition, encode_fetch, parse_fetch};
pub use header::header;
pub use offsets::LATEST;
pub use produce::{PartitionBatch, encode_produce, parse_produce};
pub use scan::scan;
pub use transactions::TransactionalProducer;
