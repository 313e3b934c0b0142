//! The balancer does the work of `shard-moves`, with its largest plans.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use protocol::balancing::Query;

use super::moves;
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::Place;
use crate::wire::Admin;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const BALANCER: &str = "millrace.balancer.mode=auto\nmillrace.balancer.interval.ms=100\n\
    millrace.balancer.moves.max=1024\nmillrace.balancer.disk.reserve.percent=0\n";

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let lines = |_: &Path| Some(format!("{BALANCER}millrace.shards=2"));
    moves::measure(place, moves::counts(settings), lines, |cluster, _| {
        wait_for_balancer(&mut cluster.ready()?)
    })
}

/// Waits until no shard leads more than the default threshold above its share.
fn wait_for_balancer(admin: &mut Admin) -> Result<()> {
    let began = Instant::now();
    loop {
        admin.wait_for_moves()?;
        if admin.query(Query::Balancer)?["imbalance_percent"]["leaders"].as_u64() <= Some(10) {
            return admin.wait_for_moves();
        }
        ensure!(began.elapsed() < moves::LIMIT, "the balancer has not finished in time");
        std::thread::sleep(POLL_INTERVAL);
    }
}
