//! How `millrace-client` reaches the nodes.

use anyhow::{Result, ensure};
use millrace_client::Options;
use testkit::Member;

use super::stack::Stack;
use crate::systems::{Cluster, unix_socket};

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
        true => format!("unix:{}", unix_socket(member).display()),
        false => member.address.to_string(),
    };
    let addresses: Vec<_> = cluster.members().iter().map(address).collect();
    let mut options = Options::new(addresses.join(","));
    options.shared_memory = stack == Stack::SharedMemory;
    options
}
