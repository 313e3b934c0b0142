//! How long partitions are unavailable for writes after their leader is killed,
//! stopped, or paused (which looks like an unresponsive host).
//!
//! A subset of the partitions gets a record every 25 ms from one writer per node, so the result
//! does not depend on how fast a client discovers the new leader. The time counts from the kill or
//! pause, or from the last record that the stopping node acknowledged, to the first record that a
//! survivor acknowledges. Afterwards every acknowledged record is verified. Then the victim comes
//! back, and the next leader is taken down once all replicas are in sync again.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::{verification, writers};
use crate::clock::now_ns;
use crate::results::{Sample, median};
use crate::stage::{Settings, Stage, warm_up};
use crate::systems::{Cluster, Departure, Durability, Place, System};
use crate::wire::Admin;

const COUNTS: [i32; 3] = [10, 1_000, 10_000];
const REPEATS: usize = 20;
const REPEATS_QUICK: usize = 3;
/// Partitions that are written to.
const WATCHED_MAX: usize = 24;
const BEFORE: Duration = Duration::from_secs(1);
/// Maximum time to wait for a partition to become available again.
const UNAVAILABLE_MAX: Duration = Duration::from_secs(120);
const IN_SYNC_LIMIT: Duration = Duration::from_secs(120);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let counts = if settings.is_headline { &COUNTS[..1] } else { &COUNTS };
    let measure = |&count| settings.for_each_durability(|it| measure(place, settings, it, count));
    Ok(settings.sizes(counts, counts).iter().map(measure).collect::<Result<Vec<_>>>()?.concat())
}

fn measure(
    place: &Place,
    settings: &Settings,
    durability: Durability,
    count: i32,
) -> Result<Vec<Sample>> {
    // After a kill, Kafka waits for a session timeout, however warm it is and however often it is
    // tried.
    let (departures, repeats) = match (settings.is_headline, place.system) {
        (true, System::Kafka) => (&[Departure::Kill][..], 1),
        (true, System::Millrace) => (&[Departure::Kill][..], 2),
        (false, _) => {
            (&settings.departures[..], if settings.quick { REPEATS_QUICK } else { REPEATS })
        }
    };
    let cluster = Cluster::plain(place)?;
    if place.system == System::Kafka && !settings.is_headline {
        warm_up(&cluster, settings)?;
    }
    let mut stage = Stage::new(&cluster, durability, settings)?;
    let topic = stage.topic("failover", count)?;
    let repeat = |&departure: &Departure| {
        let depart = |nth| {
            depart_once(&cluster, &topic, count, departure, nth < repeats || !settings.is_headline)
        };
        let sample = stage.sample(&format!("{}, {count} partitions", departure.name()));
        Ok(summary(sample, &(1..=repeats).map(depart).collect::<Result<Vec<_>>>()?))
    };
    departures.iter().map(repeat).collect()
}

/// The result of one failover.
struct Outcome {
    unavailable_ms: Vec<f64>,
    lost: u64,
    in_sync_again_ms: f64,
}

fn summary(mut sample: Sample, outcomes: &[Outcome]) -> Sample {
    let all: Vec<f64> = outcomes.iter().flat_map(|o| o.unavailable_ms.clone()).collect();
    let again: Vec<f64> = outcomes.iter().map(|o| o.in_sync_again_ms).collect();
    sample.set("unavailable p50", median(&all).unwrap_or(f64::NAN));
    sample.set("unavailable max", all.iter().copied().fold(f64::NAN, f64::max));
    sample.set("acknowledged and lost", outcomes.iter().map(|o| o.lost as f64).sum());
    sample.set("in sync again", median(&again).unwrap_or(f64::NAN));
    sample
}

/// Takes down the node that leads the most partitions. If it `returns`, waits until it is in sync.
fn depart_once(
    cluster: &Cluster,
    topic: &str,
    count: i32,
    departure: Departure,
    returns: bool,
) -> Result<Outcome> {
    let step = count as usize / WATCHED_MAX + 1;
    let watched: Vec<i32> = (0..count).step_by(step).collect();
    let addresses: Vec<_> = cluster.members().iter().map(|m| m.address).collect();
    let mut writers = writers::Writers::open(topic, &watched, &addresses)?;
    writers.run_for(BEFORE, UNAVAILABLE_MAX)?;
    // Identify leaders by acknowledgements: a freshly started node may return stale metadata.
    let leader = writers.busiest().context("no node acknowledged a record")?;
    let victim = cluster.members().iter().find(|m| m.address == leader);
    let victim = victim.context("the leader is not one of the started nodes")?.id;
    let since = match departure {
        // The node keeps acknowledging until it has transferred leadership.
        Departure::Stop => writers::Since::LastAcknowledged,
        Departure::Kill | Departure::Pause => writers::Since::At(now_ns()),
    };
    cluster.take_down(victim, departure)?;
    let back = writers.until_available(leader, since, UNAVAILABLE_MAX)?;
    let acknowledged = writers.finish()?;

    let survivor = addresses.iter().find(|address| **address != leader);
    let survivor = *survivor.context("failover needs more than one node")?;
    let lost = verification::count_lost(survivor, topic, &acknowledged)
        .with_context(|| format!("after {} of {leader}", departure.name()))?;
    let mut in_sync_again_ms = f64::NAN;
    if returns {
        let restarted = cluster.bring_back(victim, departure)?;
        cluster.ready()?;
        wait_until_in_sync(cluster, topic, count)?;
        in_sync_again_ms = restarted.elapsed().as_secs_f64() * 1e3;
    }
    Ok(Outcome {
        unavailable_ms: back.into_iter().map(|ns| ns as f64 / 1e6).collect(),
        lost,
        in_sync_again_ms,
    })
}

fn wait_until_in_sync(cluster: &Cluster, topic: &str, count: i32) -> Result<()> {
    let mut admin = Admin::connect(cluster.address())?;
    let (start, replicas) = (Instant::now(), cluster.members().len());
    loop {
        let placed = admin.placed(topic)?;
        let full = placed.iter().filter(|p| p.in_sync == replicas).count();
        if full == count as usize {
            return Ok(());
        }
        if start.elapsed() > IN_SYNC_LIMIT {
            bail!("only {full} of {count} partitions have all replicas in sync");
        }
        // With many partitions the response is large, so poll less often.
        std::thread::sleep(Duration::from_millis(50 + count as u64 / 20));
    }
}
