//! The CPU time of each `poll` of `millrace-client` on three transports, under loads that tempt it
//! to do too much at once.

use std::io::Write;
use std::ops::Range;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use millrace_client::{Options, Sasl, Tls};
use tls::Authority;

use super::poll_loads;
use super::poll_loads::TOPICS;
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::{Cluster, Durability, Place, tls_address};

const VALID: Range<i64> = 0..4_000_000_000;
const USER: &str = "trader";
const PASSWORD: &str = "benchmark-password";

pub fn run(place: &Place, _: &Settings) -> Result<Vec<Sample>> {
    let (mut clients, mut samples) = (Vec::new(), Vec::new());
    let cluster =
        Cluster::configured(place, |it| add_listeners(it).map(|all| clients.extend(all)))?;
    let mut admin = cluster.ready()?;
    add_user(&cluster)?;
    for (number, (transport, options)) in clients.iter().enumerate() {
        let prefix = format!("polls-{number}");
        for (suffix, partitions) in TOPICS {
            admin.create_topic(&format!("{prefix}-{suffix}"), partitions, 1, &[])?;
        }
        poll_loads::measure(options, &prefix, |load, times| {
            println!("{transport:13} {load:35} {times}");
            let mut sample =
                Sample::new(&format!("{transport}, {load}"), place.system, Durability::Synced);
            let equal = times.0.chunk_by(|a, b| a == b);
            sample.set_buckets("poll", equal.map(|it| (it[0] * 1_000, it.len() as u64)).collect());
            samples.push(sample);
        })?;
    }
    Ok(samples)
}

/// Returns the name and the client's options for each listener.
fn add_listeners(cluster: &Cluster) -> Result<[(&'static str, Options); 3]> {
    let (plain, secure) = (cluster.address(), tls_address(cluster.address()));
    let (socket, store) = (cluster.dir().join("broker.sock"), cluster.dir().join("node.pem"));
    let authority = Authority::new("ca", VALID);
    let issued = authority.issue("node", &[&secure.ip().to_string()], VALID);
    std::fs::write(&store, issued.key + &issued.certificate)?;
    let (socket, store) = (socket.display(), store.display());
    let listeners = format!("PLAINTEXT://{plain},SASL_SSL://{secure},LOCAL://{socket}");
    cluster.add_settings(&format!(
        "listeners={listeners}\nadvertised.listeners={listeners}\n\
         ssl.keystore.type=PEM\nssl.keystore.location={store}\n\
         sasl.enabled.mechanisms=SCRAM-SHA-512\nconnections.max.reauth.ms=2000\n\
         transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n"
    ))?;
    let mut encrypted = Options::new(secure.to_string());
    let trusted = [("ssl.truststore.certificates", authority.certificate())];
    encrypted.tls = Some(Tls::from_properties(trusted)?);
    encrypted.sasl = Some(Sasl::scram_sha_512(USER, PASSWORD));
    Ok([
        ("shared memory", Options::new(format!("unix:{socket}"))),
        ("TCP", Options::new(plain.to_string())),
        ("TLS and SCRAM", encrypted),
    ])
}

fn add_user(cluster: &Cluster) -> Result<()> {
    let mut command = Command::new(&cluster.place.millrace.binary);
    command.args(["user", "set", USER, "-b", &cluster.address().to_string()]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn()?;
    writeln!(child.stdin.take().context("the pipe is missing")?, "{PASSWORD}")?;
    ensure!(child.wait()?.success(), "`millrace user set` has failed");
    Ok(())
}
