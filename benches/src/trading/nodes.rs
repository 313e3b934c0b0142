//! The brokers of a trading run, and the addresses of their listeners.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use millrace_client::Options;
use testkit::Member;

use super::Stack;
use crate::systems::{Cluster, Place, System};

/// Nodes that share a CPU would poll in each other's time. Without the return of leadership to
/// preferred replicas, every election has a failure, or a false suspicion, as its cause.
pub const CLUSTER_SETTINGS: &str =
    "millrace.shards.spin.us=0\nauto.leader.rebalance.enable=false\n";
/// Above the ports of the largest cluster and its TLS listeners.
const METRICS_PORT_OFFSET: u16 = 200;

/// Starts new nodes, passes them to `measure`, and kills them.
pub fn with_cluster<T>(
    system: System,
    place: &Place,
    measure: impl FnOnce(&mut Cluster) -> Result<T>,
) -> Result<T> {
    let dir = tempfile::Builder::new().prefix("block-").tempdir_in(&place.dir)?;
    let mut cluster = Cluster::format(system, dir.path(), place)?;
    if system == System::Millrace {
        cluster.members().iter().try_for_each(|member| tune(member, place.nodes))?;
    }
    cluster.start()?;
    cluster.ready()?;
    let result = measure(&mut cluster).with_context(|| cluster.log_tail())?;
    cluster.kill()?;
    Ok(result)
}

/// The lines come first, so that `MILLRACE_SET` can override them.
fn tune(member: &Member, nodes: u16) -> Result<()> {
    let properties = std::fs::read_to_string(member.config_file())?;
    let properties = match nodes {
        1 => with_socket(&properties, member.address, &socket(member)),
        _ => {
            let metrics = metrics_address(member);
            format!("{CLUSTER_SETTINGS}millrace.metrics.listen={metrics}\n{properties}")
        }
    };
    member.configure(&format!("millrace.tuning=latency\n{properties}"))
}

fn with_socket(properties: &str, address: SocketAddr, socket: &Path) -> String {
    let listeners = format!("\nlisteners=PLAINTEXT://{address}");
    properties.replace(&listeners, &format!("{listeners},LOCAL://{}", socket.display()))
}

fn socket(member: &Member) -> PathBuf {
    member.dir.join("broker.sock")
}

pub fn metrics_address(member: &Member) -> SocketAddr {
    SocketAddr::new(member.address.ip(), member.address.port() + METRICS_PORT_OFFSET)
}

/// Fails unless this process has mapped a node's memory exactly if it has offered that. A client
/// falls back to the socket silently.
pub fn check_transport(offers_memory: bool) -> Result<()> {
    let is_mapped = std::fs::read_to_string("/proc/self/maps")?.contains("/memfd:millrace");
    ensure!(is_mapped == offers_memory, "the client uses another transport than its stack names");
    Ok(())
}

/// How the client of `stack` connects.
pub fn client_options(cluster: &Cluster, stack: Stack) -> Options {
    let address = |member: &Member| match matches!(stack, Stack::SharedMemory | Stack::Unix) {
        true => format!("unix:{}", socket(member).display()),
        false => member.address.to_string(),
    };
    let addresses: Vec<_> = cluster.members().iter().map(address).collect();
    let mut options = Options::new(addresses.join(","));
    options.shared_memory = stack == Stack::SharedMemory;
    options
}
