//! The topics of the feature `restore-points`. Their producers have wrong clocks, their records are
//! trimmed, expire or are compacted, and in the end they are deleted.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use record::BatchBuilder;
use runtime::time::{sleep, wall_clock_ms};

use super::backup::{self, TOPIC_RESOURCE};
use super::contents::Contents;
use crate::cluster::client::Client;
use crate::cluster::plan::Topic;
use crate::cluster::{Cluster, single_records, topics};

pub const NAMES: [&str; 3] = ["dated", TIERED, COMPACTED];
const TIERED: &str = "dated-tiered";
const COMPACTED: &str = "dated-compacted";
/// Bounds the cost of a run.
const WRITES_MAX: u64 = 80;
const KEYS: u64 = 12;
const RETENTION_MS: &str = "3600000";
/// The errors of a producer's clock. The past one is beyond the retention.
const CLOCK_ERRORS_MS: [i64; 3] = [300_000, -7_200_000, -7_200_000];

#[derive(Clone)]
struct Record {
    key: Vec<u8>,
    value: Option<Vec<u8>>,
    /// Its batch, without the header.
    bytes: Vec<u8>,
}

/// A topic with one partition, and what was written to it.
pub struct DatedTopic {
    pub name: &'static str,
    acknowledged: RefCell<BTreeMap<i64, Record>>,
    /// The attempts without a response. Each may be at any other offset.
    unconfirmed: RefCell<Vec<Record>>,
}

impl DatedTopic {
    pub fn new(name: &'static str) -> Rc<DatedTopic> {
        Rc::new(DatedTopic {
            name,
            acknowledged: RefCell::default(),
            unconfirmed: RefCell::default(),
        })
    }

    fn configs(&self, cluster: &Cluster) -> Vec<(&'static str, String)> {
        // An upload takes milliseconds, or seconds if the store is slow.
        let tombstone_ms = [0, 5, 500, 60_000][cluster.plan.choice("dated tombstones", 4) as usize];
        let mut configs = vec![("internal.segment.bytes", "512".to_owned())];
        configs.extend(backup::config(&cluster.plan, self.name));
        configs.extend((self.name == TIERED).then(|| (config::TIERING_KEY, "true".to_owned())));
        match self.name == COMPACTED {
            true => configs.extend([
                ("cleanup.policy", "compact".to_owned()),
                ("min.cleanable.dirty.ratio", "0.01".to_owned()),
                ("delete.retention.ms", tombstone_ms.to_string()),
            ]),
            false => configs.push(("retention.ms", RETENTION_MS.to_owned())),
        }
        configs
    }

    /// Creates the topic, and changes it until the run is quiet.
    pub async fn run(self: Rc<Self>, cluster: Rc<Cluster>) -> Result<(), String> {
        let (mut client, at) = (Client::new(&cluster), (self.name.to_owned(), 0));
        let topic = Topic { partitions: 1, replication: cluster.nodes.len().min(3) as i16 };
        client.create_configured(self.name, topic, self.configs(&cluster)).await?;
        for _ in (0..WRITES_MAX).take_while(|_| !cluster.quiet.get()) {
            let error_ms = CLOCK_ERRORS_MS.get(cluster.below(12) as usize).copied().unwrap_or(0);
            let offset = self.write(&mut client, error_ms).await;
            match cluster.below(25) {
                _ if self.name == COMPACTED => {}
                0 => {
                    let before = offset + 1 - cluster.below(offset as u64 / 2 + 1) as i64;
                    // A new leader may reject the offset, which only means that nothing is trimmed.
                    let _ = topics::delete_before(&mut client, &at, before).await;
                }
                1 => _ = self.set_retention(&mut client, "7").await,
                2..6 => _ = self.set_retention(&mut client, RETENTION_MS).await,
                _ => {}
            }
            sleep(Duration::from_millis(cluster.below(500))).await;
        }
        while self.name != COMPACTED && !self.set_retention(&mut client, "-1").await {
            sleep(crate::shared::RETRY_PAUSE).await;
        }
        Ok(())
    }

    async fn set_retention(&self, client: &mut Client, value: &str) -> bool {
        let node = client.cluster.below(client.cluster.nodes.len() as u64) as usize;
        backup::alter(client, node, (TOPIC_RESOURCE, self.name), &[("retention.ms", value)]).await
    }

    /// Appends a record or a tombstone, and returns its offset.
    pub async fn write(&self, client: &mut Client, clock_error_ms: i64) -> i64 {
        let cluster = client.cluster.clone();
        let key = cluster.below(KEYS).to_string().into_bytes();
        let number = self.acknowledged.borrow().len();
        let value = (cluster.below(4) > 0).then(|| format!("{number:<40}").into_bytes());
        let mut batch = BatchBuilder::new();
        let timestamp = wall_clock_ms() + clock_error_ms;
        batch.push(timestamp, Some(&key), value.as_deref(), &[]).expect("it is small");
        let batch = batch.finish().expect("nothing is compressed").to_vec();
        let record = Record { key, value, bytes: batch[record::layout::RECORDS..].to_vec() };
        loop {
            self.unconfirmed.borrow_mut().push(record.clone());
            let at = (self.name.to_owned(), 0);
            if let Some(offset) = single_records::try_append(client, &at, None, batch.clone()).await
            {
                self.unconfirmed.borrow_mut().pop();
                self.acknowledged.borrow_mut().insert(offset, record);
                return offset;
            }
        }
    }

    /// Compares a restore with what the topic had at `offsets`.
    pub fn compare(&self, restored: &Contents, offsets: Range<i64>) -> Result<(), String> {
        let (name, acknowledged) = (self.name, self.acknowledged.borrow());
        let mut written = acknowledged.range(offsets);
        if name != COMPACTED {
            return match written.find(|(offset, it)| !restored.has(**offset, &it.bytes)) {
                Some((offset, _)) => Err(format!("{name} lacks its record at offset {offset}")),
                None => Ok(()),
            };
        }
        let expected = BTreeMap::from_iter(written.map(|(_, it)| (&it.key, it.value.as_ref())));
        let (values, unconfirmed) = (restored.values(), self.unconfirmed.borrow());
        for key in BTreeSet::from_iter(values.keys().chain(expected.keys().copied())) {
            let (value, wanted) = (values.get(key), expected.get(key).copied().flatten());
            if value != wanted
                && !unconfirmed.iter().any(|it| it.key == *key && it.value.as_ref() == value)
            {
                return Err(format!("{name} has {value:?} for the key {key:?}, not {wanted:?}"));
            }
        }
        Ok(())
    }
}
