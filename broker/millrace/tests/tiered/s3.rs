//! Tiered storage against a real S3 server: SeaweedFS on a loopback address of its own. The stage
//! `s3` of `.ci/run` sets `WEED` to its program and runs these tests, with the feature `s3-tests`.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use testkit::{Process, Signal};

use super::restore::lose_and_restore;
use super::tiers::*;
use crate::node::address::own_host;
use crate::node::records::{self, create};
use crate::node::{Node, eventually};

const IDENTITIES: &str = r#"{"identities": [{"name": "test", "actions": ["Admin", "Read", "List", "Write"],
    "credentials": [{"accessKey": "test-access", "secretKey": "test-secret"}]}]}"#;
const FILER_PORT: u16 = 8888;

struct Seaweed {
    process: Process,
    host: Ipv4Addr,
}

impl Seaweed {
    /// Starts a server with the bucket `tiers`.
    fn start(dir: &Path) -> Seaweed {
        let weed = || {
            let mut command = Command::new(std::env::var_os("WEED").expect("WEED names SeaweedFS"));
            command.env_clear().env("HOME", dir).current_dir(dir);
            command
        };
        let (host, log) = (own_host(), std::fs::File::create(dir.join("weed.log")).unwrap());
        std::fs::write(dir.join("s3.json"), IDENTITIES).unwrap();
        let mut server = weed();
        server.args(["server", "-dir=.", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"]);
        server.args([
            format!("-ip={host}"),
            format!("-ip.bind={host}"),
            format!("-s3.ip.bind={host}"),
        ]);
        server.args(["-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=32"]);
        let process = Process::spawn(server.arg("-volume.minFreeSpace=64MiB").stderr(log)).unwrap();
        let seaweed = Seaweed { process, host };
        let is_up = || {
            std::net::TcpStream::connect((host, 8333)).ok()?;
            seaweed.filer("/")
        };
        testkit::poll(Duration::from_secs(120), is_up).expect("SeaweedFS starts");
        let mut shell = weed();
        shell.args([
            "shell",
            &format!("-master={host}:9333"),
            &format!("-filer={host}:{FILER_PORT}"),
        ]);
        let mut shell = shell.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        shell.stdin.take().unwrap().write_all(b"s3.bucket.create -name tiers\n").unwrap();
        assert!(shell.wait().unwrap().success());
        eventually("the bucket", || seaweed.filer("/buckets/tiers/"));
        seaweed
    }

    /// The filer's page for a directory.
    fn filer(&self, path: &str) -> Option<String> {
        let address = SocketAddr::from((self.host, FILER_PORT));
        let (status, page) = testkit::http::get(address, path, Duration::from_secs(5)).ok()?;
        (status == 200).then_some(page)
    }

    fn settings(&self, prefix: &str, secret: &str) -> Vec<String> {
        vec![
            format!("millrace.remote.url=s3://tiers/{prefix}"),
            format!("millrace.remote.endpoint=http://{}:8333", self.host),
            "millrace.remote.region=us-east-1".to_owned(),
            "millrace.remote.access.key=test-access".to_owned(),
            format!("millrace.remote.secret.key={secret}"),
        ]
    }
}

#[test]
fn an_s3_server_stores_serves_and_restores_segments_through_an_outage() {
    let dir = tempfile::tempdir().unwrap();
    let seaweed = Seaweed::start(dir.path());
    lose_and_restore(dir.path(), &seaweed.settings("restore", "test-secret"));

    let start = |secret| {
        let store = seaweed.settings("outage", secret);
        let more = ["millrace.remote.request.timeout.ms=3000"];
        let settings: Vec<_> = store.iter().map(String::as_str).chain(PROMPT).chain(more).collect();
        Node::start_listening(&dir.path().join("node"), 2, &settings)
    };
    let (node, log) = start("wrong-secret");
    let large = [&COLD[..], &[("internal.segment.bytes", "12000000")]].concat();
    create(&node, "t", 1, &large);
    records::write(&node, "t", 0, 2_000, 10_000);
    log.wait_for("SignatureDoesNotMatch");
    assert!(!log.so_far().contains("wrong-secret"));
    assert_eq!(offset(&mut node.connect(), EARLIEST_LOCAL), Some(0));
    node.kill();

    let (node, log) = start("test-secret");
    let connection = &mut node.connect();
    wait_until_cold(connection, 2_000);
    seaweed.process.pause().unwrap();
    records::write(&node, "t", 2_000, 2_100, 10_000);
    assert!(fetch_at(connection, 0).records.unwrap_or_default().is_empty());
    assert!(!fetch_at(connection, 2_000).records.unwrap().is_empty());
    log.wait_for("timed out");
    seaweed.process.signal(Signal::CONT).unwrap();
    wait_until_cold(connection, 2_100);
    records::assert_once_each(&records::read_all(&node, "t"), 2_100);
}
