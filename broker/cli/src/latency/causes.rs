//! The causes of a report's entries in an operator's words, and what to do about each.

use std::cmp::Reverse;

use serde_json::Value;

use super::activities::work_of;
use crate::output::size_or_dash;

/// A description leaves out causes below this fraction of their sum.
const SHOWN_CAUSE_DIVISOR: u64 = 50;

/// The name of a cause in JSON, its label, and the advice.
const CAUSES: [(&str, &str, &str); 16] = [
    (
        "cpu",
        "work on the shard",
        "One task kept the shard busy. Make its requests smaller, or give the node more shards.",
    ),
    (
        "page_faults",
        "page faults",
        "The kernel had to supply memory. Turn off swap, and use the manual's latency tuning.",
    ),
    (
        "locks",
        "locks",
        "The shard slept on a lock of the allocator or the kernel. If the background work has a \
         heap trim, raise millrace.memory.bytes.",
    ),
    (
        "other_threads",
        "waiting for a CPU",
        "Other threads had the CPU, or a CPU limit was used up. Give the node CPUs of its own.",
    ),
    (
        "drive",
        "drive",
        "Writes to the drive were slow. Look for background work at those times, and measure the \
         drive with `millrace check --measure`.",
    ),
    (
        "follower",
        "follower",
        "The follower responded late, and no single pause or write of its own explains that. \
         Check that it is up and has CPU time to spare, and check the network between the nodes.",
    ),
    (
        "leader_change",
        "leader election",
        "Partitions changed their leader. Run `millrace cluster health`, and read the log of the \
         previous leader.",
    ),
    (
        "host",
        "pause of the host",
        "The host did not run the node. Check the hypervisor's steal time, and the firmware.",
    ),
    ("process_stopped", "process stopped", "A signal stopped the process. Find its sender."),
    (
        "quota",
        "quota",
        "A client exceeded its quota. `millrace cluster clients` shows which one is throttled; \
         raise its limit with `millrace quota set`, or let it send less.",
    ),
    (
        "earlier_requests",
        "earlier requests",
        "Requests waited for earlier ones on their connection. Let the producer keep fewer \
         requests in flight, and fetch on another connection.",
    ),
    (
        "transaction",
        "transaction check",
        "A partition's first batch in a transaction waits for the coordinator. Use fewer and \
         longer transactions.",
    ),
    (
        "validation",
        "validation",
        "The leader had to check or recompress large batches, or to look up schemas. Set the \
         topic's compression.type to producer, or send smaller batches.",
    ),
    (
        "earlier_batch",
        "validation of an earlier batch",
        "Records waited while the leader checked or recompressed an earlier batch of their \
         partition. Set the topic's compression.type to producer, or send smaller batches.",
    ),
    (
        "backlog",
        "write backlog",
        "Batches arrived faster than they were written. Spread the load with `millrace cluster \
         balance`, or add drives or nodes.",
    ),
    (
        "other",
        "unexplained",
        "The recorder did not measure this time. If `millrace top` shows a busy shard, its queue \
         is a likely cause.",
    ),
];

/// The causes of an entry with their microseconds, the largest first.
pub fn causes_of(entry: &Value) -> Vec<(&str, u64)> {
    let all = entry["causes_us"].as_object().into_iter().flatten();
    let mut causes = Vec::from_iter(all.filter_map(|(name, us)| Some((&**name, us.as_u64()?))));
    causes.sort_by_key(|(_, us)| Reverse(*us));
    causes
}

/// The label of a cause. A later release may report one that is not known here.
pub fn label(cause: &str) -> String {
    let known = CAUSES.iter().find(|(name, ..)| *name == cause);
    known.map_or_else(|| cause.replace('_', " "), |(_, label, _)| (*label).to_owned())
}

/// The label of a cause, with the follower or the work that `entry` names for it.
pub fn label_in(entry: &Value, cause: &str) -> String {
    let own_cause = entry["follower_cause"].as_str();
    // The activity of a pause has a column of its own.
    let activity = entry["activity"].as_str().filter(|_| entry.get("topic").is_some());
    match (cause, own_cause, activity) {
        ("follower", Some(own), _) => {
            format!("follower (node {}: {})", entry["follower"], label(own))
        }
        ("follower", None, _) => format!("follower (node {})", entry["follower"]),
        ("cpu", _, Some(activity)) => format!("{} ({})", label(cause), work_of(activity)),
        _ => label(cause),
    }
}

/// What to do about a cause of `entry`.
pub fn advice(entry: &Value, cause: &str) -> Option<String> {
    let general = |cause: &str| CAUSES.iter().find(|it| it.0 == cause).map(|it| it.2);
    match (cause, entry["follower_cause"].as_str()) {
        ("follower", Some(own)) => {
            Some(format!("The cause is on node {}. {}", entry["follower"], general(own)?))
        }
        _ => general(cause).map(str::to_owned),
    }
}

/// The main causes of an entry with their times.
pub fn describe(entry: &Value) -> String {
    let causes = causes_of(entry);
    let total_us: u64 = causes.iter().map(|(_, us)| us).sum();
    let shown = causes.into_iter().filter(|(_, us)| *us >= total_us / SHOWN_CAUSE_DIVISOR);
    let described = shown.map(|(cause, us)| match entry["earlier_batch_bytes"].as_u64() {
        Some(bytes) if cause == "earlier_batch" => {
            format!("{} ({}) {}", label(cause), size_or_dash(Some(bytes)), latency(us))
        }
        _ => format!("{} {}", label_in(entry, cause), latency(us)),
    });
    described.reduce(|all, next| format!("{all}, {next}")).unwrap_or_else(|| "-".to_owned())
}

/// A time with three significant digits, in the units of the console.
pub fn latency(us: u64) -> String {
    let (value, unit) = match us {
        0..1_000 => return format!("{us} µs"),
        1_000..999_500 => (us as f64 / 1e3, "ms"),
        999_500.. => (us as f64 / 1e6, "s"),
    };
    let decimals = usize::from(value < 100.0) + usize::from(value < 10.0);
    let rounded: f64 = format!("{value:.decimals$}").parse().unwrap_or(value);
    format!("{rounded} {unit}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn causes_are_listed_by_their_size_and_name_the_follower() {
        let causes = json!({"cpu": 20, "follower": 9_000, "page_faults": 30_500});
        let record = json!({"follower": 3, "causes_us": causes});
        assert_eq!(describe(&record), "page faults 30.5 ms, follower (node 3) 9 ms");
    }

    #[test]
    fn a_record_names_the_batch_and_the_job_that_were_ahead_of_it() {
        let record = json!({
            "topic": "t",
            "activity": "upkeep::compaction::run",
            "earlier_batch_bytes": 2 << 20,
            "causes_us": {"earlier_batch": 5_000_000, "cpu": 400_000},
        });
        assert_eq!(
            describe(&record),
            "validation of an earlier batch (2.00 MiB) 5 s, work on the shard (compaction) 400 ms"
        );
    }
}
