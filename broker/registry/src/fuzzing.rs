//! A registry without `_schemas` and without worker processes, for `tools/fuzz`.

use std::sync::Arc;

use http_server::Broker;
use schema_worker::Workers;

use crate::capacity::Capacity;
use crate::follower::Follower;
use crate::registry::{Registry, Shared};
use crate::writer::Writer;

impl Registry {
    /// An empty registry that keeps its state in memory, and parses schemas in the calling thread.
    pub fn detached(broker: &Broker) -> Registry {
        let (follower, capacity) = (Follower::detached(broker), Capacity::of(0));
        let writer = Writer::new(broker, &follower, capacity.state_bytes);
        let workers = Workers::uncontained();
        Registry(Arc::new(Shared { broker: broker.clone(), follower, writer, workers, capacity }))
    }
}
