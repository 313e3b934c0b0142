//! A consumer group (KIP-848) whose members commit, stall, leave and die.
//!
//! A member reads a partition without a gap for as long as it owns it, and never otherwise. The
//! group as a whole may read records again, but skips none.

use super::client::{PollingClient, acknowledged_end, draw_options, record_poll, within_ms};
use super::workload::wait_until_quiet;
use crate::cluster::coordinated::Coordinated;
use crate::cluster::{Cluster, TopicPartition};
use millrace_client::Event;
use runtime::task::{Class, spawn};
use runtime::time::{Instant, sleep_until};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

const GROUP: &str = "polling-group";
const MEMBERS: usize = 3;
/// Longer than the session timeout.
const STALL_MS_MAX: u64 = 10_000;

/// The state that the members share.
struct Group {
    topics: Vec<String>,
    /// Reads in the history each record that is the group's furthest so far.
    process: u32,
    furthest: RefCell<BTreeMap<TopicPartition, i64>>,
    is_done: Cell<bool>,
}

struct Member {
    client: PollingClient,
    group: Rc<Group>,
    /// Each ownership is a process of the history.
    owned: BTreeMap<TopicPartition, u32>,
}

/// After healing, the group must commit what was acknowledged by then, and all members must leave.
pub async fn run(cluster: Rc<Cluster>) {
    let topics = cluster.plan.all_topics().into_iter().take(cluster.plan.topics.len());
    let group = Rc::new(Group {
        topics: topics.map(|(name, _)| name).collect(),
        process: cluster.process(),
        furthest: RefCell::default(),
        is_done: Cell::default(),
    });
    let start = |_| spawn(Class::Latency, run_members(cluster.clone(), group.clone()));
    let members: Vec<_> = (0..MEMBERS).map(start).collect();
    wait_until_quiet(&cluster).await;
    let mut partitions = cluster.partitions.borrow().clone();
    partitions.retain(|at| group.topics.contains(&at.0));
    let ends: Vec<i64> = partitions.iter().map(|at| acknowledged_end(&cluster, at)).collect();
    let mut coordinator = Coordinated::new(&cluster, GROUP);
    loop {
        match coordinator.committed(&partitions).await {
            Ok(Some(offsets)) if offsets.iter().zip(&ends).all(|(it, end)| it >= end) => break,
            Ok(_) => sleep_until(within_ms(&cluster, 500)).await,
            Err(error) => return cluster.violation(format!("group {GROUP} got {error:?}")),
        }
    }
    group.is_done.set(true);
    for member in members {
        member.await;
    }
    cluster.mark("a group of polling consumers caught up after healing");
}

/// Runs one member after another.
async fn run_members(cluster: Rc<Cluster>, group: Rc<Group>) {
    while !group.is_done.get() {
        sleep_until(within_ms(&cluster, 2_000)).await;
        let mut options = draw_options(&cluster);
        options.group_id = Some(GROUP.to_owned());
        let mut client = PollingClient::new(&cluster, options);
        let topics: Vec<_> = group.topics.iter().map(|name| client.topic(name)).collect();
        client.consumer().subscribe(&topics).expect("it has a group");
        Member { client, group: group.clone(), owned: BTreeMap::new() }.run().await;
    }
}

impl Member {
    async fn run(mut self) {
        let cluster = self.client.cluster.clone();
        while !self.group.is_done.get() {
            self.read_until(within_ms(&cluster, 1_000)).await;
            self.commit();
            match cluster.below(40) {
                _ if cluster.quiet.get() => {}
                0 => return cluster.mark("a polling member died"),
                1 => sleep_until(within_ms(&cluster, STALL_MS_MAX)).await,
                2 | 3 => break,
                _ => {}
            }
        }
        self.client.consumer().unsubscribe();
        self.owned.clear();
        while !self.client.consumer().is_idle() {
            self.read_until(within_ms(&cluster, 100)).await;
        }
    }

    fn commit(&mut self) {
        self.client.consumer().commit().expect("the events are taken");
    }

    async fn read_until(&mut self, limit: Instant) {
        loop {
            self.client.wait(limit).await;
            while let Some(event) = self.client.next_event() {
                self.on_event(event);
            }
            self.read();
            if Instant::now() >= limit {
                return;
            }
        }
    }

    fn read(&mut self) {
        while let Some(record) = self.client.next_record() {
            let Some(process) = self.owned.get(&record.at) else {
                return self
                    .client
                    .fail(format!("a member read {:?} without owning it", record.at));
            };
            record_poll(&self.client.cluster, *process, &record);
            let mut furthest = self.group.furthest.borrow_mut();
            let furthest = furthest.entry(record.at.clone()).or_insert(-1);
            if record.offset > *furthest {
                *furthest = record.offset;
                record_poll(&self.client.cluster, self.group.process, &record);
            }
        }
    }

    fn on_event(&mut self, event: Event) {
        let cluster = self.client.cluster.clone();
        match &event {
            Event::Assigned { partitions, .. } => {
                for at in partitions.iter().map(|handle| self.client.name(*handle)) {
                    if self.owned.insert(at.clone(), cluster.process()).is_some() {
                        self.client.fail(format!("a member was assigned {at:?} twice"));
                    }
                }
            }
            Event::Revoked { partitions, .. } | Event::Lost { partitions, .. } => {
                for handle in partitions {
                    self.owned.remove(&self.client.name(*handle));
                }
                match event {
                    Event::Lost { .. } => cluster.mark("a polling member lost its partitions"),
                    _ => self.commit(),
                }
            }
            Event::OffsetsCommitted { .. } => {}
            _ => self.client.fail(format!("a member got {event:?}")),
        }
    }
}
