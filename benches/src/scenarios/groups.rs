//! Scenario 18: the rate of offset commits, and the time until a large group is stable.

use std::cell::RefCell;
use std::rc::Rc;

use anyhow::{Context, Result};

use super::Stage;
use crate::clock::now_ns;
use crate::load::{Committer, Engine, GroupMember, GroupProgress, Recorder, Window};
use crate::sample::Sample;
use crate::wire::Connection;

/// Each has a group and a connection of its own, and one commit in flight.
const COMMITTERS: usize = 200;
const MEMBERS: [usize; 2] = [100, 1_000];
/// Three rounds of heartbeats. The engine then waits some more for a group that is not stable.
const JOIN_WINDOW_NS: u64 = 11_000_000_000;

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let partitions = stage.settings.partitions.first().copied().unwrap_or(1_000);
    let topic = stage.topic("groups", partitions)?;
    let mut samples = vec![commit(stage, &topic)?];
    for members in &MEMBERS[usize::from(stage.settings.quick)..] {
        for is_classic in [false, true] {
            samples.push(join(stage, &topic, partitions as usize, *members, is_classic)?);
        }
    }
    Ok(samples)
}

fn commit(stage: &mut Stage<'_>, topic: &str) -> Result<Sample> {
    let groups = (0..COMMITTERS).map(|index| format!("{topic}-{index}"));
    let groups = groups.map(|group| Ok((stage.admin.coordinator(&group)?, group)));
    let groups = groups.collect::<Result<Vec<_>>>()?;
    let window = stage.window(stage.settings.seconds);
    let mut engine = Engine::new()?;
    for (address, group) in groups {
        let committer = Committer::new(Connection::open(address)?, &group, topic, window.end_ns);
        engine.add(Box::new(committer))?;
    }
    let mut recorder = Recorder::new(window);
    let usage = stage.run(&mut engine, &mut recorder)?;
    let mut sample = stage.sample(18, &format!("commits of {COMMITTERS} groups"));
    sample.latencies("commit", &recorder.produce);
    sample.set("requests/s", recorder.acked_requests as f64 / window.seconds());
    sample.set("CPU per request", usage.broker_cpu_s * 1e6 / recorder.acked_requests as f64);
    (sample.usage, sample.errors) = (usage, recorder.errors);
    Ok(sample)
}

/// All members start at the same moment.
fn join(
    stage: &mut Stage<'_>,
    topic: &str,
    partitions: usize,
    members: usize,
    is_classic: bool,
) -> Result<Sample> {
    let protocol = if is_classic { "classic" } else { "consumer" };
    let group = format!("{topic}-{protocol}-{members}");
    let address = stage.admin.coordinator(&group)?;
    let connections =
        (0..members).map(|_| Connection::open(address)).collect::<Result<Vec<_>>>()?;
    let progress = Rc::new(RefCell::new(GroupProgress {
        group,
        topic: topic.to_owned(),
        partitions,
        members: vec![(0, 0); members],
        stable_ns: None,
    }));
    let start_ns = now_ns() + 200_000_000;
    let mut engine = Engine::new()?;
    for (index, connection) in connections.into_iter().enumerate() {
        let member = GroupMember::new(connection, progress.clone(), index, is_classic, start_ns);
        engine.add(Box::new(member))?;
    }
    let mut recorder = Recorder::new(Window { start_ns, end_ns: start_ns + JOIN_WINDOW_NS });
    let usage = stage.run(&mut engine, &mut recorder)?;
    let stable_ns = progress.borrow().stable_ns.context("the group did not become stable")?;
    let mut sample = stage.sample(18, &format!("{members} members, {protocol} protocol"));
    sample.set("stable after", (stable_ns - start_ns) as f64 / 1e6);
    sample.set("broker CPU", 100.0 * usage.broker_cpu_s / usage.seconds);
    (sample.usage, sample.errors) = (usage, recorder.errors);
    Ok(sample)
}
