//! What the tests of the gateway share.

use std::io::Read;

use client::{Client, ReadRecord, Start};

use crate::node::Node;
pub use crate::node::console::Console as Http;

pub const NDJSON: &str = "application/x-ndjson";

/// A client of the node's gateway that sends bodies of this type.
pub fn gateway(node: &Node, media_type: &str) -> Http {
    Http::at(&node.http_url("gateway")).with("Content-Type", media_type)
}

pub fn gzip(plain: &[u8]) -> Vec<u8> {
    let mut compressed = Vec::new();
    let mut encoder = flate2::bufread::GzEncoder::new(plain, flate2::Compression::fast());
    encoder.read_to_end(&mut compressed).unwrap();
    compressed
}

/// All records of a topic, by partition and offset.
pub fn stored(mut client: Client, topic: &str) -> Vec<ReadRecord> {
    let mut reader = client.reader(topic, None, Start::Beginning).unwrap();
    let mut records = Vec::new();
    while reader.lag().unwrap() > 0 {
        records.extend(reader.read().unwrap());
    }
    records.sort_by_key(|it| (it.partition, it.offset));
    records
}

/// The values of records, as text.
pub fn values(records: &[ReadRecord]) -> Vec<&str> {
    records.iter().map(|it| std::str::from_utf8(it.value.as_deref().unwrap()).unwrap()).collect()
}

/// `text`, followed by spaces up to `bytes`.
pub fn padded(text: &str, bytes: usize) -> String {
    text.to_owned() + &" ".repeat(bytes - text.len())
}
