//! Membership changes as faults: partition reassignments, voter removal and addition, and node
//! replacement.
//!
//! They use the Kafka protocol, as an operator would. Each is retried, because nodes are offline
//! and leaders change meanwhile. A change that times out although a majority is available is a
//! failure.

use crate::cluster::{Cluster, bootstrap};
use anyhow::{Result, bail, ensure};
use client::{Assigned, Client, Registered};
use std::time::{Duration, Instant};

/// Replication factor of all topics outside of reassignments.
const REPLICAS: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// Retries until success, or returns the last error on timeout. An attempt that sees progress
/// resets `since`.
pub(crate) fn retry<T>(
    what: &str,
    mut attempt: impl FnMut(&mut Instant) -> Result<T>,
) -> Result<T> {
    let mut since = Instant::now();
    loop {
        match attempt(&mut since) {
            Ok(done) => return Ok(done),
            Err(error) if since.elapsed() > TIMEOUT => {
                bail!("{what}: timed out after {} s: {error:#}", TIMEOUT.as_secs())
            }
            Err(_) => std::thread::sleep(RETRY_BACKOFF),
        }
    }
}

fn id(node: usize) -> i32 {
    i32::try_from(node).unwrap_or(i32::MAX)
}

/// Reassigns every partition as `wanted` specifies and waits for completion.
pub(crate) fn place(bootstrap: &str, wanted: impl Fn(&mut Vec<Assigned>)) -> Result<()> {
    let mut goal: Option<Vec<Assigned>> = None;
    let mut fewest = usize::MAX;
    retry("complete reassignments", |since| {
        let mut client = Client::connect(bootstrap)?;
        let now = client.assignments()?;
        let goal = goal.get_or_insert_with(|| {
            let mut all = now.clone();
            wanted(&mut all);
            all
        });
        let moving = client.reassignments()?;
        if moving.is_empty() {
            let away: Vec<Assigned> = goal.iter().filter(|it| !now.contains(it)).cloned().collect();
            if away.is_empty() {
                return Ok(());
            }
            client.reassign(&away)?;
        }
        if !moving.is_empty() && moving.len() < fewest {
            // Progress extends the timeout: the later in a run, the more data there is to copy.
            (fewest, *since) = (moving.len(), Instant::now());
        }
        bail!("{} partitions are being reassigned", moving.len())
    })
}

impl Cluster {
    fn beside(&self, node: usize) -> String {
        bootstrap(self.nodes.iter().map(|it| it.id).filter(|id| *id != node))
    }

    /// Starts reassigning each partition to two or three random replicas, without waiting.
    pub(crate) fn reassign_randomly(&mut self) {
        let all: Vec<i32> = self.nodes.iter().map(|node| id(node.id)).collect();
        let bootstrap = self.bootstrap();
        let seeded = &mut self.seeded;
        let done = retry("start reassignments", |_| {
            let mut client = Client::connect(&bootstrap)?;
            let mut wanted = client.assignments()?;
            for partition in &mut wanted {
                partition.replicas.clone_from(&all);
                seeded.shuffle(&mut partition.replicas);
                partition.replicas.truncate(seeded.between(2, REPLICAS as u64 + 1) as usize);
            }
            Ok(client.reassign(&wanted)?)
        });
        self.note(done);
    }

    /// Restores three replicas per partition, with preferred leaders spread over all nodes.
    pub(crate) fn restore_replication(&mut self) {
        let nodes = self.nodes.len();
        let done = place(&self.bootstrap(), |wanted| {
            for (first, partition) in wanted.iter_mut().enumerate() {
                let replicas = (first..first + REPLICAS).map(|at| id(at % nodes + 1));
                partition.replicas = replicas.collect();
            }
        });
        self.note(done);
    }

    /// Runs a preferred leader election for every partition.
    pub(crate) fn elect_preferred_leaders(&mut self) {
        let bootstrap = self.bootstrap();
        let done = retry("elect preferred leaders", |_| {
            Ok(Client::connect(&bootstrap)?.elect_preferred()?)
        });
        self.note(done);
    }

    pub(crate) fn remove_voter(&mut self, node: usize) {
        let bootstrap = self.beside(node);
        let done = retry("remove voter", |_| {
            let mut client = Client::connect(&bootstrap)?;
            match client.voters()?.into_iter().find(|voter| voter.id == id(node)) {
                Some(voter) => Ok(client.remove_voter(voter)?),
                None => Ok(()),
            }
        });
        self.note(done);
    }

    pub(crate) fn add_voter(&mut self, node: usize) {
        let bootstrap = self.beside(node);
        let done = retry("add voter", |_| {
            let mut client = Client::connect(&bootstrap)?;
            if client.voters()?.iter().any(|voter| voter.id == id(node)) {
                return Ok(());
            }
            let able = client.observers()?.into_iter().find(|it| it.id == id(node));
            let Some(able) = able else { bail!("node {node} is not a metadata observer") };
            Ok(client.add_voter(able)?)
        });
        self.note(done);
    }

    /// Decommissions a dead node: removes it as a voter, reassigns its replicas and unregisters it.
    pub(crate) fn decommission(&mut self, node: usize) {
        self.remove_voter(node);
        let bootstrap = self.beside(node);
        let nodes = self.nodes.len();
        let moved = place(&bootstrap, |wanted| {
            for partition in wanted {
                partition.replicas.retain(|replica| *replica != id(node));
                let others = (1..=nodes).map(id).filter(|other| *other != id(node));
                let missing = others.filter(|other| !partition.replicas.contains(other));
                let room = REPLICAS.min(nodes - 1) - partition.replicas.len().min(nodes - 1);
                let missing: Vec<i32> = missing.take(room).collect();
                partition.replicas.extend(missing);
            }
        });
        self.note(moved);
        let done = retry("unregister dead node", |_| {
            let mut client = Client::connect(&bootstrap)?;
            let known = client.registered_nodes()?;
            let is_alive = known.contains(&Registered { id: id(node), alive: true });
            ensure!(!is_alive, "node {node} is still considered alive");
            Ok(client.unregister(id(node))?)
        });
        self.note(done);
    }
}
