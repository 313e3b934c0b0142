//! Nodes that join and leave a cluster: their addresses, their startup or its failure, and their
//! view of the membership.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use client::{Client, Connection, NewTopic};
use protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use protocol::messages::{
    AddRaftVoterRequest, BrokerId, DescribeClusterRequest, DescribeQuorumRequest,
    DescribeQuorumResponse, RemoveRaftVoterRequest, TopicName, UnregisterBrokerRequest,
};
use protocol::{StrBytes, Uuid};
use testkit::Member;

use super::address::own_host;
use super::numbers::{read_numbers, write_number};
use super::process::{Starting, binary};
use super::{Node, eventually};

/// A node's id, address and directory.
pub struct Place {
    pub id: i32,
    pub host: Ipv4Addr,
    pub home: PathBuf,
}

/// Nodes with these ids below `dir`.
pub fn places(dir: &Path, ids: &[i32]) -> Vec<Place> {
    let place = |id: &i32| {
        let host = own_host();
        Place { id: *id, host, home: dir.join(format!("node-{id}-{host}")) }
    };
    ids.iter().map(place).collect()
}

pub fn voters(places: &[Place]) -> String {
    testkit::voters(&places.iter().map(Place::member).collect::<Vec<_>>())
}

pub fn servers(places: &[&Place]) -> String {
    let servers: Vec<String> = places.iter().map(|place| place.member().peer.to_string()).collect();
    format!("controller.quorum.bootstrap.servers={}", servers.join(","))
}

impl Place {
    fn member(&self) -> Member {
        Member::on_host(self.id.try_into().expect("a small id"), self.host, self.home.clone())
    }

    pub fn address(&self) -> String {
        self.member().address.to_string()
    }

    pub fn metrics_address(&self) -> String {
        self.member().http().to_string()
    }

    pub fn file(&self, quorum: &str) -> PathBuf {
        let member = self.member();
        let properties = member.properties(quorum)
            + "millrace.shards=2\n\
               broker.session.timeout.ms=2000\nmillrace.wal.file.bytes=4194304\n\
               offsets.topic.num.partitions=3\nmillrace.checkpoint.interval.ms=200\n\
               auto.leader.rebalance.enable=false\nmillrace.log.level=warn\n";
        member.configure(&properties).expect("a file");
        member.config_file()
    }

    pub fn command(&self, quorum: &str, more: &[&str]) -> Command {
        let mut command = Command::new(binary());
        command.arg("start").arg("--config").arg(self.file(quorum)).args(more);
        command
    }

    pub fn start(&self, quorum: &str) -> Node {
        Node::run(self.command(quorum, &[]))
    }

    /// Starts and does not wait until it is ready.
    pub fn spawn(&self, quorum: &str) -> Starting {
        Node::spawn(self.command(quorum, &[]))
    }

    /// Starts the node, expects startup to fail, and returns the error message.
    pub fn rejected(&self, quorum: &str) -> String {
        sentence(super::process::rejected(self.command(quorum, &[])))
    }

    /// Starts the node, and expects it to wait for its id, with these words in its log.
    pub fn waiting(&self, quorum: &str, words: &str) -> Starting {
        let (starting, log) = Node::spawn_listening(self.command(quorum, &[]));
        log.wait_for("waiting for this node's id");
        log.wait_for(&format!("node.id={}", self.id));
        log.wait_for(words);
        starting
    }

    pub fn recover(&self, quorum: &str, more: &[&str]) -> Output {
        let mut command = Command::new(binary());
        command.arg("recover").arg("--config").arg(self.file(quorum)).args(more);
        command.output().expect("the binary runs")
    }

    /// `directory.id` of its data directory.
    pub fn directory(&self) -> Uuid {
        use base64::Engine;
        let text = std::fs::read_to_string(self.home.join("data/meta.properties"));
        let text = text.expect("the node has written it");
        let id = text.lines().find_map(|line| line.strip_prefix("directory.id="));
        let id = id.expect("it names a directory").trim();
        let bytes = base64::engine::general_purpose::URL_SAFE_NO_PAD.decode(id).expect("base64");
        Uuid::from_slice(&bytes).expect("16 bytes")
    }
}

/// Runs `millrace ARGS -o json` through one node, whatever its exit code.
pub fn command_json(asked: &Place, args: &[&str]) -> serde_json::Value {
    let mut command = Command::new(binary());
    let output = command.args(args).args(["-o", "json", "-b", &asked.address()]).output();
    let output = output.expect("the binary runs");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("no JSON in {output:?}"))
}

/// Waits until `millrace cluster health` reports exactly these kinds of problem through a node.
pub fn wait_for_problems(asked: &Place, expected: &[&str]) -> serde_json::Value {
    wait_for_findings(asked, "problems", expected)
}

/// The same for warnings.
pub fn wait_for_warnings(asked: &Place, expected: &[&str]) -> serde_json::Value {
    wait_for_findings(asked, "warnings", expected)
}

fn wait_for_findings(asked: &Place, list: &str, expected: &[&str]) -> serde_json::Value {
    eventually(&format!("the {list} are {expected:?}"), || {
        let problems = command_json(asked, &["cluster", "health"])[list].take();
        let kinds = problems.as_array()?.iter().filter_map(|problem| problem["kind"].as_str());
        kinds.eq(expected.iter().copied()).then(|| problems.clone())
    })
}

pub fn sentence(output: Output) -> String {
    assert!(!output.status.success(), "the command unexpectedly succeeded");
    let stderr = String::from_utf8(output.stderr).expect("text");
    let sentence = stderr.lines().find_map(|line| line.strip_prefix("millrace: "));
    sentence.unwrap_or_else(|| panic!("no error message in {stderr:?}")).to_owned()
}

pub fn start_all(places: &[Place], quorum: &str) -> Vec<Node> {
    start_each(places, |_| quorum.to_owned())
}

/// Starts the nodes together, each with the settings for its index.
pub fn start_each(places: &[Place], settings: impl Fn(usize) -> String) -> Vec<Node> {
    let starting: Vec<_> = places
        .iter()
        .enumerate()
        .map(|(index, place)| {
            let command = place.command(&settings(index), &[]);
            std::thread::spawn(move || Node::run(command))
        })
        .collect();
    starting.into_iter().map(|one| one.join().expect("the node is ready")).collect()
}

pub fn connect(place: &Place) -> Connection {
    Connection::open(&place.address()).expect("the node accepts")
}

pub fn quorum_of(place: &Place) -> DescribeQuorumResponse {
    let partitions = vec![PartitionData::default().with_partition_index(0)];
    let name = TopicName(StrBytes::from_static_str("__cluster_metadata"));
    let topic = TopicData::default().with_topic_name(name).with_partitions(partitions);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    connect(place).call(&request).expect("a response")
}

/// Voters and observers, as one node reports them.
pub fn members(place: &Place) -> (BTreeSet<i32>, BTreeSet<i32>) {
    let reported = quorum_of(place);
    let partition = &reported.topics[0].partitions[0];
    let ids = |replicas: &[protocol::messages::describe_quorum_response::ReplicaState]| {
        replicas.iter().map(|replica| replica.replica_id.0).collect()
    };
    (ids(&partition.current_voters), ids(&partition.observers))
}

pub fn add_voter(asked: &Place, added: &Place) -> i16 {
    let request = AddRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_timeout_ms(20_000)
        .with_voter_id(added.id)
        .with_voter_directory_id(added.directory());
    connect(asked).call(&request).expect("a response").error_code
}

pub fn remove_voter(asked: &Place, removed: &Place) -> i16 {
    let request = RemoveRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(removed.id)
        .with_voter_directory_id(removed.directory());
    connect(asked).call(&request).expect("a response").error_code
}

pub fn unregister(asked: &Place, id: i32) -> (i16, String) {
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(id));
    let response = connect(asked).call(&request).expect("a response");
    (response.error_code, response.error_message.map(|text| text.to_string()).unwrap_or_default())
}

/// The brokers that one node reports, and whether each is fenced.
pub fn brokers(asked: &Place) -> Vec<(i32, bool)> {
    let request =
        DescribeClusterRequest::default().with_endpoint_type(1).with_include_fenced_brokers(true);
    let response = connect(asked).call(&request).expect("a response");
    response.brokers.iter().map(|broker| (broker.broker_id.0, broker.is_fenced)).collect()
}

pub fn create(asked: &Place, topic: &str, partitions: i32, replicas: i16) {
    let new = NewTopic {
        name: topic.into(),
        partitions: Some(partitions),
        replication: Some(replicas),
        configs: Vec::new(),
    };
    let mut client = Client::connect(&asked.address()).expect("the node accepts");
    client.create_topic(&new).expect("the topic is created");
}

pub fn write(asked: &Place, topic: &str, numbers: std::ops::Range<u32>) {
    for number in numbers {
        write_number(&asked.address(), topic, number);
    }
}

pub fn read(asked: &Place, topic: &str) -> BTreeSet<u32> {
    read_numbers(&asked.address(), topic).into_keys().collect()
}

pub fn wait_in_sync(asked: &Place, topic: &str, replicas: usize) {
    eventually("all replicas in sync", || {
        let mut client = Client::connect(&asked.address()).ok()?;
        let described = client.describe_topic(topic).ok()?;
        described.partitions.iter().all(|p| p.in_sync.len() == replicas).then_some(())
    });
}

pub fn wait_fenced(asked: &Place, id: i32) {
    eventually("the node is fenced", || brokers(asked).contains(&(id, true)).then_some(()));
}
