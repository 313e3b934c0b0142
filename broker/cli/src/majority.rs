//! Forecasts which voters and replicas the cluster would reject because of nodes in maintenance.
//!
//! The controller decides (`check_spares_maintenance`). Plans and dry runs apply its rule for
//! majorities too, so that a command of several steps does not fail halfway.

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
        let has_majority = |nodes: &[i32]| {
            let up = nodes.iter().filter(|id| live.contains(id) && !self.0.contains(id));
            2 * up.count() > nodes.len()
        };
        let needed: Vec<i32> = to.iter().copied().filter(|id| self.0.contains(id)).collect();
        let is_no_worse = !has_majority(from) && needed.iter().all(|id| from.contains(id));
        if needed.is_empty() || has_majority(to) || is_no_worse {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_must_not_make_a_majority_depend_on_a_node_in_maintenance() {
        let maintenance = InMaintenance(vec![3, 4]);
        let allows =
            |from: &[i32], to: &[i32]| maintenance.check("t-0", &[1, 2, 3, 4], from, to).is_ok();
        assert!(allows(&[1, 2, 3], &[1, 2, 4]));
        assert!(!allows(&[1, 2, 3], &[1, 3, 4]));
        assert!(!allows(&[1, 2, 3], &[2, 3]));
        assert!(!allows(&[1, 2, 3], &[1, 3, 5]), "node 5 is down");
        assert!(allows(&[1, 3], &[2, 3]), "it needed node 3 before");
        assert!(!allows(&[1, 3], &[4, 3]));
    }
}
