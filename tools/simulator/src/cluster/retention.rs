//! A client that lowers and restores a topic's retention limit, and the check that retention
//! deletes only what the limit allows.

use super::client::Client;
use super::ledger::Written;
use super::plan::{Fault, Plan};
use super::topic_kind::TopicKind;
use super::{Cluster, configs};
use runtime::time::sleep;
use std::rc::Rc;
use std::time::Duration;

/// Timestamps are whole milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

/// The lower of the two retention limits of a run; the other one is "unlimited".
#[derive(Clone, Copy, Debug)]
pub enum Limit {
    Age(Duration),
    Bytes(u64),
}

impl Limit {
    pub fn of(plan: &Plan) -> Limit {
        match plan.choice("retention limit", 3) {
            0 => Limit::Bytes(2 * plan.small_segment_bytes()),
            1 => Limit::Age(Duration::from_millis(100)),
            _ => Limit::Age(Duration::from_secs(3)),
        }
    }

    pub fn config(self) -> (&'static str, String) {
        match self {
            Limit::Age(age) => ("retention.ms", age.as_millis().to_string()),
            Limit::Bytes(bytes) => ("retention.bytes", bytes.to_string()),
        }
    }
}

/// Whether retention may have deleted everything before `log_start` by now.
pub fn allows(plan: &Plan, written: &Written, log_start: i64) -> bool {
    let mut deleted = written.batches.iter().filter(|batch| batch.next_offset() <= log_start);
    match Limit::of(plan) {
        // A node whose clock has jumped ahead sees every record as expired.
        Limit::Age(_) if plan.kinds.contains(&Fault::Clock) => true,
        Limit::Age(age) => deleted.all(|batch| batch.created.elapsed() + ROUNDING >= age),
        Limit::Bytes(limit) => {
            let deleted_bytes: u64 = deleted.map(|batch| batch.records.len() as u64).sum();
            written.sent_bytes - deleted_bytes >= limit
        }
    }
}

/// Alternates between no limit and the run's limit until the run is quiet.
pub async fn change_limit(cluster: Rc<Cluster>) {
    let mut client = Client::new(&cluster);
    let (key, limited) = Limit::of(&cluster.plan).config();
    for value in ["-1", &limited].into_iter().cycle() {
        sleep(Duration::from_millis(cluster.below(6_000))).await;
        if cluster.quiet.get() {
            return;
        }
        match configs::set(&mut client, TopicKind::Retained.name(), &[(key, value)]).await {
            Ok(()) => cluster.mark("a retention limit was changed"),
            Err(error) => return cluster.violation(format!("{key}={value} failed: {error:?}")),
        }
    }
}
