//! Blocking requests to prepare a run: create a topic, wait for it, get a producer id.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{
    ApiVersionsRequest, CreatePartitionsRequest, CreateTopicsRequest, FindCoordinatorRequest,
    InitProducerIdRequest, MetadataRequest, TopicName,
};
use protocol::{ApiRequest, StrBytes};

const TOPIC_ALREADY_EXISTS: i16 = 36;
const INVALID_REPLICATION_FACTOR: i16 = 38;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;

/// Maximum number of partitions created by one request.
const NEW_PARTITIONS_MAX: i32 = 2_500;
/// With thousands of partitions, Kafka takes minutes on a small CPU.
const LEADERS_WITHIN: Duration = Duration::from_secs(900);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Admin {
    stream: TcpStream,
    /// Connections to other nodes, for partitions that the first node does not lead.
    others: BTreeMap<SocketAddr, Admin>,
}

/// A partition as described by its topic's metadata.
#[derive(Clone, Debug)]
pub struct PartitionState {
    pub partition: i32,
    pub leader: i32,
    /// The leader is the first replica.
    pub is_preferred: bool,
    pub in_sync: usize,
}

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// The address of a host, IPv4 if it has one: brokers often listen on no other.
pub fn resolve(host: &str, port: i32) -> Result<SocketAddr> {
    let found = (host, u16::try_from(port)?).to_socket_addrs().ok();
    let address = found.and_then(|all| all.min_by_key(SocketAddr::is_ipv6));
    address.with_context(|| format!("cannot resolve the host {host:?}"))
}

impl Admin {
    pub fn connect(address: SocketAddr) -> Result<Admin> {
        Ok(Admin { stream: open(address)?, others: BTreeMap::new() })
    }

    /// A connection on which each response must arrive within `timeout`.
    pub fn connect_within(address: SocketAddr, timeout: Duration) -> Result<Admin> {
        let admin = Admin::connect(address)?;
        admin.stream.set_read_timeout(Some(timeout))?;
        Ok(admin)
    }

    /// Connects as soon as the broker responds to ApiVersions.
    pub fn connect_when_ready(address: SocketAddr, limit: Duration) -> Result<Admin> {
        let start = Instant::now();
        loop {
            let attempt = Admin::connect(address).and_then(|mut admin| {
                admin.call(0, &ApiVersionsRequest::default())?;
                Ok(admin)
            });
            match attempt {
                Ok(admin) => return Ok(admin),
                Err(_) if start.elapsed() < limit => std::thread::sleep(Duration::from_millis(1)),
                Err(e) => return Err(e.context(format!("no response from {address}"))),
            }
        }
    }

    /// Sends a frame without waiting for its response.
    pub(super) fn send(&mut self, frame: &[u8]) -> Result<()> {
        Ok(self.stream.write_all(frame)?)
    }

    pub(super) fn receive(&mut self) -> Result<Bytes> {
        read_frame(&mut self.stream)
    }

    pub fn call<T: ApiRequest>(&mut self, version: i16, request: &T) -> Result<T::Response> {
        let header = super::header::header(T::API, version, 1);
        self.stream.write_all(&protocol::encode_request(&header, request)?)?;
        let frame = read_frame(&mut self.stream)?;
        let (_, response) = protocol::decode_response::<T::Response>(frame, version)?;
        Ok(response)
    }

    /// Client addresses of the nodes by their ids.
    pub fn brokers(&mut self) -> Result<BTreeMap<i32, SocketAddr>> {
        let request = MetadataRequest::default().with_topics(Some(vec![]));
        let response = self.call(4, &request)?;
        let brokers = response.brokers.iter();
        brokers.map(|b| Ok((b.node_id.0, resolve(&b.host, b.port)?))).collect()
    }

    pub fn topic_names(&mut self) -> Result<Vec<String>> {
        let topics = self.call(4, &MetadataRequest::default().with_topics(None))?.topics;
        Ok(topics
            .iter()
            .filter_map(|topic| Some(topic.name.as_ref()?.as_str().to_owned()))
            .collect())
    }

    /// Every partition of the topic that has a leader.
    pub fn placed(&mut self, topic: &str) -> Result<Vec<PartitionState>> {
        let asked = MetadataRequestTopic::default().with_name(Some(TopicName(text(topic))));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![asked]))
            .with_allow_auto_topic_creation(false);
        let response = self.call(4, &request)?;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let led = partitions.filter(|p| p.error_code == 0 && p.leader_id.0 >= 0);
        let placed = led.map(|p| PartitionState {
            partition: p.partition_index,
            leader: p.leader_id.0,
            is_preferred: p.replica_nodes.first() == Some(&p.leader_id),
            in_sync: p.isr_nodes.len(),
        });
        Ok(placed.collect())
    }

    /// Partitions of a topic by the address of the node that leads them.
    pub fn leaders(&mut self, topic: &str) -> Result<BTreeMap<SocketAddr, Vec<i32>>> {
        let brokers = self.brokers()?;
        let mut by_leader: BTreeMap<SocketAddr, Vec<i32>> = BTreeMap::new();
        for placed in self.placed(topic)? {
            let leader =
                brokers.get(&placed.leader).context("the leader is not in the broker list")?;
            by_leader.entry(*leader).or_default().push(placed.partition);
        }
        Ok(by_leader)
    }

    /// Creates a topic as soon as there are enough nodes; an existing topic is not an error. Kafka
    /// creates at most a few thousand partitions per request, so larger topics grow in steps.
    pub fn create_topic(
        &mut self,
        topic: &str,
        partitions: i32,
        replicas: u16,
        configs: &[(&str, &str)],
    ) -> Result<()> {
        let config = |(name, value): &(&str, &str)| {
            CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
        };
        let wanted = CreatableTopic::default()
            .with_name(TopicName(text(topic)))
            .with_num_partitions(partitions.min(NEW_PARTITIONS_MAX))
            .with_replication_factor(replicas.try_into()?)
            .with_configs(configs.iter().map(config).collect());
        let request =
            CreateTopicsRequest::default().with_topics(vec![wanted]).with_timeout_ms(120_000);
        let start = Instant::now();
        loop {
            let created = self.call(4, &request)?.topics.pop().context("empty response")?;
            match created.error_code {
                0 | TOPIC_ALREADY_EXISTS => break,
                INVALID_REPLICATION_FACTOR if start.elapsed() < Duration::from_secs(60) => {
                    std::thread::sleep(Duration::from_millis(5));
                }
                code => bail!("creating {topic}: error {code} {:?}", created.error_message),
            }
        }
        let mut count = partitions.min(NEW_PARTITIONS_MAX);
        while count < partitions {
            self.wait_for_leaders(topic, count)?;
            count = partitions.min(count + NEW_PARTITIONS_MAX);
            let grown = CreatePartitionsTopic::default()
                .with_name(TopicName(text(topic)))
                .with_count(count)
                .with_assignments(None);
            let request = CreatePartitionsRequest::default()
                .with_topics(vec![grown])
                .with_timeout_ms(120_000);
            let grown = self.call(2, &request)?.results.pop().context("empty response")?;
            if grown.error_code != 0 {
                bail!("growing {topic}: error {} {:?}", grown.error_code, grown.error_message);
            }
        }
        Ok(())
    }

    /// Waits until every partition of the topic has a leader.
    pub fn wait_for_leaders(&mut self, topic: &str, partitions: i32) -> Result<()> {
        let start = Instant::now();
        loop {
            if self.placed(topic)?.len() == partitions as usize {
                return Ok(());
            }
            if start.elapsed() > LEADERS_WITHIN {
                bail!("{topic} still lacks leaders for some of its {partitions} partitions");
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Waits until all partitions are led by their preferred replicas, for `limit` at most.
    pub fn wait_for_preferred(&mut self, topic: &str, limit: Duration) -> Result<()> {
        let start = Instant::now();
        while start.elapsed() < limit && !self.placed(topic)?.iter().all(|it| it.is_preferred) {
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }

    /// The address of a group's coordinator, once it has one.
    pub fn coordinator(&mut self, group: &str) -> Result<SocketAddr> {
        let request = FindCoordinatorRequest::default().with_key(text(group));
        let deadline = Instant::now() + LEADERS_WITHIN;
        while Instant::now() < deadline {
            let found = self.call(3, &request)?;
            if found.error_code == 0 {
                return Ok(format!("{}:{}", found.host, found.port).parse()?);
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        bail!("group {group} has no coordinator")
    }

    /// A fresh idempotent producer id with its epoch.
    pub fn init_producer_id(&mut self) -> Result<(i64, i16)> {
        let start = Instant::now();
        loop {
            let request = InitProducerIdRequest::default()
                .with_transactional_id(None)
                .with_transaction_timeout_ms(60_000);
            let response = self.call(0, &request)?;
            if response.error_code == 0 {
                return Ok((response.producer_id.0, response.producer_epoch));
            }
            if start.elapsed() > Duration::from_secs(30) {
                bail!("InitProducerId: error {}", response.error_code);
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Repeats `attempt` on whichever node leads the partition, until it returns a value instead of
    /// an error code.
    pub(super) fn retry_on_leader<T>(
        &mut self,
        topic: &str,
        partition: i32,
        limit: Duration,
        mut attempt: impl FnMut(&mut Admin) -> Result<Result<T, i16>>,
    ) -> Result<T> {
        let start = Instant::now();
        let mut leader = None;
        loop {
            let node = match leader {
                None => &mut *self,
                Some(leader) => match self.others.entry(leader) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => new.insert(Admin::connect(leader)?),
                },
            };
            let error = match attempt(node)? {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            if start.elapsed() > limit {
                bail!("{topic}-{partition} still has error {error} after {limit:?}");
            }
            if error == NOT_LEADER_OR_FOLLOWER || error == UNKNOWN_TOPIC_OR_PARTITION {
                let found = self.leaders(topic)?;
                let mut found = found.into_iter().filter(|(_, led)| led.contains(&partition));
                leader = found.next().map(|(address, _)| address);
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

fn open(address: SocketAddr) -> Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)
        .with_context(|| format!("cannot connect to {address}"))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(Duration::from_secs(300)))?;
    Ok(stream)
}

fn read_frame(stream: &mut TcpStream) -> Result<Bytes> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).context("the broker sent no response")?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame)?;
    Ok(frame.into())
}
