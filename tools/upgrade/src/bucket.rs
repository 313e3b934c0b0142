//! An object store that one build has filled, archived with its node for all later builds.
//!
//! The archive holds `bucket`, `node-1/data` and `snapshot.txt`. The bucket has a tiered topic whose
//! oldest records are nowhere else, and a backup of all other topics, the schemas and the settings.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use client::{Isolation, Start};
use record::{BatchBuilder, Codec};
use testkit::address::own_host;

use crate::content::{self, FREQUENT_CHECKPOINTS};
use crate::deployment::Deployment;
use crate::fixture::{SNAPSHOT, WRITER_HOSTS, pack, unpack};
use crate::requests::{BROKER, Partition, Requests, TIMEOUT, retry};
use crate::{probes, snapshot};

pub const ARCHIVE: &str = "bucket.tar.gz";
/// The first format version with backups.
pub const VERSION_MIN: i16 = 9;

const BUCKET: &str = "bucket";
const KEY: &str = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";
/// The standard input of every command: both a schema and a password.
const INPUT: &str = "\"long\"";
const TIERED: Partition<'_> = ("tiered", 0);
const BACKED_UP: Partition<'_> = ("fills", 0);
/// Commands that store a setting, commands that show it, and a part of their output.
const SETTINGS: [[&str; 3]; 5] = [
    ["acl add --allow Role:traders --producer --topic fills", "acl list", "Role:traders"],
    ["role add traders bob", "role list", "bob"],
    ["quota set --user bob producer_byte_rate=123", "quota list", "123"],
    ["schema register fills-value -", "schema get --id 1", INPUT],
    ["user set alice", "user list", "alice"],
];

/// Writes the fixture into the folder of its format version.
pub fn write(binary: &Path, folder: &Path) -> Result<()> {
    let dir = tempfile::tempdir()?;
    deployment(binary, dir.path(), WRITER_HOSTS[0]).run(|deployment| {
        content::write(deployment, true)?;
        let requests = deployment.requests();
        requests.set_config(BROKER, "", "millrace.backup.interval.ms", "3600000")?;
        write_records(&requests)?;
        for [store, ..] in SETTINGS {
            millrace(binary, dir.path(), &requests, store)?;
        }
        let oldest = dir.path().join("node-1/data/tiered-0/00000000000000000000.log");
        millrace(binary, dir.path(), &requests, "backup now")?;
        retry(|| (!oldest.exists()).then_some(()).context("the oldest segment is still local"))?;
        check_beyond_snapshot(binary, dir.path(), &requests)?;
        fs::write(dir.path().join(SNAPSHOT), snapshot::take(&requests)?)?;
        deployment.cluster.stop(TIMEOUT)
    })?;
    pack(dir.path(), &[BUCKET.into(), "node-1/data".into()], &folder.join(ARCHIVE))
}

/// Starts `binary` on a copy of the node and its bucket, which it must read and continue.
pub fn open(binary: &Path, archive: &Path) -> Result<()> {
    let (dir, expected) = unpack(archive)?;
    deployment(binary, dir.path(), own_host()).run(|deployment| {
        deployment.start(FREQUENT_CHECKPOINTS)?;
        probes::check_upgraded(deployment, &expected)?;
        let requests = deployment.requests();
        check_beyond_snapshot(binary, dir.path(), &requests)?;
        millrace(binary, dir.path(), &requests, "backup now")?;
        let verify = "restore --verify --server-config node-1/server.properties";
        millrace(binary, dir.path(), &requests, verify).map(drop)
    })
}

/// Restores a copy of the bucket into a new node of `binary`.
pub fn restore(binary: &Path, archive: &Path) -> Result<()> {
    let (dir, expected) = unpack(archive)?;
    fs::write(dir.path().join("key"), KEY)?;
    deployment(binary, &dir.path().join("new"), own_host()).run(|deployment| {
        deployment.start(FREQUENT_CHECKPOINTS)?;
        let requests = deployment.requests();
        requests.wait_until_finalized()?;
        let restore = format!("restore {} --secrets-key-file key", url(dir.path()));
        millrace(binary, dir.path(), &requests, &restore)?;
        let expected = restorable(&expected);
        snapshot::ensure_equal(&expected, &restorable(&snapshot::take(&requests)?))?;
        check_beyond_snapshot(binary, dir.path(), &requests)
    })
}

/// A restored cluster has new ids, and knows no producers.
fn restorable(snapshot: &str) -> String {
    let is_kept = |line: &&str| {
        let words = Vec::from_iter(line.split_whitespace());
        !matches!(words[..], ["cluster", _] | ["topic", _, "id", _] | [_, "producer", ..])
    };
    snapshot.split_inclusive('\n').filter(is_kept).collect()
}

fn url(dir: &Path) -> String {
    format!("file://{}", dir.join(BUCKET).display())
}

fn deployment(binary: &Path, dir: &Path, host: Ipv4Addr) -> Deployment {
    let mut deployment = Deployment::new(binary, dir, &[host]);
    deployment.settings = format!(
        "remote.log.storage.system.enable=true\nmillrace.remote.url={}\n\
         remote.log.manager.task.interval.ms=50\nlog.segment.delete.delay.ms=0\n\
         millrace.backup.secrets.key={KEY}\nmillrace.registry.listen={host}:0\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS\ntransaction.state.log.num.partitions=1\n\
         transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n",
        url(dir)
    );
    deployment
}

/// Both topics begin with an aborted and a committed transaction.
fn write_records(requests: &Requests) -> Result<()> {
    let cold = [
        ("remote.storage.enable", "true"),
        ("internal.segment.bytes", "1024"),
        ("local.retention.bytes", "0"),
    ];
    content::create(requests, TIERED.0, 1, &cold)?;
    content::create(requests, BACKED_UP.0, 1, &[])?;
    for partition in [TIERED, BACKED_UP] {
        for (value, commits) in [("aborted", false), ("committed", true)] {
            let mut batch = BatchBuilder::new().transactional(true);
            batch.push(content::TIMESTAMP_MS, None, Some(value.as_bytes()), &[])?;
            requests.transact(partition, batch, commits)?;
        }
        for number in 0..20 {
            requests
                .produce(partition, &content::batch(&number.to_string(), None, Codec::None)?)?;
        }
    }
    Ok(())
}

/// Checks the settings, and that the aborted transactions stay hidden.
fn check_beyond_snapshot(binary: &Path, dir: &Path, requests: &Requests) -> Result<()> {
    for [_, show, expected] in SETTINGS {
        let shown = millrace(binary, dir, requests, show)?;
        ensure!(shown.contains(expected), "`{show}` lacks {expected}: {shown}");
    }
    let mut client = requests.client()?;
    for (topic, _) in [TIERED, BACKED_UP] {
        let mut reader =
            client.isolated_reader(topic, None, Start::Beginning, Isolation::ReadCommitted)?;
        let first = retry(|| reader.read()?.into_iter().next().context("no record"))?;
        ensure!(first.value.as_deref() == Some(b"committed"), "{topic} begins with {first:?}");
    }
    Ok(())
}

/// Runs a client command in `dir`, and returns its output.
fn millrace(binary: &Path, dir: &Path, requests: &Requests, line: &str) -> Result<String> {
    let mut command = Command::new(binary);
    command.current_dir(dir).args(line.split(' ')).args(["--bootstrap", &requests.addresses[0]]);
    fs::write(dir.join("input"), INPUT)?;
    let output = command.stdin(fs::File::open(dir.join("input"))?).output()?;
    ensure!(output.status.success(), "`{line}`: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}
