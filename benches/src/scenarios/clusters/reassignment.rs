//! Every partition is reassigned to the next of three nodes.

use anyhow::{Result, ensure};

use super::moves;
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::Place;
use crate::wire::Admin;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    moves::measure(
        place,
        moves::counts(settings),
        |_| None,
        |cluster, _| rotate(&mut cluster.ready()?),
    )
}

fn rotate(admin: &mut Admin) -> Result<()> {
    let placed = admin.placed(moves::TOPIC)?;
    let moves: Vec<_> = placed.iter().map(|it| (it.partition, it.leader % 3 + 1, -1)).collect();
    admin.reassign(moves::TOPIC, &moves)?;
    admin.wait_for_moves()?;
    let now = admin.placed(moves::TOPIC)?;
    let arrived = now.iter().zip(&moves).filter(|(now, (_, node, _))| now.leader == *node);
    ensure!(arrived.count() == moves.len(), "not all partitions have reached their nodes");
    Ok(())
}
