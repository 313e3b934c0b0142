//! Large writes to the bulk topic, which fill tail caches, Raft logs and disks.

use super::client::Client;
use super::topic_kind::TopicKind;
use super::{Cluster, TopicPartition};
use crate::batches::send_once;
use crate::shared::RETRY_PAUSE;
use bytes::Bytes;
use record::BatchBuilder;
use runtime::time::{sleep, timeout, wall_clock_ms};
use std::rc::Rc;
use std::time::Duration;

const VALUE_BYTES: usize = 200 << 10;

/// The partitions of the bulk topic.
pub fn partitions(cluster: &Cluster) -> Vec<TopicPartition> {
    (0..cluster.nodes.len() as i32)
        .map(|index| (TopicKind::Bulk.name().to_owned(), index))
        .collect()
}

/// Writes at least `bytes`; false if no batch is accepted for `stall_timeout`.
pub async fn write(
    cluster: &Rc<Cluster>,
    at: &TopicPartition,
    bytes: usize,
    stall_timeout: Duration,
) -> bool {
    let mut batch = BatchBuilder::new();
    batch.push(wall_clock_ms(), None, Some(&vec![b'b'; VALUE_BYTES]), &[]).expect("one record");
    let batch = Bytes::copy_from_slice(batch.finish().expect("one record"));
    let mut client = Client::new(cluster);
    for _ in 0..bytes.div_ceil(VALUE_BYTES) {
        if timeout(stall_timeout, write_batch(&mut client, at, &batch)).await.is_err() {
            return false;
        }
    }
    true
}

/// Retries until the batch is acknowledged.
pub async fn write_batch(client: &mut Client, at: &TopicPartition, batch: &Bytes) {
    loop {
        let leader = client.leader(at).await;
        if let Ok(connection) = client.connection(leader).await
            && let Ok((0, _)) = send_once(connection, at, batch.clone()).await
        {
            return;
        }
        client.disconnect(leader);
        client.forget_leaders();
        sleep(10 * RETRY_PAUSE).await;
    }
}
