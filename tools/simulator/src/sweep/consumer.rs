//! Reads the partition of the sweep, and compares it with what was acknowledged.

use super::nodes::{Nodes, STEP_TIMEOUT};
use crate::shared::topic_name;
use crate::wire::Connection;
use bytes::Bytes;
use protocol::ErrorCode;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{BrokerId, FetchRequest};
use record::{AbortFilter, BatchHeader};
use std::ops::Range;

pub const TOPIC: &str = "t";
/// The position of the leader epoch in a batch.
const EPOCH: Range<usize> = 12..16;

/// A batch, and whether a `read_committed` consumer sees it.
type Served = (Bytes, bool);

/// The response of a leader.
enum Fetched {
    /// None at the end of the log, or beyond it.
    Batches(Vec<Served>),
    Failed,
}

/// `None` if the node does not lead.
async fn fetch(connection: &mut Connection, offset: i64, is_isolated: bool) -> Option<Fetched> {
    let partition = FetchPartition::default()
        .with_current_leader_epoch(-1)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1 << 20);
    let topic =
        FetchTopic::default().with_topic(topic_name(TOPIC)).with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_isolation_level(is_isolated.into())
        .with_replica_id(BrokerId(-1))
        .with_max_wait_ms(100)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    let response = connection.call(&request).await.ok()?;
    let response = response.responses.first()?.partitions.first()?;

    match ErrorCode::from_code(response.error_code) {
        Some(ErrorCode::CorruptMessage | ErrorCode::KafkaStorageError) => Some(Fetched::Failed),
        Some(ErrorCode::OffsetOutOfRange) => Some(Fetched::Batches(Vec::new())),
        _ if response.error_code != 0 => None,
        _ => {
            let aborted = response.aborted_transactions.iter().flatten();
            let mut filter =
                AbortFilter::new(aborted.map(|it| (it.producer_id.0, it.first_offset)));
            let mut rest = response.records.clone().unwrap_or_default();
            let bytes = rest.clone();
            let batches = record::batches(&bytes).map(|batch| {
                let batch = batch.expect("a response has whole batches");
                (rest.split_to(batch.header.size), filter.is_visible(&batch))
            });
            Some(Fetched::Batches(batches.collect()))
        }
    }
}

fn header_of(batch: &Served) -> BatchHeader {
    BatchHeader::parse(&batch.0).expect("a valid header")
}

/// Every batch of an intact partition.
pub async fn read_all(nodes: &Nodes) -> Vec<Served> {
    let mut all: Vec<Served> = Vec::new();
    loop {
        let offset = all.last().map_or(0, |last| header_of(last).next_offset());
        let read = async |connection: &mut Connection| fetch(connection, offset, true).await;
        match nodes.on_any(STEP_TIMEOUT, read).await {
            Some(Fetched::Batches(batches)) if batches.is_empty() => return all,
            Some(Fetched::Batches(batches)) => all.extend(batches),
            Some(Fetched::Failed) | None => panic!("offset {offset} cannot be read"),
        }
    }
}

/// Fetches every acknowledged batch once. Returns the offsets of those that were not served, or what
/// was wrong with a response.
pub async fn unserved(nodes: &Nodes, acknowledged: &[Served]) -> Result<Vec<i64>, String> {
    let mut connections = nodes.connect().await;
    read_through(&mut connections, acknowledged, true).await?;
    read_through(&mut connections, acknowledged, false).await
}

async fn read_through(
    connections: &mut [Connection],
    acknowledged: &[Served],
    is_isolated: bool,
) -> Result<Vec<i64>, String> {
    let mut unserved = Vec::new();
    let mut next = 0;
    while let Some(offset) = acknowledged.get(next).map(|it| header_of(it).base_offset) {
        let mut fetched = None;
        for connection in connections.iter_mut() {
            if fetched.is_none() {
                fetched = fetch(connection, offset, is_isolated).await;
            }
        }

        let batches = match fetched {
            Some(Fetched::Batches(batches)) if batches.is_empty() => {
                return Err(format!("the log ends before the acknowledged offset {offset}"));
            }
            Some(Fetched::Batches(batches)) => batches,
            Some(Fetched::Failed) | None => {
                unserved.push(offset);
                next += 1;
                continue;
            }
        };
        for batch in batches.iter().take(acknowledged.len() - next) {
            compare(batch, acknowledged, next, is_isolated)?;
            next += 1;
        }
    }
    Ok(unserved)
}

fn compare(
    served: &Served,
    acknowledged: &[Served],
    index: usize,
    is_isolated: bool,
) -> Result<(), String> {
    let expected = &acknowledged[index];
    let offset = header_of(expected).base_offset;
    let without_epoch = |it: &Served| (it.0.slice(..EPOCH.start), it.0.slice(EPOCH.end..));
    if without_epoch(served) != without_epoch(expected) {
        return Err(format!("another batch is served at offset {offset}"));
    }
    if is_isolated && served.1 != expected.1 {
        return Err(format!("the transaction at offset {offset} has another outcome"));
    }

    // An epoch that keeps the order cannot be told from the right one.
    let epoch_at = |index: usize| {
        header_of(&acknowledged[index.min(acknowledged.len() - 1)]).partition_leader_epoch
    };
    let lowest = index.checked_sub(1).map_or(-1, epoch_at);
    let epoch = header_of(served).partition_leader_epoch;
    if !(lowest..=epoch_at(index + 1)).contains(&epoch) {
        return Err(format!("offset {offset} is served with the leader epoch {epoch}"));
    }
    Ok(())
}
