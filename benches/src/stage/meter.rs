//! Reads the counters of a stage's nodes at the edges of a window.

use std::cell::RefCell;

use super::session::Stage;
use crate::host::Snapshot;
use crate::system_calls::SystemCalls;
use crate::systems::Cluster;

pub struct Meter<'a> {
    cluster: &'a Cluster,
    calls: RefCell<Option<SystemCalls>>,
}

impl<'a> Meter<'a> {
    pub fn new(stage: &Stage<'a>) -> Meter<'a> {
        let count = || SystemCalls::count(&stage.cluster.pids()).ok();
        let calls = stage.settings.counts_system_calls.then(count).flatten();
        Meter { cluster: stage.cluster, calls: calls.into() }
    }

    pub fn read(&self) -> Snapshot {
        let mut snapshot = self.cluster.snapshot();
        snapshot.system_calls = self.calls.borrow_mut().as_mut().and_then(SystemCalls::total);
        snapshot
    }
}
