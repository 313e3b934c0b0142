//! What clients see of an embedded cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use client::{Client, Connection, NewRecord, NewTopic, Security, Start};
use millrace::embedded::Cluster;
use record::Codec;

use super::records::{address, assert_holds, client, create, data_dir, write};

#[test]
fn every_node_reports_all_nodes_as_soon_as_the_start_returns() {
    for count in [1, 2, 3, 7] {
        let cluster = Cluster::builder().nodes(count).config("millrace.shards", "2").start();
        let cluster = cluster.unwrap();
        for address in cluster.bootstrap_servers().split(',') {
            let mut live = Client::connect(address).unwrap().live_nodes().unwrap();
            live.sort_by_key(|node| node.id);
            let live = Vec::from_iter(live.into_iter().map(|node| node.address));
            assert_eq!(live.join(","), cluster.bootstrap_servers());
            assert!(!Connection::open(address).unwrap().awaits_format_version().unwrap());
        }
        create(&cluster);
        assert_eq!(client(&cluster).describe_topic("t").unwrap().topic.replication, count.min(3));
        cluster.check().unwrap();
    }
}

#[test]
fn clusters_that_run_at_once_share_nothing() {
    let start = |n: u32| {
        let builder = Cluster::builder().nodes(if n < 2 { 3 } else { 1 });
        let cluster = builder.config("num.partitions", (n + 1).to_string()).start().unwrap();
        create(&cluster);
        write(&cluster, n * 100..n * 100 + 100);
        cluster
    };
    let clusters: Vec<Cluster> = std::thread::scope(|scope| {
        let starting = Vec::from_iter((0..6).map(|n| scope.spawn(move || start(n))));
        starting.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    let mut ids = BTreeSet::new();
    // Each is checked after the previous ones were dropped.
    for (n, cluster) in (0..).zip(clusters) {
        assert_holds(&cluster, n * 100..n * 100 + 100);
        let mut client = client(&cluster);
        assert_eq!(client.describe_topic("t").unwrap().partitions.len(), n as usize + 1);
        assert!(ids.insert(client.cluster_id().unwrap()));
    }
}

#[test]
fn a_cluster_starts_and_is_dropped_inside_an_asynchronous_test() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let test = async {
        let cluster = Cluster::start().unwrap();
        let (address, dir) = (cluster.bootstrap_servers().to_owned(), data_dir(&cluster, 1));
        tokio::net::TcpStream::connect(&address).await.unwrap();
        drop(cluster);
        assert!(!dir.parent().unwrap().exists());
    };
    // Spawned, so that the cluster must be `Send`.
    runtime.block_on(runtime.spawn(test)).unwrap();
}

#[test]
fn records_survive_stopping_each_node_and_then_all_of_them() {
    let mut cluster = Cluster::builder().nodes(3).config("num.partitions", "3").start().unwrap();
    create(&cluster);
    for id in 1..=3 {
        cluster.stop_node(id).unwrap();
        let refused = TcpStream::connect(address(&cluster, id)).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
        write(&cluster, (id as u32 - 1) * 100..id as u32 * 100);
        cluster.start_node(id).unwrap();
        assert_eq!(Client::connect(address(&cluster, id)).unwrap().live_nodes().unwrap().len(), 3);
    }
    for id in [1, 1, 2, 3] {
        cluster.stop_node(id).unwrap();
    }
    // The first has no majority to wait for, and can be stopped in that state.
    cluster.start_node(3).unwrap();
    cluster.stop_node(3).unwrap();
    for id in [3, 2, 1, 1] {
        cluster.start_node(id).unwrap();
    }
    assert_holds(&cluster, 0..300);
    cluster.check().unwrap();
}

#[test]
fn a_single_node_restarts_with_more_records_than_a_wal_file_holds() {
    let mut cluster = Cluster::start().unwrap();
    create(&cluster);
    write(&cluster, 0..10_000);
    cluster.stop_node(1).unwrap();
    cluster.start_node(1).unwrap();
    assert_holds(&cluster, 0..10_000);
}

#[test]
fn a_topic_can_allow_a_record_that_is_larger_than_a_wal_file() {
    let value = vec![b'v'; 5 << 20];
    for count in [1, 3] {
        let mut cluster = Cluster::builder().nodes(count).start().unwrap();
        let configs = vec![("max.message.bytes".to_owned(), (6 << 20).to_string())];
        let mut before = client(&cluster);
        before.create_topic(&NewTopic { name: "t".into(), configs, ..<_>::default() }).unwrap();
        let mut writer = before.writer("t", None, Codec::None).unwrap();
        writer.write(&NewRecord { value: Some(value.clone()), ..<_>::default() }).unwrap();
        writer.flush().unwrap();
        cluster.stop_node(1).unwrap();
        cluster.start_node(1).unwrap();
        let mut after = client(&cluster);
        let mut reader = after.reader("t", None, Start::Beginning).unwrap();
        let mut read = Vec::new();
        while reader.lag().unwrap() > 0 {
            read.extend(reader.read().unwrap().into_iter().map(|record| record.value.unwrap()));
        }
        assert!(read == [&value[..]]);
        cluster.check().unwrap();
    }
}

#[test]
fn the_client_listener_can_require_a_login() {
    let cluster = Cluster::builder()
        .nodes(3)
        .config("listener.security.protocol.map", "CLIENT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT")
        .config("sasl.enabled.mechanisms", "SCRAM-SHA-256")
        .config("millrace.bootstrap.scram.users", "SCRAM-SHA-256=[name=ada,password=secret]")
        .start()
        .unwrap();
    let log_in = |id: i32, password: &str| {
        let properties = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "SCRAM-SHA-256"),
            ("sasl.username", "ada"),
            ("sasl.password", password),
        ];
        let properties = BTreeMap::from(properties.map(|(k, v)| (k.to_owned(), v.to_owned())));
        let security = Security::from_properties(&properties).unwrap();
        Client::connect_with(address(&cluster, id), &security)?.live_nodes()
    };
    for id in 1..=3 {
        assert_eq!(log_in(id, "secret").unwrap().len(), 3);
    }
    assert!(log_in(1, "wrong").is_err());
}

#[test]
fn kcat_writes_a_transaction_and_reads_it_in_a_group() {
    if testkit::skip_without(&["kcat"]) {
        return;
    }
    for count in [1, 3] {
        let cluster = Cluster::builder().nodes(count).start().unwrap();
        let kcat = |args: &[&str], input: &str| {
            let mut command = Command::new("kcat");
            command.args(["-b", cluster.bootstrap_servers(), "-m", "60"]).args(args);
            let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
            child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
            let output = child.wait_with_output().unwrap();
            assert!(output.status.success(), "kcat {args:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        kcat(&["-P", "-t", "t", "-X", "transactional.id=x"], "a\nb\n");
        let read = kcat(&["-G", "g", "-X", "auto.offset.reset=earliest", "-c", "2", "t"], "");
        assert_eq!(read, "a\nb\n");
    }
}
