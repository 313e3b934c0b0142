//! A cluster client: finds partition leaders through any node, and refreshes them when they change.
//!
//! Like Kafka's clients, it ignores a leader of an older epoch that a node with stale metadata
//! reports.

use super::plan::Topic;
use super::routing::Ports;
use super::topic_kind::TopicKind;
use super::{Cluster, TopicPartition, topics};
use crate::shared::RETRY_PAUSE;
use crate::wire::{Connection, Lost};
use protocol::messages::{InitProducerIdRequest, MetadataRequest, MetadataResponse};
use protocol::{ApiRequest, ErrorCode};
use runtime::time::{sleep, timeout};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

/// The client tries another node after this long without a response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Connections to all nodes, and a cache of partition leaders.
pub struct Client {
    pub cluster: Rc<Cluster>,
    /// The nodes that take requests which any node can serve.
    bootstrap: Vec<usize>,
    /// By node and port.
    connections: BTreeMap<(usize, u16), Connection>,
    pub ports: Ports,
    leaders: BTreeMap<TopicPartition, usize>,
    /// The newest leader epoch seen for each partition.
    pub epochs: BTreeMap<TopicPartition, i32>,
    /// Requests with no response or an inconclusive one. They may still be executed much later.
    pub unanswered: u64,
}

impl Client {
    pub fn new(cluster: &Rc<Cluster>) -> Client {
        Client::with_bootstrap(cluster, (0..cluster.nodes.len()).collect())
    }

    /// A client that may use the shard-direct listener, for requests that go to a partition.
    pub fn for_records(cluster: &Rc<Cluster>) -> Client {
        Client { ports: Ports::draw(cluster), ..Client::new(cluster) }
    }

    /// A new client that bootstraps from only one of this client's nodes.
    pub fn of_one_node(&self) -> Client {
        let node = *self.cluster.pick(&self.bootstrap).expect("at least one node");
        Client::with_bootstrap(&self.cluster, vec![node])
    }

    pub fn with_bootstrap(cluster: &Rc<Cluster>, bootstrap: Vec<usize>) -> Client {
        Client {
            cluster: cluster.clone(),
            bootstrap,
            connections: BTreeMap::new(),
            ports: Ports::default(),
            leaders: BTreeMap::new(),
            epochs: BTreeMap::new(),
            unanswered: 0,
        }
    }

    pub async fn connection(&mut self, node: usize) -> Result<&mut Connection, Lost> {
        let port = self.ports.of(node);
        // A caller that was cancelled has left a response, or half a request, on its connection.
        if !self.connections.get(&(node, port)).is_some_and(Connection::is_idle) {
            self.disconnect(node);
            let address = SocketAddr::new(self.cluster.nodes[node].ip(), port);
            let opened = timeout(REQUEST_TIMEOUT, Connection::open(address)).await;
            let opened = opened.unwrap_or(Err(Lost)).inspect_err(|_| self.ports.unselect(node))?;
            self.connections.insert((node, port), opened);
        }
        self.connections.get_mut(&(node, port)).ok_or(Lost)
    }

    /// Drops a connection that is broken or has responses outstanding.
    pub fn disconnect(&mut self, node: usize) {
        self.connections.remove(&(node, self.ports.of(node)));
    }

    /// Sends a request to a node, and drops the connection on failure.
    pub async fn send_request<R: ApiRequest>(
        &mut self,
        node: usize,
        request: &R,
    ) -> Result<R::Response, Lost> {
        self.call(node, request, REQUEST_TIMEOUT, i16::MAX).await
    }

    /// Like [`Client::send_request`], with this timeout and in `version_max` at most.
    pub async fn call<R: ApiRequest>(
        &mut self,
        node: usize,
        request: &R,
        wait_max: Duration,
        version_max: i16,
    ) -> Result<R::Response, Lost> {
        let cluster = self.cluster.clone();
        let connection = self.connection(node).await?;
        let incarnation = cluster.incarnation(node);
        let response = timeout(wait_max, connection.call_up_to(request, version_max)).await;
        let is_in_flight = response.is_err() && incarnation == cluster.incarnation(node);
        let response = response.unwrap_or(Err(Lost));
        if response.is_err() {
            // A single node has no peer to which it could have forwarded the request.
            self.unanswered += u64::from(is_in_flight || !cluster.plan.is_standalone());
            self.disconnect(node);
        }
        response
    }

    pub fn first_bootstrap_node(&self) -> usize {
        self.bootstrap[0]
    }

    /// Tries random nodes until one responds.
    pub async fn send_to_any<R: ApiRequest>(&mut self, request: &R) -> R::Response {
        loop {
            let node = *self.cluster.pick(&self.bootstrap).expect("at least one node");
            match self.send_request(node, request).await {
                Ok(response) => return response,
                Err(Lost) => sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Sends a request once.
    pub async fn send_to_leader<R: ApiRequest>(
        &mut self,
        at: &TopicPartition,
        request: &R,
    ) -> Result<R::Response, Lost> {
        let leader = self.leader(at).await;
        self.send_request(leader, request).await
    }

    /// Retries a request on any node until it succeeds or fails with a non-retriable error.
    pub async fn until<R: ApiRequest>(
        &mut self,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, Option<ErrorCode>> {
        loop {
            let response = self.send_to_any(request).await;
            match ErrorCode::from_code(code(&response)) {
                Some(ErrorCode::None) => return Ok(response),
                Some(error) if error.is_retriable() => {
                    self.unanswered += u64::from(!self.cluster.plan.is_standalone());
                    sleep(RETRY_PAUSE).await;
                }
                error => return Err(error),
            }
        }
    }

    pub async fn producer_id(&mut self) -> i64 {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_producer_id((-1).into())
            .with_producer_epoch(-1)
            .with_transaction_timeout_ms(60_000);
        loop {
            let response = self.send_to_any(&request).await;
            if response.error_code == 0 {
                return response.producer_id.0;
            }
            self.cluster.mark("a producer id request failed");
            sleep(RETRY_PAUSE).await;
        }
    }

    pub async fn create_topic(&mut self, name: &str, topic: Topic) -> Result<(), String> {
        let mut configs = TopicKind::of(name).configs(&self.cluster.plan, topic);
        configs.extend(super::tiered::configs(&self.cluster.plan, name));
        configs.extend(super::classes::config(&self.cluster.plan, name));
        self.create_configured(name, topic, configs).await
    }

    pub async fn create_configured(
        &mut self,
        name: &str,
        topic: Topic,
        configs: Vec<(&str, String)>,
    ) -> Result<(), String> {
        topics::create(self, name, topic.partitions, topic.replication, configs).await
    }

    /// The metadata of all topics, from any node.
    pub async fn metadata(&mut self) -> MetadataResponse {
        self.send_to_any(&MetadataRequest::default().with_topics(None)).await
    }

    /// Clears the leader cache, so that the next lookup fetches metadata.
    pub fn forget_leaders(&mut self) {
        self.leaders.clear();
    }

    /// The leader of a partition.
    pub async fn leader(&mut self, at: &TopicPartition) -> usize {
        loop {
            if let Some(leader) = self.leaders.get(at) {
                self.ports.select(at, *leader);
                return *leader;
            }
            let response = self.metadata().await;
            self.learn(response);
            if !self.leaders.contains_key(at) {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    fn learn(&mut self, response: MetadataResponse) {
        self.ports.check(&self.cluster, &response);
        for topic in response.topics {
            let name = topic.name.map(|name| name.to_string()).unwrap_or_default();
            for partition in topic.partitions {
                let at = (name.clone(), partition.partition_index);
                let known = self.epochs.entry(at.clone()).or_insert(-1);
                if partition.leader_epoch >= *known
                    && let Some(leader) = self.ports.learn(&at, partition.leader_id.0)
                {
                    *known = partition.leader_epoch;
                    self.leaders.insert(at, leader);
                }
            }
        }
    }
}
