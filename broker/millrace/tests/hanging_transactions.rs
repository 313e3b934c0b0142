//! A transaction that no coordinator knows: what it does to readers, and how an operator ends it.

use std::process::{Command, Output};

use protocol::messages::TransactionalId;
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use record::{BatchBuilder, ProducerFields};
use security::{Acl, Operation, Permission, Resource};

use crate::access::guarded::{Guarded, allow};
use crate::node::cluster::Cluster;
use crate::node::process::{binary, eventually};
use crate::node::requests::{BY_NAME_MAX, fetch, name, text};
use crate::share_groups::transactions::Producer;

const PRODUCER_ID: i64 = 7_000;
/// The last version of Produce that does not add its partitions to the transaction.
pub const EXPLICIT_ADD_MAX: i16 = 11;

/// A request with one record for `t-0`. No coordinator knows the transaction of such a record.
pub fn one_record(value: &str, is_transactional: bool) -> ProduceRequest {
    let mut batch = BatchBuilder::new().transactional(is_transactional);
    if is_transactional {
        let producer_id = PRODUCER_ID;
        batch = batch.producer(ProducerFields { producer_id, producer_epoch: 0, base_sequence: 0 });
    }
    batch.push(1_000, None, Some(value.as_bytes()), &[]).unwrap();
    let records = batch.finish().unwrap().to_vec();
    let data = PartitionProduceData::default().with_records(Some(records.into()));
    let topic = TopicProduceData::default().with_name(name("t")).with_partition_data(vec![data]);
    ProduceRequest::default()
        .with_transactional_id(is_transactional.then(|| TransactionalId(text("unknown"))))
        .with_acks(-1)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![topic])
}

/// Appends one record to `t-0`, at the offset `expected`.
fn append(cluster: &Cluster, value: &str, is_transactional: bool, expected: i64) {
    let request = one_record(value, is_transactional);
    let offset = eventually("the append", || {
        let mut leader = cluster.connect(cluster.leader("t", 0));
        let response = leader.call_up_to(&request, EXPLICIT_ADD_MAX).unwrap();
        let response = &response.responses[0].partition_responses[0];
        (response.error_code == 0).then_some(response.base_offset)
    });
    assert_eq!(offset, expected);
}

/// A `read_committed` fetch from one replica, once its high watermark is `end`.
fn read_committed(cluster: &Cluster, node: usize, end: i64) -> PartitionData {
    let request = fetch("t", 0..1).with_isolation_level(1);
    eventually("the replica's high watermark", || {
        let mut response = cluster.connect(node).call_up_to(&request, BY_NAME_MAX).unwrap();
        Some(response.responses.remove(0).partitions.remove(0))
            .filter(|data| data.error_code == 0 && data.high_watermark == end)
    })
}

fn run(cluster: &Cluster, words: &str) -> Output {
    let mut command = Command::new(binary());
    command.args(words.split(' ')).args(["-b", &cluster.bootstrap()]).output().unwrap()
}

/// The output of a client command, or its error message.
fn millrace(cluster: &Cluster, words: &str) -> Result<String, String> {
    let output = run(cluster, words);
    let printed = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(printed(output.stdout)) } else { Err(printed(output.stderr)) }
}

#[test]
fn a_hanging_transaction_holds_back_every_replica_until_an_operator_aborts_it() {
    let mut cluster =
        Cluster::start_with(|_| "transaction.partition.verification.enable=false\n".to_owned());
    cluster.create("t", 1);
    append(&cluster, "before", false, 0);
    append(&cluster, "hanging", true, 1);
    append(&cluster, "after", false, 2);

    // A clean stop leaves the transaction in a checkpoint.
    let leader = cluster.leader("t", 0);
    cluster.stop(leader);
    cluster.restart(leader);
    for node in 0..3 {
        let data = read_committed(&cluster, node, 3);
        let batches = record::batches(data.records.as_ref().unwrap()).count();
        assert_eq!((data.last_stable_offset, batches), (1, 1), "node {node}");
    }
    eventually("the lag in the leader's metrics", || {
        (cluster.metric(cluster.leader("t", 0), "last_stable_offset_lag_max") == 2).then_some(())
    });
    let consume = |level| -> Vec<String> {
        let printed = millrace(&cluster, &format!("consume t --isolation {level}")).unwrap();
        printed.lines().map(|line| line.rsplit('\t').next().unwrap().to_owned()).collect()
    };
    assert_eq!(consume("read_committed"), ["before"]);
    let notes = || String::from_utf8(run(&cluster, "consume t --isolation read_committed").stderr);
    assert!(notes().unwrap().contains("transactions hide the later records of 1 partition(s)"));
    let listed = millrace(&cluster, "txn list --topic t").unwrap();
    assert!(listed.contains("(hanging)") && listed.contains("7000"), "{listed}");

    let abort =
        |offset| millrace(&cluster, &format!("txn abort --topic t -p 0 --start-offset {offset}"));
    assert!(abort(0).unwrap_err().contains("no open transaction starts at offset 0 of t-0"));
    abort(1).unwrap();
    for node in 0..3 {
        let data = read_committed(&cluster, node, 4);
        let aborted = data.aborted_transactions.unwrap();
        let aborted: Vec<_> =
            aborted.iter().map(|it| (it.producer_id.0, it.first_offset)).collect();
        assert_eq!((data.last_stable_offset, aborted), (4, vec![(PRODUCER_ID, 1)]), "node {node}");
    }
    assert_eq!(consume("read_committed"), ["before", "after"]);
    assert_eq!(notes().unwrap(), "");
    assert_eq!(consume("read_uncommitted"), ["before", "hanging", "after"]);
}

#[test]
fn a_transaction_whose_id_the_user_may_not_describe_does_not_hang() {
    let mut site = Guarded::start(&[
        "transaction.partition.verification.enable=false",
        "transaction.state.log.num.partitions=2",
    ]);
    crate::node::records::create(&site.node, "t", 1, &[]);
    let mut producer = Producer::new(&site.node, "pay");
    producer.send();
    let response =
        site.node.connect().call_up_to(&one_record("v", true), EXPLICIT_ADD_MAX).unwrap();
    assert_eq!(response.responses[0].partition_responses[0].base_offset, 2);

    let address = site.node.address.clone();
    let txn = |words: &str| {
        let mut command = Command::new(binary());
        command.arg("txn").args(words.split(' ')).args(["-b", &address]).output().unwrap()
    };
    let verdicts = || {
        let listed = txn("list --topic t -o json").stdout;
        let listed: Vec<serde_json::Value> = serde_json::from_slice(&listed).unwrap();
        Vec::from_iter(
            listed.iter().map(|it| format!("{} {}", it["hanging"], it["transactional_id"])),
        )
    };
    assert_eq!(verdicts(), [r#"false "pay""#, "true null"]);
    let describe = allow(Operation::Describe, Resource::transactional_id("pay"));
    let denied = Acl { host: "*".to_owned(), permission: Permission::Deny, ..describe };
    site.with(&[denied], || {
        assert_eq!(verdicts(), ["false null", "true null"]);
        let error = String::from_utf8(txn("abort --topic t -p 0 --start-offset 0").stderr).unwrap();
        assert!(error.contains("is not hanging"), "{error}");
    });
    producer.end(true);
}

#[test]
fn no_transaction_is_listed_as_hanging_while_a_coordinator_is_offline() {
    let mut cluster = Cluster::start_with(|_| {
        "transaction.partition.verification.enable=false\ntransaction.state.log.min.isr=1\n\
         transaction.state.log.replication.factor=1\ntransaction.state.log.num.partitions=6\n"
            .to_owned()
    });
    cluster.create("t", 1);
    // The lookup creates the coordinators' topic.
    cluster.client().describe_transaction("unknown").unwrap_err();
    append(&cluster, "hanging", true, 0);
    let wait_for = |cluster: &Cluster, verdict: &str| {
        let listed = || millrace(cluster, "txn list --topic t").ok();
        eventually(verdict, || listed().filter(|it| it.contains(verdict)));
    };
    wait_for(&cluster, "(hanging)");
    cluster.stop(2);
    wait_for(&cluster, "(coordinator unavailable)");
    let error = millrace(&cluster, "txn abort --topic t -p 0 --start-offset 0").unwrap_err();
    assert!(error.contains("is unavailable"), "{error}");
}
