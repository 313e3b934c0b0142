//! Nodes with an HTTP listener.

use std::net::SocketAddr;

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{Settings, Stage};
use crate::systems::{Cluster, Place};

pub const BUDGET_OF_1_GIB: &str = "millrace.memory.bytes=1073741824";

/// Calls `measure` with the gateway's address. `MILLRACE_SET` overrides `properties`.
pub fn with_gateway(
    place: &Place,
    settings: &Settings,
    properties: &str,
    measure: fn(Stage<'_>, SocketAddr) -> Result<Vec<Sample>>,
) -> Result<Vec<Sample>> {
    settings.for_each_durability(|durability| {
        let (cluster, gateway) = with_listener(place, "millrace.gateway.listen", properties)?;
        measure(Stage::new(&cluster, durability, settings)?, gateway)
    })
}

/// Starts nodes, the first of which listens at the returned address for `key`.
pub fn with_listener(place: &Place, key: &str, properties: &str) -> Result<(Cluster, SocketAddr)> {
    let address = SocketAddr::new(place.address.ip(), testkit::address::free_port()?);
    let cluster = Cluster::configured(place, |cluster| {
        cluster.add_defaults(properties)?;
        cluster.edit_settings(
            |it, text| if it.id == 1 { format!("{text}\n{key}={address}\n") } else { text },
        )
    })?;
    Ok((cluster, address))
}
