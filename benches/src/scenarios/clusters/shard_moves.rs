//! A node restarts with two shards instead of one, and its topic is spread while a producer writes
//! to one of the moving partitions.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::balancing::Query;
use serde_json::Value;

use super::moves;
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::{Cluster, Place};
use crate::wire::Admin;

const PRODUCE_PAUSE: Duration = Duration::from_millis(2);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    moves::measure(
        place,
        moves::counts(settings),
        |_| Some("millrace.shards=2".to_owned()),
        |cluster, sample| {
            spread(cluster, &mut cluster.ready()?)
                .map(|it| sample.set("unavailable max", it.as_secs_f64() * 1e3))
        },
    )
}

/// Does what `millrace cluster balance` does. Returns the producer's longest wait.
fn spread(cluster: &Cluster, admin: &mut Admin) -> Result<Duration> {
    let plan = admin.query(Query::ShardPlan)?;
    let parse = |step: &Value| {
        Some((step["partition"].as_i64()? as i32, 1, step["target_shard"].as_i64()? as i16))
    };
    let moves: Vec<_> = plan.as_array().into_iter().flatten().filter_map(parse).collect();
    let (written, ..) = *moves.first().context("the plan is empty")?;
    let (mut producer, is_done) = (Admin::connect(cluster.address())?, AtomicBool::new(false));
    let longest = std::thread::scope(|scope| {
        let produce = scope.spawn(|| {
            let mut longest = Duration::ZERO;
            while !is_done.load(Ordering::Relaxed) {
                let began = Instant::now();
                producer.produce_until_acknowledged(moves::TOPIC, written, moves::LIMIT)?;
                longest = longest.max(began.elapsed());
                std::thread::sleep(PRODUCE_PAUSE);
            }
            Ok(longest)
        });
        let moved = admin.reassign(moves::TOPIC, &moves).and_then(|()| admin.wait_for_moves());
        is_done.store(true, Ordering::Relaxed);
        moved.and(produce.join().expect("the producer does not panic"))
    })?;
    ensure!(admin.query(Query::ShardPlan)?[0].is_null(), "the topic is not spread");
    Ok(longest)
}
