//! `millrace top`, `perf` and `debug`.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};

use protocol::messages::ApiVersionsResponse;
use protocol::{ApiKey, ApiResponse};

use super::shell::Shell;
use crate::node::address::own_host;
use crate::node::eventually;

#[test]
fn top_finds_the_metrics_of_a_group_with_control_characters_in_its_name() {
    Shell::start(&[&format!("millrace.metrics.listen={}:9644", own_host())]).transcript(&[
        "seq 5 | millrace produce t => 5 records",
        r"millrace group seek $(printf 'a\033c') --to end -t t => t 0 - 5",
        r"millrace top --interval 1ms => a\u{1b}c classic Empty 0 0 0.0 s",
    ]);
}

#[test]
fn perf_opens_more_files_than_the_soft_limit_allows() {
    let line = "ulimit -S -n 32; millrace perf produce t -n 50 --connections 20 => produce 50";
    Shell::start(&[]).transcript(&[line]);
}

#[test]
fn perf_accounts_for_every_record_and_top_shows_the_lag_without_metrics() {
    let (shell, unused) = (Shell::start(&[]), format!("{}:9644", own_host()));
    let result = shell.json("millrace perf e2e t -p 2 --rate 2000 --records 100 --record-size 16");
    for row in [&result["produce"], &result["e2e"]] {
        assert_eq!((&row["records"], &row["bytes"]), (&100.into(), &1600.into()), "{result}");
        assert!(row["latency_ms"]["p99"].is_f64(), "{result}");
    }
    shell.transcript(&[
        "millrace perf produce t --rate max --records 50 => produce 50",
        "millrace perf consume t => fetch 150",
        "millrace group seek g --to start --topic t => t 1 - 0",
        &format!("millrace top --interval 1ms --metrics {unused} => g classic Empty - 150"),
    ]);
}

#[test]
fn perf_follows_the_size_limit_of_the_topic_with_every_codec_and_reports_a_rejected_record() {
    let shell = Shell::start(&[]);
    shell.transcript(&["millrace topic create t -c max.message.bytes=4096 => created"]);
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let result = shell.json(&format!("millrace perf e2e t --rate max -n 40 --codec {codec}"));
        assert_eq!(result["e2e"]["bytes"], 40 * 1024, "{result}");
    }
    shell.transcript(&[
        "millrace perf consume t --from -7 => fetch 7",
        "millrace perf consume t --from end --duration 1ms => age 0",
        "millrace perf produce t -n 1 --record-size 5000 !> MESSAGE_TOO_LARGE",
    ]);
}

fn read_frame(socket: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    socket.read_exact(&mut frame).map(|()| frame)
}

fn write_frame(socket: &mut TcpStream, frame: &[u8]) -> io::Result<()> {
    socket.write_all(&[&(frame.len() as u32).to_be_bytes(), frame].concat())
}

/// Relays requests, but offers Metadata only up to the version of Kafka 3.0.
fn relay_as_an_old_broker(mut client: TcpStream, mut node: TcpStream) -> io::Result<()> {
    loop {
        let request = read_frame(&mut client)?;
        write_frame(&mut node, &request)?;
        let mut response = read_frame(&mut node)?;
        if request[..2] == (ApiKey::ApiVersions as i16).to_be_bytes() {
            let (version, body) = (request[3].into(), response.split_off(4));
            let mut served = ApiVersionsResponse::decode_body(body.into(), version).unwrap();
            let is_metadata = |key| key == ApiKey::Metadata as i16;
            served.api_keys.iter_mut().find(|it| is_metadata(it.api_key)).unwrap().max_version = 11;
            let mut body = Default::default();
            served.encode_body(&mut body, version).unwrap();
            response.extend_from_slice(&body);
        }
        write_frame(&mut client, &response)?;
    }
}

#[test]
fn perf_measures_a_broker_that_is_too_old_for_the_polling_client() {
    let shell = Shell::start(&[]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (old, node) = (listener.local_addr().unwrap(), shell.node.address.clone());
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(node) = TcpStream::connect(&node) else { return };
            std::thread::spawn(move || relay_as_an_old_broker(client, node));
        }
    });
    let result = shell.json(&format!("millrace perf e2e t -n 20 -b {old}"));
    assert_eq!(result["e2e"]["records"], 20, "{result}");
    shell.transcript(&[
        &format!("millrace perf consume t -b {old} => fetch 20"),
        &format!("millrace perf produce t -n 1 -b {old} 2>&1 => using the blocking client"),
    ]);
}

#[test]
fn a_bundle_has_the_state_of_the_cluster_and_no_secret() {
    let port = format!("{}:9644", own_host());
    let metrics = format!("millrace.metrics.listen={port}");
    let shell =
        Shell::start(&[&metrics, "millrace.http.users=ada:hush-http", "my.token=hush-node"]);
    shell.transcript(&[
        "millrace topic create t -c retention.ms=12345678 => created",
        "millrace cluster config set plugin.setting=hush-dynamic => not a known key",
        r"printf 'node.id=1\nssl.key.password=hush-key\n' > server.properties; echo ok == ok",
        r"printf 'started\nkey is hush-key\n' > node.log; echo ok == ok",
        "millrace debug bundle b.tgz -c server.properties -l node.log == wrote b.tgz",
        "millrace debug bundle b.tgz !> cannot create b.tgz",
        &format!("millrace debug bundle c.tgz --metrics {port} => use --metrics-login"),
        &format!("millrace debug bundle d.tgz --metrics {port} --metrics-login ada:hush-http == wrote d.tgz"),
    ]);
    let content = shell.output("tar -xzOf b.tgz");
    for part in ["12345678", "node.id=1", "started", "millrace_connections", "\"healthy\""] {
        assert!(content.contains(part), "{part}");
    }
    assert!(content.contains("drive_waits") && !content.contains("hush"));
}

#[test]
fn debug_latency_takes_a_period_and_rejects_what_does_not_exist() {
    Shell::start(&[]).transcript(&[
        "seq 5 | millrace produce t => 5 records",
        "millrace debug latency --topic t => Sum of all pauses",
        "millrace debug latency --until 1h => Slowest records: none",
        "millrace debug latency --until 1h => No record took a millisecond",
        "millrace debug latency => The recorder cannot see",
        "millrace debug latency --since 1m --until 1h !> --since is after",
        "millrace debug latency --topic nowhere !> nowhere",
        "millrace debug latency --node 77 !> not a live broker",
    ]);
}

#[test]
fn top_needs_no_metrics_port_and_knows_the_names_of_the_series() {
    let shell = Shell::start(&["millrace.metrics.listen="]);
    shell.output("seq 3 | millrace produce t && millrace group seek g --to 1 --topic t");
    let report = eventually("the group's lag in the metrics", || {
        let report = shell.json("millrace top --interval 100ms");
        report["groups"][0]["lag_seconds"].is_f64().then_some(report)
    });
    assert_eq!(report["groups"][0]["lag"], 2, "{report}");
    for section in ["shards", "topics", "groups"] {
        for (field, value) in report[section][0].as_object().expect("a row") {
            // An idle shard syncs nothing.
            assert!(!value.is_null() || field == "wal_sync_seconds", "{field}: {report}");
        }
    }
}

#[test]
fn the_kafka_port_serves_metrics_only_to_a_user_who_may_describe_the_cluster() {
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let shell = Shell::start(&[authorizer]);
    let denied = client::Health::of(&mut shell.node.client()).metrics(1).unwrap_err();
    assert_eq!(denied.code(), Some(protocol::ErrorCode::ClusterAuthorizationFailed), "{denied}");
}
