//! Runs one group, and checks that it converges after healing.

use super::member::run_members;
use super::ownership::Ownership;
use super::wire::Protocol;
use crate::cluster::Cluster;
use crate::cluster::client::Client;
use crate::cluster::plan::Topic;
use runtime::task::{Class, spawn};
use runtime::time::{Instant, sleep};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// Short sessions, so that dead members expire while faults are still injected.
pub const PROPERTIES: [(&str, u64); 6] = [
    ("group.consumer.min.session.timeout.ms", 6_000),
    ("group.consumer.session.timeout.ms", 6_000),
    ("group.streams.min.session.timeout.ms", 6_000),
    ("group.streams.session.timeout.ms", 6_000),
    ("group.streams.num.standby.replicas", 1),
    ("group.streams.initial.rebalance.delay.ms", 500),
];
const MEMBERS: usize = 3;
/// Allows for the expiry of dead members, which takes 45 s in a share group.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The state that the members of one group share.
pub struct Group {
    pub name: String,
    pub protocol: Protocol,
    pub assignor: &'static str,
    pub uses_regex: bool,
    /// The shape of topic `t0`.
    pub base: Topic,
    pub ownership: RefCell<Ownership>,
    /// The member that must leave for good.
    pub leaver: RefCell<Option<String>>,
    pub is_done: Cell<bool>,
}

/// Runs a consumer group and a share or streams group until the run is quiet and both converged.
pub async fn run(cluster: Rc<Cluster>) {
    let second = if cluster.below(3) == 0 { Protocol::Share } else { Protocol::Streams };
    let second = spawn(Class::Latency, run_group(cluster.clone(), second));
    run_group(cluster, Protocol::Consumer).await;
    second.await;
}

async fn run_group(cluster: Rc<Cluster>, protocol: Protocol) {
    let group = Rc::new(Group {
        name: format!("{protocol:?}{}", cluster.process()),
        protocol,
        assignor: if cluster.below(2) == 0 { "uniform" } else { "range" },
        uses_regex: cluster.below(2) == 0,
        base: cluster.plan.topics[0],
        ownership: RefCell::default(),
        leaver: RefCell::default(),
        is_done: Cell::default(),
    });
    let start = |slot| spawn(Class::Latency, run_members(cluster.clone(), group.clone(), slot));
    let members: Vec<_> = (0..MEMBERS).map(start).collect();
    while !cluster.quiet.get() {
        sleep(POLL_INTERVAL).await;
    }
    match group.check_convergence(&cluster).await {
        Ok(()) => cluster.mark("a consumer, share or streams group converged after healing"),
        Err(error) => group.fail(&cluster, error),
    }
    group.is_done.set(true);
    for member in members {
        member.await;
    }
}

impl Group {
    /// Topic `t0`, and a topic that does not exist at first. In a streams group the second is the
    /// changelog, which the broker creates.
    pub fn topics(&self) -> [String; 2] {
        ["t0".to_owned(), format!("{}-topic", self.name)]
    }

    pub fn fail(&self, cluster: &Cluster, what: String) {
        if !self.is_done.replace(true) {
            cluster.violation(format!("group {}: {what}", self.name));
        }
    }

    async fn check_convergence(&self, cluster: &Rc<Cluster>) -> Result<(), String> {
        let mut partitions = self.base.partitions as usize;
        self.converge(MEMBERS, partitions, "healing").await?;
        if self.protocol != Protocol::Streams {
            let [_, added] = self.topics();
            Client::new(cluster).create_topic(&added, Topic { partitions: 2, ..self.base }).await?;
            partitions += 2;
            self.converge(MEMBERS, partitions, "a topic was added").await?;
        }
        let busiest = {
            let views = &self.ownership.borrow().views;
            views.iter().max_by_key(|(_, view)| view.assigned.len()).map(|(id, _)| id.clone())
        };
        self.leaver.replace(busiest);
        self.converge(MEMBERS - 1, partitions, "a member left").await
    }

    /// Waits until all members are in one epoch and have all the partitions or active tasks.
    async fn converge(&self, members: usize, partitions: usize, after: &str) -> Result<(), String> {
        let began = Instant::now();
        while !self.is_done.get() {
            {
                let views = &self.ownership.borrow().views;
                let epochs: BTreeSet<i32> = views.values().map(|view| view.epoch).collect();
                let units = views.values().flat_map(|view| &view.assigned);
                let active: Vec<_> = units.filter(|unit| !unit.is_standby).collect();
                let is_complete = BTreeSet::from_iter(&active).len() == partitions
                    && (active.len() == partitions || self.protocol == Protocol::Share);
                if views.len() == members && epochs.len() == 1 && is_complete {
                    break;
                }
                if began.elapsed() > CONVERGE_TIMEOUT {
                    return Err(format!(
                        "not converged {CONVERGE_TIMEOUT:?} after {after}: {views:?}"
                    ));
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
