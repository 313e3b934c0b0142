//! Members join a group until it is stable.

use std::cell::RefCell;
use std::rc::Rc;

use anyhow::{Context, Result};

use crate::clock::now_ns;
use crate::load::{Engine, GroupMember, GroupProgress, Recorder, Window};
use crate::results::Sample;
use crate::stage::Stage;
use crate::wire::Connection;

/// Three rounds of heartbeats. The engine then waits some more for a group that is not stable.
const JOIN_WINDOW_NS: u64 = 11_000_000_000;

/// The members of one group, which all subscribe to the same topics.
pub struct Joins<'a> {
    pub topics: &'a [String],
    pub partitions: usize,
    pub members: usize,
    pub is_classic: bool,
    /// The time between the starts of the first and the last member.
    pub spread_ns: u64,
}

impl Joins<'_> {
    pub fn protocol(&self) -> &'static str {
        if self.is_classic { "classic" } else { "consumer" }
    }

    pub fn group(&self) -> String {
        format!("{}-{}-{}", self.topics[0], self.protocol(), self.members)
    }
}

/// Adds the members to `engine` and runs it until their group is stable.
pub fn join(
    stage: &mut Stage<'_>,
    mut engine: Engine,
    plan: &Joins<'_>,
    sample: &mut Sample,
) -> Result<Recorder> {
    let Joins { partitions, members, is_classic, spread_ns, .. } = *plan;
    let address = stage.admin.coordinator(&plan.group())?;
    let connections =
        (0..members).map(|_| Connection::open(address)).collect::<Result<Vec<_>>>()?;
    let progress = Rc::new(RefCell::new(GroupProgress {
        group: plan.group(),
        topics: plan.topics.to_vec(),
        partitions,
        members: vec![(0, 0); members],
        stable_ns: None,
    }));
    let start_ns = now_ns() + 200_000_000;
    for (index, connection) in connections.into_iter().enumerate() {
        let begin_ns = start_ns + spread_ns * index as u64 / members as u64;
        let member = GroupMember::new(connection, progress.clone(), index, is_classic, begin_ns);
        engine.add(Box::new(member))?;
    }
    let end_ns = start_ns + spread_ns + JOIN_WINDOW_NS;
    let mut recorder = Recorder::new(Window { start_ns, end_ns });
    let usage = stage.run(&mut engine, &mut recorder)?;
    let stable_ns = progress.borrow().stable_ns.context("the group did not become stable")?;
    sample.set("stable after", (stable_ns - start_ns) as f64 / 1e6);
    sample.set("broker CPU", 100.0 * usage.broker_cpu_s / usage.seconds);
    (sample.usage, sample.errors) = (usage, recorder.errors.clone());
    Ok(recorder)
}
