//! The client: discovers a cluster's nodes from any one of them and follows membership changes.
//!
//! After a connection breaks, the next request connects to any known node that responds. Requests
//! that are safe to repeat are retried for [`RETRY_TIMEOUT`].

use crate::advertised;
use crate::connection::Connection;
use crate::error::ClientError;
use crate::security::Security;
use crate::transport::Transport;
use crate::unix::node_address;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use protocol::messages::{FindCoordinatorRequest, MetadataRequest, MetadataResponse, TopicName};
use protocol::wire::STRING_BYTES_MAX;
use protocol::{ApiRequest, ErrorCode, StrBytes};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Long enough for a topic to be created, a coordinator to load or a node to restart.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;

pub struct Client {
    /// The addresses that the caller gave; nodes may advertise different ones.
    pub(crate) bootstrap: Vec<String>,
    /// The address used for requests that any node can serve.
    pub(crate) home: String,
    /// Connections by address; a broken one is replaced on its next use.
    pub(crate) connections: BTreeMap<String, Connection>,
    /// Node id to address, from the last metadata.
    addresses: BTreeMap<i32, String>,
    security: Security,
}

impl Client {
    /// Connects to the first of the comma-separated addresses that responds. Each is `host:port` or
    /// `unix:/path`.
    pub fn connect(bootstrap: &str) -> Result<Self, ClientError> {
        Self::connect_with(bootstrap, &Security::default())
    }

    /// Like [`Self::connect`], with TLS and a login on every connection as `security` says.
    pub fn connect_with(bootstrap: &str, security: &Security) -> Result<Self, ClientError> {
        let addresses = bootstrap.split(',').map(str::trim).filter(|address| !address.is_empty());
        let addresses: Vec<String> = addresses.map(str::to_owned).collect();
        if addresses.is_empty() {
            return Err(ClientError::Address { address: bootstrap.to_owned() });
        }
        let (home, connection) = crate::bootstrap::open_any(&addresses, security)?;
        Ok(Self {
            home: home.clone(),
            connections: BTreeMap::from([(home, connection)]),
            addresses: BTreeMap::new(),
            bootstrap: addresses,
            security: security.clone(),
        })
    }

    /// A client whose requests travel through `transport` instead of sockets.
    pub fn connect_through(transport: Arc<dyn Transport>) -> Result<Self, ClientError> {
        let bootstrap = transport.bootstrap().to_owned();
        Self::connect_with(
            &bootstrap,
            &Security { transport: Some(transport), ..Default::default() },
        )
    }

    /// The settings that this client's connections use.
    pub fn security(&self) -> &Security {
        &self.security
    }

    /// The id of the cluster, if it has one.
    pub fn cluster_id(&mut self) -> Result<Option<String>, ClientError> {
        Ok(advertised::cluster_id(self.any()?)?.map(|id| id.to_string()))
    }

    /// A connection to any node: the same node until its connection breaks, then the first other
    /// node that responds.
    pub(crate) fn any(&mut self) -> Result<&mut Connection, ClientError> {
        if self.connections.get(&self.home).is_none_or(Connection::is_broken) {
            let known = self.bootstrap.iter().chain(self.addresses.values());
            let others: Vec<String> =
                known.filter(|address| **address != self.home).cloned().collect();
            if let Some(other) = others.into_iter().find(|address| self.at(address).is_ok()) {
                self.home = other;
            }
        }
        self.at(&self.home.clone())
    }

    pub(crate) fn node(&mut self, id: i32) -> Result<&mut Connection, ClientError> {
        match self.addresses.get(&id).cloned() {
            Some(address) => self.advertised(&address),
            None => self.any(),
        }
    }

    /// A connection to an address that the cluster gave for one of its nodes.
    fn advertised(&mut self, address: &str) -> Result<&mut Connection, ClientError> {
        let is_open = self.connections.get(address).is_some_and(|open| !open.is_broken());
        let is_in_process = self.security.transport.is_some();
        if is_open || is_in_process || self.bootstrap.iter().any(|given| given == address) {
            return self.at(address);
        }
        let reached = self.at(address).and_then(advertised::cluster_id);
        let home = self.connections.get_mut(&self.home).filter(|home| !home.is_broken());
        let expected = home.and_then(|home| advertised::cluster_id(home).ok());
        if let Err(error) = advertised::diagnose(address, reached, &self.home, expected) {
            self.connections.remove(address);
            return Err(error);
        }
        self.at(address)
    }

    fn at(&mut self, address: &str) -> Result<&mut Connection, ClientError> {
        if self.connections.get(address).is_none_or(Connection::is_broken) {
            if self.security.credentials.is_none()
                && self.connections.get(address).is_some_and(Connection::broke_at_start)
            {
                let probe = Connection::open_with(address, &self.security)?;
                crate::login::check_not_required(probe, address)?;
            }
            self.connections
                .insert(address.to_owned(), Connection::open_with(address, &self.security)?);
        }
        Ok(self.connections.get_mut(address).expect("inserted above"))
    }

    /// Sends a request to any node and retries on connection loss. The request must be idempotent.
    pub(crate) fn ask<T: ApiRequest>(&mut self, request: &T) -> Result<T::Response, ClientError> {
        retry(|| self.any()?.call(request))
    }

    /// Metadata of all topics.
    pub(crate) fn metadata(&mut self) -> Result<MetadataResponse, ClientError> {
        retry(|| self.metadata_of(None, false))
    }

    fn metadata_of(
        &mut self,
        topic: Option<&str>,
        create: bool,
    ) -> Result<MetadataResponse, ClientError> {
        let topics =
            topic.map(|topic| vec![MetadataRequestTopic::default().with_name(Some(name(topic)))]);
        let request =
            MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(create);
        let response = self.any()?.call(&request)?;
        let nodes = response
            .brokers
            .iter()
            .map(|node| (node.node_id.0, node_address(&self.bootstrap, &node.host, node.port)));
        self.addresses = nodes.collect();
        Ok(response)
    }

    /// Metadata of one topic. With `create`, the broker may auto-create the topic, and the call
    /// waits for that.
    pub(crate) fn topic(
        &mut self,
        topic: &str,
        create: bool,
    ) -> Result<MetadataResponseTopic, ClientError> {
        match retry(|| self.look_up(topic, create)) {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                Err(ClientError::NoTopic { topic: topic.to_owned() })
            }
            other => other,
        }
    }

    /// Like [`Self::topic`], without retries.
    pub(crate) fn look_up(
        &mut self,
        topic: &str,
        create: bool,
    ) -> Result<MetadataResponseTopic, ClientError> {
        check_length("topic", topic)?;
        let found = self.metadata_of(Some(topic), create)?.topics.into_iter().next();
        let found = found.ok_or_else(|| ClientError::NoTopic { topic: topic.to_owned() })?;
        // Only a topic that is being created is worth waiting for.
        if found.error_code == ErrorCode::UnknownTopicOrPartition.code() && !create {
            return Err(ClientError::NoTopic { topic: topic.to_owned() });
        }
        ClientError::check(|| format!("look up topic {topic}"), found.error_code, None)?;
        Ok(found)
    }

    /// Refreshes the leaders of `topic` after a failure that stale metadata may have caused. If the
    /// refresh fails, the next attempt reports the error.
    pub(crate) fn refresh_leaders<T>(
        &mut self,
        topic: &mut MetadataResponseTopic,
        done: &Result<T, ClientError>,
    ) {
        let name = topic.name.clone().unwrap_or_default();
        if done.as_ref().is_err_and(is_transient)
            && let Ok(mut found) = self.look_up(&name, false)
        {
            let known = |index| topic.partitions.iter().any(|has| has.partition_index == index);
            found.partitions.retain(|now| known(now.partition_index));
            *topic = found;
        }
    }

    /// The node that coordinates a group.
    pub(crate) fn coordinator(&mut self, group: &str) -> Result<&mut Connection, ClientError> {
        self.find_coordinator(GROUP_KEY, "group", group)
    }

    /// The node that coordinates a transactional id.
    pub(crate) fn transaction_coordinator(
        &mut self,
        id: &str,
    ) -> Result<&mut Connection, ClientError> {
        self.find_coordinator(TRANSACTION_KEY, "transactional id", id)
    }

    fn find_coordinator(
        &mut self,
        key_type: i8,
        noun: &str,
        id: &str,
    ) -> Result<&mut Connection, ClientError> {
        check_length(noun, id)?;
        let key = StrBytes::from_string(id.to_owned());
        let request = FindCoordinatorRequest::default().with_key_type(key_type);
        let address = retry(|| {
            let what = || format!("find the coordinator of {noun} {id}");
            let connection = self.any()?;
            let batched =
                connection.version_up_to(protocol::ApiKey::FindCoordinator, i16::MAX)? >= 4;
            let request = match batched {
                true => request.clone().with_coordinator_keys(vec![key.clone()]),
                false => request.clone().with_key(key.clone()),
            };
            let response = connection.call(&request)?;
            match response.coordinators.into_iter().next() {
                Some(found) => {
                    ClientError::check(what, found.error_code, found.error_message.as_deref())?;
                    Ok(node_address(&self.bootstrap, &found.host, found.port))
                }
                None => {
                    ClientError::check(
                        what,
                        response.error_code,
                        response.error_message.as_deref(),
                    )?;
                    Ok(node_address(&self.bootstrap, &response.host, response.port))
                }
            }
        })?;
        self.advertised(&address)
    }
}

pub(crate) fn name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}

/// A broker closes the connection on a longer string, which would look like an outage.
fn check_length(noun: &str, name: &str) -> Result<(), ClientError> {
    if name.len() <= STRING_BYTES_MAX {
        return Ok(());
    }
    Err(ClientError::Refused {
        what: format!("look up a {noun}"),
        code: ErrorCode::InvalidRequest,
        reason: format!("its name has {} bytes; the limit is {STRING_BYTES_MAX}", name.len()),
    })
}

/// Errors: `NoPartition`.
pub(crate) fn check_partition(
    topic: &MetadataResponseTopic,
    partition: i32,
) -> Result<(), ClientError> {
    match topic.partitions.iter().any(|has| has.partition_index == partition) {
        true => Ok(()),
        false => Err(ClientError::NoPartition {
            topic: topic.name.clone().unwrap_or_default().to_string(),
            partition,
            partitions: topic.partitions.len(),
        }),
    }
}

/// `topic` with only `partition`, or with all of its partitions.
///
/// Errors: `NoPartition`.
pub(crate) fn narrowed(
    mut topic: MetadataResponseTopic,
    partition: Option<i32>,
) -> Result<MetadataResponseTopic, ClientError> {
    if let Some(partition) = partition {
        check_partition(&topic, partition)?;
        topic.partitions.retain(|has| has.partition_index == partition);
    }
    Ok(topic)
}

/// Builds a request item for each partition of a topic and groups the items by leader.
///
/// Errors: `NoLeader` if a partition has no leader.
pub(crate) fn by_leader<T>(
    topic: &MetadataResponseTopic,
    ask: impl Fn(&MetadataResponsePartition) -> T,
) -> Result<BTreeMap<i32, Vec<T>>, ClientError> {
    let mut by_leader: BTreeMap<i32, Vec<T>> = BTreeMap::new();
    for partition in &topic.partitions {
        if partition.leader_id.0 < 0 {
            let topic = topic.name.clone().unwrap_or_default().to_string();
            return Err(ClientError::NoLeader { topic, partition: partition.partition_index });
        }
        by_leader.entry(partition.leader_id.0).or_default().push(ask(partition));
    }
    Ok(by_leader)
}

/// Retries transient errors. The timeout starts at the first failure, because that attempt may
/// itself have taken long.
pub(crate) fn retry<T>(
    mut attempt: impl FnMut() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let mut end = None;
    loop {
        match attempt() {
            Err(error) if is_transient(&error) => {
                if Instant::now() >= *end.get_or_insert_with(|| Instant::now() + RETRY_TIMEOUT) {
                    return Err(error);
                }
                std::thread::sleep(RETRY_PAUSE);
            }
            result => return result,
        }
    }
}

pub(crate) fn is_transient(error: &ClientError) -> bool {
    match error {
        ClientError::Connect { cause, .. } => !crate::advertised::is_tls_failure(cause),
        ClientError::NoLeader { .. }
        | ClientError::Broken { .. }
        | ClientError::Silent { .. }
        | ClientError::Closed { .. } => true,
        // Kafka marks this retriable, but corruption on disk persists; its consumer gives up too.
        ClientError::Refused { code: ErrorCode::CorruptMessage, .. } => false,
        // The node lost records acknowledged from memory; the retry uses a new producer id.
        ClientError::Refused { code: ErrorCode::OutOfOrderSequenceNumber, .. } => true,
        ClientError::Refused { code, .. } => code.is_retriable(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mock_cluster;

    #[test]
    fn tls_is_suspected_only_if_the_address_never_responded() {
        let (address, cluster) = mock_cluster::start(1, &[1]);
        let mut client = Client::connect(&address).unwrap();
        cluster.lock().unwrap().nodes.clear();
        let lost = client.look_up("t", false).unwrap_err().to_string();
        assert!(!lost.contains("TLS"), "{lost}");
        let never = Client::connect(&address).err().unwrap().to_string();
        assert!(never.contains("TLS"), "{never}");
    }

    #[test]
    fn a_name_that_the_protocol_cannot_carry_is_rejected_without_a_request() {
        let mut client = Client::connect(&mock_cluster::start(1, &[1]).0).unwrap();
        let name = "a".repeat(STRING_BYTES_MAX + 1);
        for error in [client.describe_topic(&name).err(), client.describe_group(&name).err()] {
            assert_eq!(error.unwrap().code(), Some(ErrorCode::InvalidRequest));
        }
    }

    #[test]
    fn a_node_known_from_metadata_is_used_when_the_bootstrap_node_is_gone() {
        let (addresses, cluster) = mock_cluster::start(2, &[1]);
        let mut client = Client::connect(addresses.split(',').next().unwrap()).unwrap();
        assert_eq!(client.live_nodes().unwrap().len(), 2);
        cluster.lock().unwrap().nodes.remove(&1);
        assert_eq!(client.live_nodes().unwrap().len(), 1);
    }
}
