//! A scripted loss of any two of five nodes, of which the first three are the metadata voters.
//!
//! One survivor is cut off before the loss, so it lacks records and a whole topic. Every acknowledged
//! record is on a survivor or in the bucket by then, and so must be served after the recovery.

use super::super::client::Client;
use super::super::plan::{CLIENT_PORT, Topic};
use super::super::{Cluster, TopicPartition, faults, topics};
use super::records::{self, Acknowledged};
use super::scenario::{placement, within};
use super::{operator, reinstall};
use runtime::time::{sleep, timeout};
use serde_json::{Value, json};
use std::rc::Rc;
use std::time::Duration;

/// The sixth machine joins only if no broker survives.
pub const MACHINES: usize = 6;
pub const NODES: usize = 5;
pub const VOTERS: usize = 3;
const PRIVATE_DIR: &str = "/data/.millrace";
/// Long enough for a node to be fenced, and for all records to be uploaded.
const PAUSE: Duration = Duration::from_secs(12);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The log start offset of every partition.
const TRIMMED: i64 = 1;

const BACKED_UP: &[(&str, &str)] = &[("millrace.backup.interval.ms", "1000")];
const TIERED: &[(&str, &str)] =
    &[("millrace.backup.interval.ms", "1000"), ("remote.storage.enable", "true")];

/// What happens besides the loss.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Course {
    /// The nodes only hang, and resume after the recovery.
    Hung,
    /// The survivors lose power too, and start again.
    PowerCut,
    /// The command is killed and a survivor crashes. The lost nodes return as soon as any survivor
    /// has given them up.
    Interrupted,
    /// The lost nodes are installed again, before or after one command without a client.
    Reinstalled,
}

pub struct Loss {
    pub cluster: Rc<Cluster>,
    pub lost: [usize; 2],
    pub has_dedicated_controllers: bool,
    pub course: Course,
}

impl Loss {
    /// Runs on a cluster that has not started.
    pub async fn run(self) -> Result<(), String> {
        let (cluster, acknowledged) = (&self.cluster, Acknowledged::default());
        within(cluster, "prepare", self.prepare(&acknowledged)).await??;
        self.lose().await;
        if self.course == Course::Reinstalled {
            return self.reinstall(&acknowledged).await;
        }
        if self.course == Course::Interrupted {
            within(cluster, "begin a recovery", self.interrupt()).await?;
        }
        within(cluster, "recover", self.recover()).await?;
        within(cluster, "check the records", self.check(&acknowledged)).await??;
        within(cluster, "reject the lost nodes", self.check_lost_nodes_stay_out()).await??;
        self.restart_survivors().await;
        within(cluster, "check the records after a restart", self.check(&acknowledged)).await?
    }

    async fn reinstall(&self, acknowledged: &Acknowledged) -> Result<(), String> {
        let (cluster, start) = (&self.cluster, |node| self.start(node));
        let (early, late): (Vec<usize>, Vec<usize>) =
            self.lost.iter().partition(|_| cluster.below(2) == 0);
        for node in self.lost {
            cluster.nodes[node].ended().await;
            reinstall::wipe(cluster, node);
        }
        early.iter().copied().for_each(start);
        sleep(PAUSE).await;
        if let Some(node) = early.iter().find(|node| cluster.is_ready(**node)) {
            return Err(format!("empty node {node} has joined before the recovery"));
        }
        within(cluster, "recover", self.recover_through_files()).await?;
        late.iter().copied().for_each(start);
        let (all, mut client) =
            ([self.survivors(), self.lost.to_vec()].concat(), self.client(self.survivors()));
        reinstall::crash_one(cluster, &all, start).await;
        reinstall::wait_until_joined(&mut client, &all, |voters| voters == VOTERS).await?;
        within(cluster, "check the records", self.check(acknowledged)).await??;
        reinstall::remove_and_reinstall(&mut client, self.lost[0], &self.survivors(), start)
            .await?;
        within(cluster, "check the records after a removal", self.check(acknowledged)).await?
    }

    /// Executes one plan. If its response is late, a node that has rejoined shows its success.
    async fn recover_through_files(&self) {
        let asked = *self.cluster.pick(&self.survivors()).expect("three nodes survive");
        let has_joined =
            |node: &usize| self.cluster.nodes[*node].is_running() && self.cluster.is_ready(*node);
        while !self.lost.iter().any(has_joined) {
            if let token @ Value::Number(_) = self.request(asked, Value::Null).await["token"].take()
                && !self.request(asked, token).await["electing"].is_null()
            {
                return;
            }
        }
    }

    fn is_broker(&self, node: usize) -> bool {
        node >= VOTERS || !self.has_dedicated_controllers
    }

    fn replication(&self) -> i16 {
        if self.has_dedicated_controllers { 2 } else { 3 }
    }

    fn loses_quorum(&self) -> bool {
        self.lost.iter().all(|node| *node < VOTERS)
    }

    fn survivors(&self) -> Vec<usize> {
        let mut nodes = Vec::from_iter((0..NODES).filter(|node| !self.lost.contains(node)));
        if !nodes.iter().any(|node| self.is_broker(*node)) {
            nodes.push(NODES);
        }
        nodes
    }

    fn client(&self, nodes: impl IntoIterator<Item = usize>) -> Client {
        let brokers = nodes.into_iter().filter(|node| self.is_broker(*node));
        Client::with_bootstrap(&self.cluster, brokers.collect())
    }

    fn start(&self, node: usize) {
        let listener = format!("PLAINTEXT://{}:{CLIENT_PORT}", self.cluster.nodes[node].ip());
        self.cluster.start_with(node, |properties| match self.is_broker(node) {
            true => properties,
            false => properties
                .replace("broker,controller", "controller")
                .replace(&format!("advertised.listeners={listener}\n"), "")
                .replace(&format!("{listener},"), ""),
        });
    }

    async fn prepare(&self, acknowledged: &Acknowledged) -> Result<(), String> {
        (0..NODES).for_each(|node| self.start(node));
        sleep(PAUSE).await;
        let mut client = self.client(0..NODES);
        let replication = self.replication();
        if !self.survivors().contains(&NODES) {
            let on_all = [("min.insync.replicas", &*replication.to_string())];
            create(&mut client, "on-all", replication, &on_all).await?;
        }
        for (name, configs) in [("backed-up", BACKED_UP), ("in-tier", TIERED)] {
            create(&mut client, name, replication, configs).await?;
            create(&mut client, &format!("{name}-once"), 1, configs).await?;
        }
        sleep(PAUSE).await;
        for at in placement(&mut client).await.keys() {
            write_some(&mut client, acknowledged, at).await;
        }
        sleep(PAUSE).await;

        // With dedicated controllers, a partition cannot spare either of its two replicas.
        let mut spared = self.survivors();
        spared.retain(|node| *node < VOTERS || !self.has_dedicated_controllers);
        let lagging = *self.cluster.pick(&spared).expect("a voter survives");
        faults::isolate(&self.cluster, lagging);
        sleep(PAUSE).await;
        let mut client = self.client((0..NODES).filter(|node| *node != lagging));
        create(&mut client, "late", 1, BACKED_UP).await?;
        sleep(PAUSE).await;
        for (at, replicas) in placement(&mut client).await {
            if at.0 != "on-all" && replicas != [lagging] {
                write_some(&mut client, acknowledged, &at).await;
            }
        }
        sleep(PAUSE).await;
        Ok(())
    }

    async fn lose(&self) {
        let cluster = &self.cluster;
        for node in self.lost.map(|node| &cluster.nodes[node]) {
            if self.course == Course::Hung { node.pause() } else { node.power_cut() }
        }
        if self.loses_quorum() {
            raft_group::observer::observe(None);
        }
        faults::clear_faults(cluster);
        if self.survivors().contains(&NODES) {
            self.start(NODES);
        }
        if self.course == Course::PowerCut {
            self.restart_survivors().await;
        }
    }

    async fn restart_survivors(&self) {
        let nodes = &self.cluster.nodes;
        self.survivors().into_iter().for_each(|node| nodes[node].power_cut());
        for node in self.survivors() {
            nodes[node].ended().await;
            self.start(node);
        }
    }

    /// Gets a plan, and abandons its execution while a survivor crashes.
    async fn interrupt(&self) {
        let (cluster, survivors) = (&self.cluster, self.survivors());
        let any = || *cluster.pick(&survivors).expect("three nodes survive");
        // The first survivor becomes the voter of a rebuilt quorum.
        let (asked, victim) = (any(), if cluster.below(2) == 0 { survivors[0] } else { any() });
        let (mut client, mut token) = (self.client(self.survivors()), Value::Null);
        while self.loses_quorum() && token.is_null() {
            token = self.request(asked, Value::Null).await["token"].take();
        }
        while !self.loses_quorum() && operator::ask(&mut client, &self.lost, false).await.0 != 0 {
            sleep(POLL_INTERVAL).await;
        }
        let node = &cluster.nodes[victim];
        node.crash_at_disk_operation(1 + cluster.below(30), faults::any_crash(cluster));
        let command = async {
            match self.loses_quorum() {
                true => self.request(asked, token).await,
                false => operator::recover_with(client, &self.lost).await,
            }
        };
        let _ = timeout(Duration::from_millis(1 + cluster.below(600)), command).await;
        if timeout(PAUSE, node.ended()).await.is_err() {
            node.kill();
            node.ended().await;
        }
        if survivors.iter().any(|node| self.read(*node, "given-up").is_some()) {
            self.lost.into_iter().for_each(|node| self.start(node));
            cluster.mark("lost voters returned during a recovery");
            sleep(PAUSE).await;
        }
        self.start(victim);
    }

    fn read(&self, node: usize, file: &str) -> Option<Vec<u8>> {
        self.cluster.nodes[node].with_disk(|disk| disk.read(format!("{PRIVATE_DIR}/{file}")))
    }

    /// Writes a request file as the command does. A node that sees none down does not respond.
    async fn request(&self, node: usize, token: Value) -> Value {
        let (cluster, path) = (&self.cluster, format!("{PRIVATE_DIR}/recovery-request"));
        let (id, lost_nodes) = (cluster.value(), self.lost.map(|node| node + 1));
        let body =
            json!({ "id": id, "lost_nodes": lost_nodes, "token": token, "recreates_empty": true })
                .to_string();
        cluster.nodes[node].with_disk(|disk| disk.put(path, body.as_bytes())).expect("it has room");
        let response = timeout(PAUSE, async {
            loop {
                sleep(POLL_INTERVAL).await;
                let bytes = self.read(node, "recovery-response").unwrap_or_default();
                let response: Value = serde_json::from_slice(&bytes).unwrap_or_default();
                if response["id"] == id {
                    cluster.last_missing.replace(response.to_string());
                    return response;
                }
            }
        });
        response.await.unwrap_or_default()
    }

    /// Repeats the command until it succeeds.
    async fn recover(&self) {
        loop {
            let asked = *self.cluster.pick(&self.survivors()).expect("three nodes survive");
            if self.loses_quorum()
                && let token @ Value::Number(_) =
                    self.request(asked, Value::Null).await["token"].take()
            {
                self.request(asked, token).await;
            }
            let command = operator::recover_with(self.client(self.survivors()), &self.lost);
            if timeout(2 * PAUSE, command).await.is_ok() {
                return;
            }
        }
    }

    /// Every survivor runs, and every partition has its replicas and records, and takes more.
    async fn check(&self, acknowledged: &Acknowledged) -> Result<(), String> {
        let (cluster, mut client) = (&self.cluster, self.client(self.survivors()));
        let is_reinstalled = self.course == Course::Reinstalled;
        let brokers = match is_reinstalled {
            true => self.replication() as usize,
            false => self.survivors().into_iter().filter(|node| self.is_broker(*node)).count(),
        };
        for at in acknowledged.partitions() {
            let wanted = if at.0 == "late" || at.0.ends_with("-once") { 1 } else { brokers };
            loop {
                let replicas = placement(&mut client).await.remove(&at).unwrap_or_default();
                cluster.last_missing.replace(format!("{at:?} is on {replicas:?}"));
                let has_left = is_reinstalled || !replicas.iter().any(|it| self.lost.contains(it));
                if replicas.len() == wanted && has_left {
                    break;
                }
                sleep(POLL_INTERVAL).await;
            }
            let before = acknowledged.of(&at);
            // It would lack the replicas for `min.insync.replicas`.
            if at.0 != "on-all" || brokers > 1 {
                acknowledged.write(&mut client, &at).await;
            }
            let now = records::read_from(&mut client, &at, TRIMMED).await;
            let mut kept = before.range(TRIMMED..);
            if let Some((offset, _)) = kept.find(|it| now.get(it.0).map(|it| &it.0) != Some(it.1)) {
                return Err(format!("{at:?} has lost offset {offset}"));
            }
            let start = topics::delete_before(&mut client, &at, 0).await;
            if start != Ok(TRIMMED) {
                return Err(format!("{at:?} starts at {start:?}"));
            }
        }
        while !self.survivors().into_iter().all(|node| cluster.is_ready(node)) {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn check_lost_nodes_stay_out(&self) -> Result<(), String> {
        let cluster = &self.cluster;
        for node in self.lost {
            match self.course {
                Course::Hung => cluster.nodes[node].resume(),
                _ if cluster.incarnation(node) > 1 => {}
                _ => self.start(node),
            }
        }
        super::scenario::expect_expelled(cluster, &self.lost).await
    }
}

async fn create(
    client: &mut Client,
    name: &str,
    replication: i16,
    configs: &[(&str, &str)],
) -> Result<(), String> {
    let configs = configs.iter().chain(&[("retention.ms", "-1")]);
    let configs = configs.map(|(key, value)| (*key, (*value).to_owned())).collect();
    client.create_configured(name, Topic { partitions: NODES as i32, replication }, configs).await
}

async fn write_some(client: &mut Client, acknowledged: &Acknowledged, at: &TopicPartition) {
    for _ in 0..3 {
        acknowledged.write(client, at).await;
    }
    topics::delete_before(client, at, TRIMMED).await.expect("the offset exists");
}
