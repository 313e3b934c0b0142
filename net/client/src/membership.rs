//! Cluster membership: registered nodes, metadata voters and node removal.

use crate::client::{Client, name};
use crate::error::ClientError;
use protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use protocol::messages::describe_quorum_response::{PartitionData as Quorum, ReplicaState};
use protocol::messages::{
    AddRaftVoterRequest, BrokerId, DescribeClusterRequest, DescribeQuorumRequest,
    ElectLeadersRequest, RemoveRaftVoterRequest, UnregisterBrokerRequest,
};
use protocol::{ErrorCode, Uuid};

const METADATA_TOPIC: &str = "__cluster_metadata";
const BROKERS: i8 = 1;
const PREFERRED: i8 = 0;
const TIMEOUT_MS: i32 = 20_000;
/// A controller that has not responded to the metadata leader for this long is not alive.
const CONTROLLER_SILENCE_MS_MAX: i64 = 3_000;

/// A node that is registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Registered {
    pub id: i32,
    /// The node is not fenced or, for a dedicated controller, has responded recently.
    pub alive: bool,
}

/// A voter or observer of the metadata quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voter {
    pub id: i32,
    /// The node's directory id; zero if the node is not registered.
    pub directory: Uuid,
}

impl Client {
    /// The rack of every broker that is registered, alive or not, by id.
    pub fn broker_racks(&mut self) -> Result<Vec<(i32, Option<String>)>, ClientError> {
        let brokers = self.describe_brokers()?.brokers.into_iter();
        let mut racks =
            Vec::from_iter(brokers.map(|it| (it.broker_id.0, it.rack.map(|it| it.to_string()))));
        racks.sort();
        Ok(racks)
    }

    fn describe_brokers(
        &mut self,
    ) -> Result<protocol::messages::DescribeClusterResponse, ClientError> {
        let request = DescribeClusterRequest::default()
            .with_endpoint_type(BROKERS)
            .with_include_fenced_brokers(true);
        let response = self.ask(&request)?;
        let message = response.error_message.as_ref().map(ToString::to_string);
        let what = || "describe the cluster".to_owned();
        ClientError::check(what, response.error_code, message.as_deref())?;
        Ok(response)
    }

    /// Every node that is registered, alive or not, by id.
    pub fn registered_nodes(&mut self) -> Result<Vec<Registered>, ClientError> {
        let response = self.describe_brokers()?;
        let node = |id, fenced: bool| Registered { id, alive: !fenced };
        let mut nodes: Vec<Registered> = response
            .brokers
            .iter()
            .map(|broker| node(broker.broker_id.0, broker.is_fenced))
            .collect();
        nodes.sort_by_key(|node| node.id);
        Ok(nodes)
    }

    /// The voters of the metadata quorum, sorted by id.
    pub fn voters(&mut self) -> Result<Vec<Voter>, ClientError> {
        Ok(self.replica_states(|quorum| &quorum.current_voters)?.iter().map(to_voter).collect())
    }

    /// The observers of the metadata quorum, sorted by id.
    pub fn observers(&mut self) -> Result<Vec<Voter>, ClientError> {
        Ok(self.replica_states(|quorum| &quorum.observers)?.iter().map(to_voter).collect())
    }

    /// The voters that are not brokers (`process.roles=controller`), by id. Only the metadata
    /// quorum lists them; one is alive if it has responded to the quorum's leader recently.
    pub fn dedicated_controllers(&mut self) -> Result<Vec<Registered>, ClientError> {
        let voters = self.replica_states(|quorum| &quorum.current_voters)?;
        Ok(controllers_among(&voters, &self.registered_nodes()?))
    }

    fn replica_states(
        &mut self,
        which: impl Fn(&Quorum) -> &Vec<ReplicaState>,
    ) -> Result<Vec<ReplicaState>, ClientError> {
        let partition = PartitionData::default().with_partition_index(0);
        let topic = TopicData::default()
            .with_topic_name(name(METADATA_TOPIC))
            .with_partitions(vec![partition]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let response = self.ask(&request)?;
        let what = || "describe the voters".to_owned();
        ClientError::check(what, response.error_code, response.error_message.as_deref())?;
        let mut replicas = Vec::new();
        for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
            ClientError::check(what, partition.error_code, partition.error_message.as_deref())?;
            replicas.extend(which(partition).iter().cloned());
        }
        replicas.sort_by_key(|replica| replica.replica_id.0);
        Ok(replicas)
    }

    /// Adds a metadata voter. Succeeds if the node is already a voter.
    pub fn add_voter(&mut self, voter: Voter) -> Result<(), ClientError> {
        let request = AddRaftVoterRequest::default()
            .with_cluster_id(None)
            .with_timeout_ms(TIMEOUT_MS)
            .with_voter_id(voter.id)
            .with_voter_directory_id(voter.directory);
        let response = self.ask(&request)?;
        let what = || format!("add node {} as a voter", voter.id);
        let done = ClientError::check(what, response.error_code, response.error_message.as_deref());
        unless(done, ErrorCode::DuplicateVoter)
    }

    /// Removes a metadata voter. Succeeds if the node is not a voter.
    pub fn remove_voter(&mut self, voter: Voter) -> Result<(), ClientError> {
        let request = RemoveRaftVoterRequest::default()
            .with_cluster_id(None)
            .with_voter_id(voter.id)
            .with_voter_directory_id(voter.directory);
        let response = self.ask(&request)?;
        let what = || format!("remove node {} as a voter", voter.id);
        let done = ClientError::check(what, response.error_code, response.error_message.as_deref());
        unless(done, ErrorCode::VoterNotFound)
    }

    /// Elects the preferred leader of every partition. Succeeds where it already leads.
    pub fn elect_preferred(&mut self) -> Result<(), ClientError> {
        let request = ElectLeadersRequest::default()
            .with_election_type(PREFERRED)
            .with_topic_partitions(None)
            .with_timeout_ms(TIMEOUT_MS);
        let response = self.ask(&request)?;
        ClientError::check(|| "elect leaders".to_owned(), response.error_code, None)?;
        for topic in &response.replica_election_results {
            for partition in &topic.partition_result {
                let what =
                    || format!("elect a leader of {}-{}", *topic.topic, partition.partition_id);
                let message = partition.error_message.as_deref();
                let done = ClientError::check(what, partition.error_code, message);
                unless(done, ErrorCode::ElectionNotNeeded)?;
            }
        }
        Ok(())
    }

    /// Unregisters a node that is not alive. Succeeds if the node is not registered.
    pub fn unregister(&mut self, node: i32) -> Result<(), ClientError> {
        self.send_unregistration(&UnregisterBrokerRequest::default().with_broker_id(BrokerId(node)))
    }

    /// Like [`Client::unregister`]. Millrace also bars the node's data directory, unless it has a
    /// replica.
    pub fn remove_for_good(&mut self, node: i32) -> Result<(), ClientError> {
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(node));
        self.send_unregistration(&protocol::recovery::for_good(request))
    }

    fn send_unregistration(
        &mut self,
        request: &UnregisterBrokerRequest,
    ) -> Result<(), ClientError> {
        let (node, response) = (request.broker_id.0, self.ask(request)?);
        let what = || format!("unregister node {node}");
        let done = ClientError::check(what, response.error_code, response.error_message.as_deref());
        unless(done, ErrorCode::BrokerIdNotRegistered)
    }
}

fn to_voter(replica: &ReplicaState) -> Voter {
    Voter { id: replica.replica_id.0, directory: replica.replica_directory_id }
}

fn unless(done: Result<(), ClientError>, fine: ErrorCode) -> Result<(), ClientError> {
    match done {
        Err(error) if error.code() == Some(fine) => Ok(()),
        done => done,
    }
}

fn controllers_among(voters: &[ReplicaState], brokers: &[Registered]) -> Vec<Registered> {
    // The leader reports its current time for itself, so this host's clock does not matter.
    let now = voters.iter().map(|voter| voter.last_fetch_timestamp).max().unwrap_or_default();
    let controller = |voter: &ReplicaState| Registered {
        id: voter.replica_id.0,
        alive: now.saturating_sub(voter.last_fetch_timestamp) <= CONTROLLER_SILENCE_MS_MAX,
    };
    let all = voters.iter().map(controller);
    all.filter(|voter| brokers.iter().all(|broker| broker.id != voter.id)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_that_is_no_broker_is_alive_if_it_responded_recently() {
        let voter = |(id, ms)| {
            ReplicaState::default().with_replica_id(BrokerId(id)).with_last_fetch_timestamp(ms)
        };
        let voters = [(1, 100_000), (2, 99_900), (3, 90_000), (4, -1)].map(voter);
        let found = controllers_among(&voters, &[Registered { id: 1, alive: true }]);
        let expected = [(2, true), (3, false), (4, false)];
        assert_eq!(found, expected.map(|(id, alive)| Registered { id, alive }));
    }
}
