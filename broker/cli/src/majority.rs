//! Forecasts which voters and replicas the cluster would reject because of nodes in maintenance.
//!
//! The controller decides. Plans and dry runs call its rule beforehand, so that a command of several
//! steps does not fail halfway.

use anyhow::Result;
use client::{Client, ClientError, Leadership};

use crate::cluster::sentence;
use crate::output::list;
use crate::plan::NoPlan;

/// The nodes in maintenance; none if the cluster has no such thing.
#[derive(Debug, Default)]
pub struct InMaintenance(pub Vec<i32>);

impl InMaintenance {
    pub fn fetch(client: &mut Client) -> Result<InMaintenance, ClientError> {
        Ok(InMaintenance(Leadership::of(client).overview()?.nodes_in_maintenance))
    }

    /// Checks that `what` does not come to need a node in maintenance by moving `from` nodes `to`
    /// others.
    pub fn check(&self, what: &str, live: &[i32], from: &[i32], to: &[i32]) -> Result<(), NoPlan> {
        let (is_live, is_in_maintenance) = (|id| live.contains(&id), |id| self.0.contains(&id));
        let needed = controller::needed_in_maintenance(from, to, 0, is_live, is_in_maintenance);
        if needed.is_empty() {
            return Ok(());
        }
        Err(NoPlan(format!(
            "{what} would be on nodes {}, and have no majority without those in maintenance ({}); \
             disable their maintenance first",
            list(to),
            list(&needed)
        )))
    }
}

/// Checks the metadata voters that adding one node and removing another would leave.
pub fn check_voters(client: &mut Client, added: Option<i32>, removed: Option<i32>) -> Result<()> {
    let maintenance = InMaintenance::fetch(client)?;
    if maintenance.0.is_empty() {
        return Ok(());
    }
    let nodes = [client.registered_nodes()?, client.dedicated_controllers()?].concat();
    // A dedicated controller is not listed until it votes, and only a running one is added.
    let live: Vec<i32> = nodes.iter().filter(|it| it.alive).map(|it| it.id).chain(added).collect();
    let from: Vec<i32> = client.voters()?.iter().map(|voter| voter.id).collect();
    let kept = from.iter().copied().filter(|id| Some(*id) != removed);
    let to: Vec<i32> = kept.chain(added).collect();
    maintenance.check("the metadata quorum", &live, &from, &to).map_err(sentence)
}
