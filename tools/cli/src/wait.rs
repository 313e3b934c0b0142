//! `millrace cluster wait`: waits until the nodes of a cluster see each other.
//!
//! A node serves as soon as it is registered. Creating a topic with three replicas needs three live
//! nodes in the metadata of whichever node gets the request, so every node is polled.

use client::Client;
use std::thread::sleep;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Waits until the node at each address reports `nodes` live nodes. After `timeout`, the error
/// names a node that does not.
pub fn wait_for_nodes(
    addresses: &[String],
    nodes: usize,
    timeout: Option<Duration>,
) -> Result<(), String> {
    let begin = Instant::now();
    for address in addresses {
        while !knows(address, nodes) {
            if timeout.is_some_and(|timeout| begin.elapsed() > timeout) {
                return Err(format!("{address} does not report {nodes} live nodes"));
            }
            sleep(POLL_INTERVAL);
        }
    }
    Ok(())
}

fn knows(address: &str, nodes: usize) -> bool {
    let live = Client::connect(address).and_then(|mut client| client.live_nodes());
    live.is_ok_and(|live| live.len() >= nodes)
}
