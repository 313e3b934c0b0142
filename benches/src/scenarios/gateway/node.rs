//! A single node with a gateway. Each scenario starts a new one for each durability.

use std::net::SocketAddr;

use anyhow::{Context, Result};

use crate::sample::Sample;
use crate::scenarios::{Settings, Stage};
use crate::systems::{Cluster, Durability, Place, System};

pub const BUDGET_OF_1_GIB: &str = "millrace.memory.bytes=1073741824";

/// Calls `measure` with the gateway's address. `MILLRACE_SET` overrides `properties`.
pub fn for_each_durability(
    durabilities: &[Durability],
    place: &Place,
    settings: &Settings,
    properties: &str,
    measure: fn(Stage<'_>, SocketAddr) -> Result<Vec<Sample>>,
) -> Result<Vec<Sample>> {
    let (place, mut samples) = (&Place { nodes: 1, ..place.clone() }, Vec::new());
    for durability in durabilities {
        let dir = tempfile::Builder::new().prefix("gateway-").tempdir_in(&place.dir)?;
        let mut cluster = Cluster::format(System::Millrace, dir.path(), place)?;
        let member = &cluster.members()[0];
        // A single node leaves its peer port free.
        let (gateway, file) = (member.peer, std::fs::read_to_string(member.config_file())?);
        member.configure(&format!("{properties}\n{file}millrace.gateway.listen={gateway}\n"))?;
        cluster.start()?;
        cluster.ready()?;
        let stage = Stage::new(&cluster, System::Millrace, *durability, settings, place)?;
        samples.extend(measure(stage, gateway).with_context(|| cluster.log_tail())?);
        cluster.kill()?;
    }
    Ok(samples)
}
