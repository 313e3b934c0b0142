//! Draws the racks, and the order of the actions.

use std::rc::Rc;
use std::time::Duration;

use runtime::time::sleep;

use super::actions::{self, Action};
use super::checks;
use super::fleet::Fleet;
use crate::cluster::Cluster;

/// The machines on which nodes can run.
pub const MACHINES: usize = 7;
/// With this many nodes, every topic can have all its replicas.
pub const FACTOR_MAX: usize = 5;

/// Runs the scenario.
pub async fn run(cluster: Rc<Cluster>) -> Result<(), String> {
    let rack_count = cluster.plan.choice("racks", 5);
    let rack = |node: usize| {
        (rack_count > 0).then(|| cluster.plan.choice(&format!("rack {node}"), rack_count + 1))
    };
    let nodes = cluster.plan.voters.max(4 + cluster.below(2) as usize);
    let mut fleet = Fleet::start(&cluster, nodes, (0..MACHINES).map(rack).collect(), "").await?;
    fleet.create_topic(3, 3).await?;

    for _ in 0..8 + cluster.below(16) {
        let action = *cluster.pick(Action::DRAWN).expect("there are actions");
        actions::perform(&mut fleet, action).await.map_err(|it| format!("{action:?}: {it}"))?;
        let pause_ms = [0, 200, 5_000][cluster.below(3) as usize];
        sleep(Duration::from_millis(cluster.below(pause_ms + 1))).await;
    }

    fleet.start_all(FACTOR_MAX);
    checks::check_all(&mut fleet).await
}
