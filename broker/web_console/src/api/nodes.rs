//! Requests that each node serves only for itself. A page shows what the other nodes report while
//! one is down.

use std::collections::BTreeSet;

use client::{Client, ClientError};
use context::node_stats::Query;
use serde::Serialize;

use crate::call::Call;
use crate::error::{ApiError, Result};

/// A node whose part of a list is missing.
#[derive(Serialize)]
pub struct Failure {
    pub node: i32,
    pub error: String,
}

/// The response of each node that gave one, and the other nodes.
pub type Responses<T> = (Vec<(i32, T)>, Vec<Failure>);

/// The brokers of the cluster at the start of a call.
pub struct Nodes {
    /// Each id, and whether the node responds.
    pub all: Vec<(i32, bool)>,
}

impl Nodes {
    /// Also makes the nodes' addresses known to `client`.
    pub fn find(call: &Call<'_>, client: &mut Client) -> Result<Nodes> {
        // A dead node is listed until it is fenced, and the client would retry it for ten seconds.
        let responding: BTreeSet<i32> = call.stats(&Query::Load).iter().map(|it| it.0.0).collect();
        let live: BTreeSet<i32> = client.live_nodes()?.iter().map(|node| node.id).collect();
        let is_online = |id: i32| live.contains(&id) && responding.contains(&id);
        let image = call.image()?;
        Ok(Nodes { all: image.brokers().map(|(id, _)| (id.0, is_online(id.0))).collect() })
    }

    /// The node that the path names, if it responds.
    pub fn named(&self, call: &Call<'_>) -> Result<i32> {
        let name = call.name();
        match self.all.iter().find(|(id, _)| name.parse() == Ok(*id)) {
            Some((id, true)) => Ok(*id),
            Some((id, false)) => Err(ApiError::Unavailable(format!("node {id} is down"))),
            None => Err(ApiError::NotFound(format!("node {name} does not exist"))),
        }
    }

    /// Calls `request` for each node that responds. Only an error that is not transient, such as a
    /// denial, fails the whole call.
    pub fn each<T>(
        &self,
        mut request: impl FnMut(i32) -> Result<T, ClientError>,
    ) -> Result<Responses<T>> {
        let (mut responses, mut failures) = (Vec::new(), Vec::new());
        for &(node, is_online) in &self.all {
            match is_online.then(|| request(node)) {
                Some(Ok(response)) => responses.push((node, response)),
                Some(Err(error)) if !error.is_transient() => return Err(error.into()),
                Some(Err(error)) => {
                    failures.push(Failure { node, error: ApiError::from(error).to_string() });
                }
                None => failures.push(Failure { node, error: "it is down".to_owned() }),
            }
        }
        Ok((responses, failures))
    }
}
