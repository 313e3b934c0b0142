//! Runs the scenarios on nodes and clusters.

use std::time::Instant;

use millrace_client::{Client, Error, Event, Options, Sasl, Start, Tls};
use protocol::ErrorCode;
use protocol::api::CONFIRM_LEADER_TAG;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{ListOffsetsRequest, TopicName};
use serde_json::json;

use super::steps::{TIMEOUT, assign_all, create, read, until, write};
use super::{failover, groups, records, transactions};
use crate::node::cluster::{Cluster, NODES};
use crate::node::requests::{batch, produce};
use crate::node::{Node, eventually};
use crate::security::oauth::{key_set, token};
use crate::security::site::{Site, USERS, millrace, stdout};

pub fn on_a_node(scenarios: &[fn(&Options)]) {
    let dir = tempfile::tempdir().unwrap();
    let heartbeats = ["min.heartbeat", "heartbeat"];
    let [min, interval] = heartbeats.map(|key| format!("group.consumer.{key}.interval.ms=100"));
    let node = Node::start(dir.path(), 2, &[&min, &interval]);
    scenarios.iter().for_each(|scenario| scenario(&Options::new(&node.address)));
}

#[test]
fn records_are_written_and_read() {
    on_a_node(&[
        records::every_codec_returns_what_was_written,
        records::many_records_reach_their_partitions_once,
        records::a_consumer_seeks_and_resets,
        records::a_rejected_batch_does_not_hold_up_the_next,
        records::a_batch_that_is_too_large_is_split,
    ]);
}

#[test]
fn records_and_transactions_pass_through_a_unix_socket() {
    let site = crate::unix_sockets::site::Site::new();
    let _node = site.start("");
    let mut options = Options::new(&site.address);
    options.shared_memory = false;
    records::many_records_reach_their_partitions_once(&options);
    transactions::only_committed_records_are_read(&options);
}

#[test]
fn a_group_rebalances_without_reading_a_record_twice() {
    on_a_node(&[groups::members_share_a_topic_and_read_each_record_once]);
}

#[test]
fn transactions_are_atomic_and_fenced() {
    on_a_node(&[
        transactions::only_committed_records_are_read,
        transactions::offsets_are_committed_with_their_transaction,
        transactions::a_successor_fences_a_producer,
    ]);
}

#[test]
fn a_leader_without_its_majority_reports_no_fresh_end() {
    let cluster = Cluster::start();
    cluster.create("t", 1);
    let leader = cluster.leader("t", 0);
    let mut connection = cluster.connect(leader);
    (0..NODES).filter(|it| *it != leader).for_each(|it| cluster.pause(it));
    let partitions = vec![ListOffsetsPartition::default().with_timestamp(-1)];
    let topic =
        ListOffsetsTopic::default().with_name(TopicName("t".into())).with_partitions(partitions);
    let request = ListOffsetsRequest::default()
        .with_topics(vec![topic])
        .with_unknown_tagged_field(CONFIRM_LEADER_TAG.into(), vec![1].into());
    let code = connection.call(&request).unwrap().topics[0].partitions[0].error_code;
    assert_eq!(code, ErrorCode::NotLeaderOrFollower.code());
}

#[test]
fn a_follower_lists_its_offsets_only_for_the_debugging_replica_id() {
    let cluster = Cluster::start();
    cluster.create("t", 1);
    let leader = cluster.leader("t", 0);
    let codes = produce(&mut cluster.connect(leader), "t", [0], &batch(10, None));
    assert_eq!(codes, [0]);

    let mut follower = cluster.connect((leader + 1) % NODES);
    let mut list = |replica_id: i32, timestamp: i64| {
        let partitions = vec![ListOffsetsPartition::default().with_timestamp(timestamp)];
        let topic = ListOffsetsTopic::default().with_name(TopicName("t".into()));
        let request = ListOffsetsRequest::default()
            .with_replica_id(replica_id.into())
            .with_topics(vec![topic.with_partitions(partitions)]);
        let response = follower.call(&request).unwrap();
        let partition = &response.topics[0].partitions[0];
        (partition.error_code, partition.offset)
    };
    eventually("the follower's end", || (list(-2, -1) == (0, 1)).then_some(()));
    assert_eq!([list(-2, -2), list(-2, 0)], [(0, 0); 2]);
    assert_eq!(list(-1, -1), (ErrorCode::NotLeaderOrFollower.code(), -1));
}

#[test]
fn a_killed_leader_is_followed() {
    let mut cluster = Cluster::start();
    cluster.create("failover", 1);
    let options = Options::new(cluster.bootstrap());
    failover::nothing_is_lost_doubled_or_reordered(&options, |id| cluster.kill(id as usize - 1));
}

#[test]
fn a_silent_leader_is_followed() {
    let cluster = Cluster::start();
    cluster.create("failover", 1);
    let options = Options::new(cluster.bootstrap());
    failover::nothing_is_lost_doubled_or_reordered(&options, |id| cluster.pause(id as usize - 1));
}

#[test]
fn a_silent_leader_is_followed_from_its_own_socket_and_from_that_of_a_follower() {
    const LISTENERS: &str =
        "listeners=PLAINTEXT://{host}:9092,CONTROLLER://{host}:9093,LOCAL://{home}/socket";
    for distance in [0, 1] {
        let cluster = Cluster::start_with(|_| LISTENERS.to_owned());
        cluster.create("failover", 1);
        let local = (cluster.leader("failover", 0) + distance) % NODES;
        let options = Options::new(format!("unix:{}/socket", cluster.home(local).display()));
        let pause = |id| cluster.pause(id as usize - 1);
        failover::nothing_is_lost_doubled_or_reordered(&options, pause);
    }
}

#[test]
fn transactions_continue_when_their_coordinator_falls_silent() {
    let cluster = Cluster::start();
    let options = Options::new(cluster.bootstrap());
    failover::every_transaction_commits(&options, |id| cluster.pause(id as usize - 1));
}

#[test]
fn each_shard_of_a_shard_direct_listener_gets_its_own_partitions() {
    let site = Site::new();
    let settings = ["millrace.shard.direct.listeners=PLAINTEXT"];
    let (node, _) = site.start("PLAINTEXT", &settings);
    let options = Options::new(&node.address);
    records::many_records_reach_their_partitions_once(&options);
    let (client, topic) = super::steps::open(&options, "many");
    let leaders = (0..8).filter_map(|it| client.cluster().leader(topic.partition(it)));
    assert_eq!(leaders.collect::<std::collections::BTreeSet<_>>(), [1, 1_000_001].into());
}

#[test]
fn scram_over_tls_outlasts_its_sessions_and_wrong_credentials_are_named() {
    const SESSION_MS: u128 = 1500;
    let site = Site::new();
    let session = format!("connections.max.reauth.ms={SESSION_MS}");
    let mechanisms = "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512";
    let (node, _) = site.start("SASL_SSL", &[mechanisms, USERS, &session]);
    let authority = site.path("ca.pem");
    let admin = format!("-b {} --sasl-mechanism PLAIN --sasl-user ada", node.address);
    let words = format!("user set bob {admin} --sasl-password right-secret");
    let words: Vec<&str> = words.split(' ').chain(["--tls-ca", &authority]).collect();
    stdout(millrace(&words, "bobs-secret\n"));

    let mut options = Options::new(node.address.replace("127.0.0.1", "localhost"));
    options.tls = Some(Tls::from_properties([("ssl.ca.location", &*authority)]).unwrap());
    options.sasl = Some(Sasl::plain("ada", "right-secret"));
    records::every_codec_returns_what_was_written(&options);

    options.sasl = Some(Sasl::scram_sha_512("bob", "bobs-secret"));
    let (mut client, topic) = create(&options, "renewed", 1, 1);
    assign_all(&mut client, topic, Start::Earliest);
    let (began, mut number) = (Instant::now(), 0);
    until(&mut client, |client| {
        write(client, topic, number..number + 1);
        assert_eq!(read(client, 1), [number]);
        number += 1;
        (began.elapsed().as_millis() > 2 * SESSION_MS).then_some(())
    });
    // An expired session would have closed a connection.
    assert_eq!(client.next_event(), None::<Event>);

    let stranger = site.write("stranger.pem", Site::new().authority.certificate());
    let (mut wrong_password, mut wrong_authority) = (options.clone(), options);
    wrong_password.sasl = Some(Sasl::scram_sha_512("bob", "wrong"));
    wrong_authority.tls = Some(Tls::from_properties([("ssl.ca.location", &*stranger)]).unwrap());
    for options in [wrong_password, wrong_authority] {
        let error = Client::new(options).unwrap().open_topic("renewed", TIMEOUT).unwrap_err();
        assert!(matches!(error, Error::Authentication { .. }), "{error}");
    }
}

#[test]
fn a_rejected_oauth_token_is_named_and_its_replacement_logs_in() {
    let site = Site::new();
    let keys = site.write("keys.json", &key_set(1));
    let keys = format!("sasl.oauthbearer.jwks.endpoint.url=file:{keys}");
    let (node, _) = site.start("SASL_PLAINTEXT", &["sasl.enabled.mechanisms=OAUTHBEARER", &keys]);
    let until_s = |expiry: u64| json!({"sub": "ada", "exp": expiry});
    let [expired, valid] =
        [1, 4_000_000_000].map(|expiry| Sasl::oauth_bearer(token(1, "EdDSA", until_s(expiry))));
    let mut options = Options::new(&node.address);
    options.sasl = Some(valid.clone());
    create(&options, "t", 1, 1);

    options.sasl = Some(expired);
    let mut client = Client::new(options).unwrap();
    let error = client.open_topic("t", TIMEOUT).unwrap_err();
    assert!(matches!(error, Error::Authentication { .. }), "{error}");
    client.set_sasl(valid).unwrap();
    let topic = client.open_topic("t", TIMEOUT).unwrap();
    write(&mut client, topic, 0..1);
}
