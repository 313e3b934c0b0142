//! A consumer that is assigned all partitions, and pauses, seeks and stalls.

use super::client::{PollingClient, acknowledged_end, draw_options, record_poll, within_ms};
use crate::cluster::{Cluster, TopicPartition};
use millrace_client::{OffsetReset, Start};
use runtime::time::{Instant, sleep_until};
use std::collections::BTreeMap;
use std::rc::Rc;

struct Application {
    client: PollingClient,
    /// After a seek, a partition has a new process in the history.
    processes: BTreeMap<TopicPartition, u32>,
}

/// After healing, it must reach what was acknowledged by then in every partition.
pub async fn run(cluster: Rc<Cluster>) {
    let mut options = draw_options(&cluster);
    if cluster.below(2) == 0 {
        options.offset_reset = OffsetReset::Fail;
    }
    let client = PollingClient::new(&cluster, options);
    let mut application = Application { client, processes: BTreeMap::new() };
    while !cluster.quiet.get() {
        application.assign_new_partitions();
        application.read_until(within_ms(&cluster, 1_000)).await;
        application.disturb().await;
    }
    application.assign_new_partitions();
    for at in Vec::from_iter(application.processes.keys().cloned()) {
        let (end, handle) = (acknowledged_end(&cluster, &at), application.client.handle(&at));
        while application.client.consumer().position(handle) < Some(end) {
            application.read_until(within_ms(&cluster, 200)).await;
        }
    }
    cluster.mark("a polling consumer caught up after healing");
}

impl Application {
    fn assign_new_partitions(&mut self) {
        let partitions = self.client.cluster.partitions.borrow().clone();
        for at in partitions {
            if !self.processes.contains_key(&at) {
                self.assign(at, Start::Earliest);
            }
        }
    }

    fn assign(&mut self, at: TopicPartition, start: Start) {
        let handle = self.client.handle(&at);
        self.client.consumer().assign(handle, start).expect("the consumer has no group");
        self.processes.insert(at, self.client.cluster.process());
    }

    async fn disturb(&mut self) {
        let cluster = self.client.cluster.clone();
        self.assign_new_partitions();
        let at = cluster.any_partition();
        let handle = self.client.handle(&at);
        match cluster.below(12) {
            0 => {
                let position = self.client.consumer().position(handle).unwrap_or(0);
                self.assign(at, Start::Offset((position - cluster.below(20) as i64).max(0)));
            }
            1 | 2 => {
                // Records arrive first, so that the pause discards some.
                self.client.wait(within_ms(&cluster, 100)).await;
                self.client.consumer().pause(handle).expect("it is assigned");
                self.read_until(within_ms(&cluster, 500)).await;
                self.client.consumer().resume(handle).expect("it is assigned");
            }
            3 => sleep_until(within_ms(&cluster, 2_000)).await,
            _ => {}
        }
    }

    async fn read_until(&mut self, limit: Instant) {
        loop {
            while let Some(record) = self.client.next_record() {
                record_poll(&self.client.cluster, self.processes[&record.at], &record);
            }
            self.client.expect_no_event();
            if Instant::now() >= limit {
                return;
            }
            self.client.wait(limit).await;
        }
    }
}
