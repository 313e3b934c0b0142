//! Scenario 18: the rate of offset commits, and the time until a large group is stable.
//! Scenario 32: the longest time for which a large assignment holds a shard.

use std::cell::RefCell;
use std::rc::Rc;

use anyhow::{Context, Result};

use super::Stage;
use crate::clock::now_ns;
use crate::load::{Committer, Engine, GroupMember, GroupProgress, Probe, Recorder, Window};
use crate::sample::Sample;
use crate::systems::System;
use crate::wire::Connection;

/// Each has a group and a connection of its own, and one commit in flight.
const COMMITTERS: usize = 200;
const MEMBERS: [usize; 2] = [100, 1_000];
const HEARTBEAT_INTERVAL_NS: u64 = 5_000_000_000;
/// Three rounds of heartbeats. The engine then waits some more for a group that is not stable.
const JOIN_WINDOW_NS: u64 = 11_000_000_000;

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let partitions = stage.settings.partitions.first().copied().unwrap_or(1_000);
    let topics = [stage.topic("groups", partitions)?];
    if stage.system == System::Kafka {
        // The general warm-up does not make the JVM compile the coordinator.
        commit(stage, &topics[0])?;
    }
    let mut samples = vec![commit(stage, &topics[0])?];
    for &members in &MEMBERS[usize::from(stage.settings.quick)..] {
        for is_classic in [false, true] {
            let partitions = partitions as usize;
            let plan = Joins { topics: &topics, partitions, members, is_classic, spread_ns: 0 };
            let point = format!("{members} members, {} protocol", plan.protocol());
            let mut sample = stage.sample(18, &point);
            join(stage, Engine::new()?, &plan, &mut sample)?;
            samples.push(sample);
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

/// Scenario 32. The members start one by one, so that the probe waits for one heartbeat at a time,
/// and not for a queue of them.
pub fn run_large_assignment(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let partitions = stage.settings.partitions.first().copied().unwrap_or(10_000);
    let mut samples = Vec::new();
    for count in [1, partitions.min(100)] {
        let topics = (0..count).map(|_| stage.topic("assigned", partitions / count));
        let topics = topics.collect::<Result<Vec<_>>>()?;
        let plan = Joins {
            topics: &topics,
            partitions: (partitions / count * count) as usize,
            members: MEMBERS[1],
            is_classic: false,
            spread_ns: HEARTBEAT_INTERVAL_NS,
        };
        let point = format!("{} partitions of {count} topics", plan.partitions);
        let mut sample = stage.sample(32, &point);
        let mut engine = Engine::new()?;
        engine.add(Box::new(Probe::new(Connection::open(
            stage.admin.coordinator(&plan.group())?,
        )?)))?;
        let recorder = join(stage, engine, &plan, &mut sample)?;
        sample.set("shard held, longest", recorder.produce.max() as f64 / 1e6);
        sample.set("load turn, longest", recorder.longest_iteration_ns as f64 / 1e6);
        samples.push(sample);
    }
    Ok(samples)
}

/// The members of one group, which all subscribe to the same topics.
struct Joins<'a> {
    topics: &'a [String],
    partitions: usize,
    members: usize,
    is_classic: bool,
    /// The time between the starts of the first and the last member.
    spread_ns: u64,
}

impl Joins<'_> {
    fn protocol(&self) -> &'static str {
        if self.is_classic { "classic" } else { "consumer" }
    }

    fn group(&self) -> String {
        format!("{}-{}-{}", self.topics[0], self.protocol(), self.members)
    }
}

/// Adds the members to `engine` and runs it until their group is stable.
fn join(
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
