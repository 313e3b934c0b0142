//! Waits until the nodes of a cluster see each other.
//!
//! A node serves as soon as it is registered. Creating a topic with three replicas needs three live
//! nodes in the metadata of whichever node gets the request, so every node is polled.

use crate::{Client, Connection, Security};
use std::thread::sleep;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A new cluster finalizes its format version within a second. One that is held at an earlier
/// version never does, which is not an error.
const FINALIZATION_WAIT_MAX: Duration = Duration::from_secs(3);

/// Waits until the node at each address reports `nodes` live nodes. After `timeout`, the error
/// names a node that does not. Then waits briefly for the latest format version, which tiered
/// topics, links and imports need.
pub fn wait_for_nodes(
    addresses: &[String],
    security: &Security,
    nodes: usize,
    timeout: Option<Duration>,
) -> Result<(), String> {
    let begin = Instant::now();
    for address in addresses {
        while let Err(reason) = check(address, security, nodes) {
            if timeout.is_some_and(|timeout| begin.elapsed() > timeout) {
                return Err(format!("{address} does not report {nodes} live nodes: {reason}"));
            }
            sleep(POLL_INTERVAL);
        }
    }
    let begin = Instant::now();
    for address in addresses {
        let Ok(mut connection) = Connection::open_with(address, security) else { continue };
        wait_for_finalization(&mut connection, begin);
    }
    Ok(())
}

impl Client {
    /// Gives a cluster that has just formed a moment to finalize its format version, without which it
    /// rejects the newer configs.
    pub fn wait_for_format_version(&mut self) -> Result<(), crate::ClientError> {
        wait_for_finalization(self.any()?, Instant::now());
        Ok(())
    }
}

fn wait_for_finalization(connection: &mut Connection, begin: Instant) {
    while begin.elapsed() < FINALIZATION_WAIT_MAX
        && connection.awaits_format_version().unwrap_or(false)
    {
        sleep(POLL_INTERVAL);
    }
}

fn check(address: &str, security: &Security, nodes: usize) -> Result<(), String> {
    let live = Client::connect_with(address, security).and_then(|mut client| client.live_nodes());
    match live.map_err(|error| error.to_string())?.len() {
        live if live >= nodes => Ok(()),
        live => Err(format!("it reports {live}")),
    }
}
