//! The machines of the scenario, its producers, and what the operator sees of the cluster.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use protocol::ErrorCode;
use protocol::messages::{BrokerId, ListPartitionReassignmentsRequest, UnregisterBrokerRequest};
use protocol::recovery::for_good;
use runtime::task::{Class, Task, spawn};
use runtime::time::{sleep, timeout};

use crate::cluster::client::Client;
use crate::cluster::lost_replicas::records::Acknowledged;
use crate::cluster::lost_replicas::{operator, reinstall};
use crate::cluster::{Cluster, TopicPartition, reassign, topics};

const STEP_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const WRITE_PAUSE_MS_MAX: u64 = 400;

/// The role of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Machine {
    /// It has no data, and the cluster does not expect it.
    Spare,
    /// Its node belongs to the cluster, or is joining.
    Member,
    /// Its node was given up, and its disk is empty.
    Lost,
}

/// One partition, with nodes by index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replicas {
    pub leader: Option<usize>,
    /// Includes those that a reassignment adds or removes.
    pub all: Vec<usize>,
    pub in_sync: Vec<usize>,
    pub is_moving: bool,
}

pub struct Fleet {
    pub cluster: Rc<Cluster>,
    pub machines: Vec<Machine>,
    pub racks: Vec<Option<u64>>,
    pub acknowledged: Acknowledged,
    /// One for each partition.
    pub producers: Vec<Task<()>>,
    pub topics: usize,
    pub has_lost_any: bool,
    properties: &'static str,
}

impl Fleet {
    /// Starts a cluster on the first `nodes` machines, with these further properties.
    pub async fn start(
        cluster: &Rc<Cluster>,
        nodes: usize,
        racks: Vec<Option<u64>>,
        properties: &'static str,
    ) -> Result<Fleet, String> {
        let mut fleet = Fleet {
            cluster: cluster.clone(),
            machines: vec![Machine::Spare; cluster.nodes.len()],
            racks,
            acknowledged: Acknowledged::default(),
            producers: Vec::new(),
            topics: 0,
            has_lost_any: false,
            properties,
        };
        fleet.start_all(nodes);
        fleet.wait_for("the first start", async || fleet.present().len() == nodes).await?;
        Ok(fleet)
    }

    /// Starts a node on the machine's disk as it is.
    pub fn start_node(&mut self, node: usize) {
        let rack = self.racks[node].map(|it| format!("broker.rack=r{it}\n")).unwrap_or_default();
        self.cluster.start_with(node, |text| text + &rack + self.properties);
        self.machines[node] = Machine::Member;
    }

    /// Starts the members and the lost nodes, and spare machines until there are `nodes_min` nodes.
    pub fn start_all(&mut self, nodes_min: usize) {
        for node in self.those(|node| self.machines[node] != Machine::Spare) {
            if !self.cluster.nodes[node].is_running() {
                self.start_node(node);
            }
        }
        for node in self.with_role(Machine::Spare) {
            if self.with_role(Machine::Member).len() < nodes_min {
                self.start_node(node);
            }
        }
    }

    pub async fn stop(&self, node: usize, is_clean: bool) {
        let handle = &self.cluster.nodes[node];
        if is_clean {
            handle.stop()
        } else {
            handle.crash(self.cluster.plan.worst_crash())
        }
        handle.ended().await;
        self.cluster.crashes.update(|count| count + 1);
    }

    /// Destroys a node's disk, and gives the node up as `millrace cluster recover` does.
    pub async fn lose(&mut self, node: usize) -> Result<(), String> {
        if self.cluster.nodes[node].is_running() {
            self.stop(node, false).await;
        }
        reinstall::wipe(&self.cluster, node);
        self.machines[node] = Machine::Lost;
        self.has_lost_any = true;
        self.within("a recovery", operator::recover_with(self.client(), &[node])).await.map(drop)
    }

    /// Unregisters a broker once it is fenced, and bars its directory.
    pub async fn remove_for_good(&self, node: usize) -> Result<(), String> {
        let request =
            for_good(UnregisterBrokerRequest::default().with_broker_id(BrokerId(node as i32 + 1)));
        let gone = [ErrorCode::None, ErrorCode::BrokerIdNotRegistered].map(|code| code.code());
        let is_gone = async || gone.contains(&self.client().send_to_any(&request).await.error_code);
        self.wait_for("a removal", is_gone).await
    }

    pub fn those(&self, is_chosen: impl Fn(usize) -> bool) -> Vec<usize> {
        (0..self.machines.len()).filter(|node| is_chosen(*node)).collect()
    }

    pub fn with_role(&self, role: Machine) -> Vec<usize> {
        self.those(|node| self.machines[node] == role)
    }

    /// The nodes that serve.
    pub fn present(&self) -> Vec<usize> {
        self.those(|node| self.cluster.nodes[node].is_running() && self.cluster.is_ready(node))
    }

    pub fn client(&self) -> Client {
        Client::with_bootstrap(&self.cluster, self.present())
    }

    /// Creates a topic, and keeps writing to it. Returns its first partition.
    pub async fn create_topic(
        &mut self,
        partitions: i32,
        factor: usize,
    ) -> Result<TopicPartition, String> {
        let name = format!("topic{}", self.topics);
        self.topics += 1;
        let configs = vec![("internal.segment.bytes", self.cluster.plan.segment_bytes.to_string())];
        let mut client = self.client();
        let created = topics::create(&mut client, &name, partitions, factor as i16, configs);
        self.within("the creation of a topic", created).await??;

        for index in 0..partitions {
            let produce =
                produce(self.cluster.clone(), self.acknowledged.clone(), (name.clone(), index));
            self.producers.push(spawn(Class::Latency, produce));
        }
        Ok((name, 0))
    }

    /// Requests a reassignment until a node responds. Returns whether it was accepted.
    pub async fn reassign(&self, at: &TopicPartition, to: &[usize]) -> bool {
        let list = to.iter().map(|node| BrokerId(*node as i32 + 1)).collect();
        let code = reassign::send_request(&mut self.client(), at, Some(list)).await;
        code == Some(ErrorCode::None)
    }

    /// The partitions as one node sees them.
    pub async fn view_of(&self, node: usize) -> BTreeMap<TopicPartition, Replicas> {
        let mut client = Client::with_bootstrap(&self.cluster, vec![node]);
        let request = ListPartitionReassignmentsRequest::default().with_topics(None);
        let moving = client.send_to_any(&request).await.topics;
        let indexes = |ids: &[BrokerId]| Vec::from_iter(ids.iter().map(|id| id.0 as usize - 1));

        let mut view = BTreeMap::new();
        for topic in client.metadata().await.topics {
            let name = topic.name.expect("all topics were requested");
            let moving = moving.iter().filter(|it| it.name == name).flat_map(|it| &it.partitions);
            for partition in topic.partitions {
                let index = partition.partition_index;
                let replicas = Replicas {
                    leader: usize::try_from(partition.leader_id.0 - 1).ok(),
                    all: indexes(&partition.replica_nodes),
                    in_sync: indexes(&partition.isr_nodes),
                    is_moving: moving.clone().any(|it| it.partition_index == index),
                };
                view.insert((name.to_string(), index), replicas);
            }
        }
        view
    }

    /// The partitions as the leader of the metadata sees them.
    pub async fn view(&self) -> BTreeMap<TopicPartition, Replicas> {
        self.view_of(self.metadata_leader().await).await
    }

    pub async fn metadata_leader(&self) -> usize {
        loop {
            let node = *self.cluster.pick(&self.present()).expect("a majority is present");
            if let Ok(quorum) = crate::cluster::voters::describe(&mut self.client(), node).await
                && let Ok(leader) = usize::try_from(quorum.leader_id.0 - 1)
                && self.present().contains(&leader)
            {
                return leader;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    pub async fn within<T>(&self, what: &str, step: impl Future<Output = T>) -> Result<T, String> {
        timeout(STEP_TIMEOUT, step).await.map_err(|_| {
            let (missing, present) = (self.cluster.last_missing.take(), self.present());
            format!(
                "{what} did not end in {STEP_TIMEOUT:?}, with {present:?} of {:?}: {missing}",
                self.machines
            )
        })
    }

    pub async fn wait_for(
        &self,
        what: &str,
        is_done: impl AsyncFn() -> bool,
    ) -> Result<(), String> {
        let done = async {
            while !is_done().await {
                sleep(POLL_INTERVAL).await;
            }
        };
        self.within(what, done).await
    }

    /// Waits until a partition has these replicas, in this order.
    pub async fn wait_for_replicas(&self, at: &TopicPartition, to: &[usize]) -> Result<(), String> {
        let has_ended = async || {
            let now = self.view().await.remove(at);
            self.cluster.last_missing.replace(format!("{at:?} is {now:?}, not on {to:?}"));
            now.is_some_and(|it| it.all == to && !it.is_moving)
        };
        self.wait_for("a reassignment", has_ended).await
    }
}

async fn produce(cluster: Rc<Cluster>, acknowledged: Acknowledged, at: TopicPartition) {
    let mut client = Client::new(&cluster);
    loop {
        acknowledged.write(&mut client, &at).await;
        cluster.acknowledged.update(|count| count + 1);
        sleep(Duration::from_millis(cluster.below(WRITE_PAUSE_MS_MAX))).await;
    }
}
