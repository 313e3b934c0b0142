//! Starts one node with three listeners, and runs the loads on each.

use std::io::Write;
use std::net::SocketAddr;
use std::ops::Range;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use millrace_client::{Options, Sasl, Tls};
use tls::Authority;

use super::loads::{TOPICS, measure};
use crate::systems::{Cluster, Place, System, millrace_binary, tls_address};

const VALID: Range<i64> = 0..4_000_000_000;
const USER: &str = "trader";
const PASSWORD: &str = "benchmark-password";

pub fn run(place: &Place) -> Result<()> {
    let mut cluster = Cluster::format(System::Millrace, &place.dir, place)?;
    let clients = add_listeners(&cluster, place)?;
    cluster.start()?;
    let mut admin = cluster.ready()?;
    add_user(cluster.address())?;
    for (number, (transport, options)) in clients.iter().enumerate() {
        let prefix = format!("polls-{number}");
        for (suffix, partitions) in TOPICS {
            admin.create_topic(&format!("{prefix}-{suffix}"), partitions, 1, &[])?;
        }
        measure(options, &prefix, |load, times| println!("{transport:13} {load:35} {times}"))
            .with_context(|| cluster.log_tail())?;
    }
    cluster.kill()
}

/// Returns the name and the client's options for each listener.
fn add_listeners(cluster: &Cluster, place: &Place) -> Result<[(&'static str, Options); 3]> {
    let (plain, secure) = (cluster.address(), tls_address(cluster.address()));
    let (socket, store) = (place.dir.join("broker.sock"), place.dir.join("node.pem"));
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

fn add_user(node: SocketAddr) -> Result<()> {
    let mut command = Command::new(millrace_binary()?);
    command.args(["user", "set", USER, "-b", &node.to_string()]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn()?;
    writeln!(child.stdin.take().context("the pipe is missing")?, "{PASSWORD}")?;
    ensure!(child.wait()?.success(), "`millrace user set` has failed");
    Ok(())
}
