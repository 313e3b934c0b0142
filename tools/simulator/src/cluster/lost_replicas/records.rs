//! Writes and reads the records of the scenario, which are not in the history.

use super::super::client::Client;
use super::super::{Cluster, TopicPartition, single_records};
use crate::shared::RETRY_PAUSE;
use record::Records;
use runtime::time::sleep;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The value at each offset of a partition.
pub type Values = BTreeMap<i64, u64>;

/// The records that were acknowledged.
#[derive(Clone, Default)]
pub struct Acknowledged(Rc<RefCell<BTreeMap<TopicPartition, Values>>>);

impl Acknowledged {
    pub fn of(&self, at: &TopicPartition) -> Values {
        self.0.borrow().get(at).cloned().unwrap_or_default()
    }

    #[cfg(test)]
    pub fn partitions(&self) -> Vec<TopicPartition> {
        self.0.borrow().keys().cloned().collect()
    }

    /// Writes one record with a new value, and returns its offset.
    pub async fn write(&self, client: &mut Client, at: &TopicPartition) -> i64 {
        let cluster = client.cluster.clone();
        let value = cluster.next_value.replace(cluster.next_value.get() + 1);
        let mut bytes = value.to_be_bytes().to_vec();
        // With the feature `extents`, the larger ones bypass the WAL.
        bytes.resize(8 + cluster.below(cluster.plan.value_bytes) as usize, 0);
        let offset = single_records::write(client, at, b"key", Some(&bytes)).await;
        self.0.borrow_mut().entry(at.clone()).or_default().insert(offset, value);
        offset
    }

    /// Writes to a partition until the task is dropped.
    pub async fn keep_writing(self, cluster: Rc<Cluster>, at: TopicPartition) {
        let mut client = Client::new(&cluster);
        loop {
            self.write(&mut client, &at).await;
            sleep(std::time::Duration::from_millis(cluster.below(60))).await;
        }
    }
}

/// All records of a partition from its leader, each with the leader epoch of its batch.
pub async fn read(client: &mut Client, at: &TopicPartition) -> BTreeMap<i64, (u64, i32)> {
    read_from(client, at, 0).await
}

/// Like [`read`], from offset `next` on.
pub async fn read_from(
    client: &mut Client,
    at: &TopicPartition,
    next: i64,
) -> BTreeMap<i64, (u64, i32)> {
    read_replica(client, None, at, next).await
}

/// Like [`read_from`], from the replica on `node`, or from the leader without one.
pub async fn read_replica(
    client: &mut Client,
    node: Option<usize>,
    at: &TopicPartition,
    mut next: i64,
) -> BTreeMap<i64, (u64, i32)> {
    let mut found = BTreeMap::new();
    loop {
        let node = match node {
            Some(node) => node,
            None => client.leader(at).await,
        };
        let Some(data) = single_records::fetch(client, node, -1, at, next).await else {
            client.forget_leaders();
            sleep(RETRY_PAUSE).await;
            continue;
        };
        if next >= data.high_watermark {
            return found;
        }
        let bytes = data.records.unwrap_or_default();
        for batch in record::batches(&bytes).flatten() {
            let records = Records::new(&batch.header, batch.records_bytes());
            for record in records.clone().flatten() {
                let value = record.value.and_then(|value| value.first_chunk().copied());
                let value = u64::from_be_bytes(value.expect("the scenario wrote it"));
                let epoch = batch.header.partition_leader_epoch;
                found.insert(records.offset_of(&record), (value, epoch));
            }
            next = batch.header.next_offset();
        }
    }
}
