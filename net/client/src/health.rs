//! Whether a node's view of the cluster is current, and the problems that the nodes report. Only
//! Millrace serves these.

use crate::client::{Client, retry};
use crate::connection::Connection;
use crate::error::ClientError;
use protocol::ApiKey;
pub use protocol::health::Freshness;
use protocol::health::{self, Query};
pub use protocol::latency::Query as LatencyQuery;
use std::collections::BTreeSet;
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// How long to look for a node with a better view. Nodes that hang are not waited for.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(2);

/// The health requests of a client.
pub struct Health<'a>(&'a mut Client);

impl<'a> Health<'a> {
    pub fn of(client: &'a mut Client) -> Health<'a> {
        Health(client)
    }

    /// If the client's node may be stale, moves the client to the node with the best view of the
    /// same cluster. Returns how far the view that it ends up with can be trusted. A broker that
    /// does not report that counts as current.
    pub fn use_current_node(&mut self) -> Result<Freshness, ClientError> {
        let Some((mut best, cluster_id)) = retry(|| freshness(self.0.any()?))? else {
            return Ok(Freshness::Current);
        };
        if best == Freshness::Current {
            return Ok(best);
        }
        let advertised = self.0.live_nodes()?.into_iter().map(|node| node.address);
        let mut others: BTreeSet<String> = advertised.chain(self.0.bootstrap.clone()).collect();
        others.remove(&self.0.home);
        let (sender, responses) = mpsc::channel();
        for address in others {
            let (sender, security) = (sender.clone(), self.0.security().clone());
            std::thread::spawn(move || {
                let mut connection = Connection::open_with(&address, &security).ok()?;
                let state = freshness(&mut connection).ok()??;
                sender.send((state, address, connection)).ok()
            });
        }
        drop(sender);
        let deadline = Instant::now() + SEARCH_TIME_MAX;
        while best != Freshness::Current
            && let Ok(((found, its_cluster), address, connection)) =
                responses.recv_timeout(deadline.saturating_duration_since(Instant::now()))
        {
            if found < best && its_cluster == cluster_id {
                best = found;
                self.0.connections.insert(address.clone(), connection);
                self.0.home = address;
            }
        }
        Ok(best)
    }

    /// The connections in a full page of [`Health::connections`].
    pub const PAGE_CONNECTIONS: usize = protocol::clients::PAGE_CONNECTIONS;

    /// A page of a node's client connections, starting at the id `from`, as a JSON array; `None` if
    /// the broker cannot list them. The request is not retried.
    pub fn connections(&mut self, node: i32, from: u64) -> Result<Option<Vec<u8>>, ClientError> {
        let response = self.0.node(node)?.call(&protocol::clients::request(from))?;
        let what = || format!("list the clients of node {node}");
        ClientError::check(what, response.error_code, response.error_message.as_deref())?;
        Ok(protocol::clients::page(&response).map(<[u8]>::to_vec))
    }

    /// What was slow on a node and why, as JSON; `None` if the broker has no flight recorder. The
    /// request is not retried.
    pub fn latency(
        &mut self,
        node: i32,
        query: &LatencyQuery,
    ) -> Result<Option<Vec<u8>>, ClientError> {
        let response = self.0.node(node)?.call(&query.request())?;
        let what = || format!("read the flight recorder of node {node}");
        ClientError::check(what, response.error_code, response.error_message.as_deref())?;
        Ok(protocol::latency::report(&response).map(<[u8]>::to_vec))
    }

    /// A node's metrics in the OpenMetrics text format; `None` if the broker serves them only over
    /// HTTP. The request is not retried.
    pub fn metrics(&mut self, node: i32) -> Result<Option<String>, ClientError> {
        let response = self.0.node(node)?.call(&protocol::metrics_page::request())?;
        let what = || format!("read the metrics of node {node}");
        ClientError::check(what, response.error_code, response.error_message.as_deref())?;
        Ok(protocol::metrics_page::text(&response).map(str::to_owned))
    }

    /// The problems that the nodes report, as JSON; `None` if the broker does not know the query.
    pub fn report(&mut self) -> Result<Option<Vec<u8>>, ClientError> {
        let response = self.0.ask(&Query::Report.request())?;
        let what = || "describe the cluster".to_owned();
        ClientError::check(what, response.error_code, response.error_message.as_deref())?;
        Ok(health::result(&response).map(|(_, json)| json.to_vec()))
    }
}

/// The freshness and the cluster id of a node, if it reports them.
fn freshness(connection: &mut Connection) -> Result<Option<(Freshness, String)>, ClientError> {
    if !connection.version_up_to(ApiKey::DescribeCluster, i16::MAX).is_ok_and(|it| it >= 2) {
        return Ok(None);
    }
    let response = connection.call(&Query::Freshness.request())?;
    Ok(health::result(&response).map(|(it, _)| (it, response.cluster_id.to_string())))
}
