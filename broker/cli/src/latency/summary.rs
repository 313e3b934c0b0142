//! The answer at the top of a report: the main causes of the listed delays, and the first remedy.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::causes::{advice, causes_of, label, label_in};
use super::follower_cause::span_us;
use super::report::longest;

const CAUSES_MAX: usize = 5;
const PERCENT_MIN: u64 = 2;
const BLIND_SPOTS: &str = "The recorder cannot see time in a client, on its network or in a fetch, \
    nor what a node recorded before it stopped.";

/// Lists whose delays no record needs to show, because clients wait for them without a request.
const INTERRUPTIONS: [(&str, &str); 2] = [("elections", "leader_change"), ("throttles", "quota")];

struct Share<'a> {
    cause: &'a str,
    us: u64,
    /// One of the entries with this cause.
    entry: &'a Value,
}

/// Sums up the longest `limit` records, elections and throttles of `nodes`.
pub fn summarize(nodes: &[Value], limit: usize) -> Value {
    let mut by_label = BTreeMap::<String, Share<'_>>::new();
    for (_, entry) in longest(nodes, "records", limit) {
        for (cause, us) in causes_of(entry) {
            by_label.entry(label_in(entry, cause)).or_insert(Share { cause, us: 0, entry }).us +=
                us;
        }
    }

    for (list, cause) in INTERRUPTIONS {
        let entries = Vec::from_iter(longest(nodes, list, limit).into_iter().map(|it| it.1));
        if let Some(entry) = entries.first() {
            // Records that waited meanwhile have counted the same time.
            let share = by_label.entry(label(cause)).or_insert(Share { cause, us: 0, entry });
            share.us = share.us.max(covered_us(&entries));
        }
    }

    let total_us = by_label.values().map(|it| it.us).sum::<u64>().max(1);
    let percent = |share: &Share<'_>| (100.0 * share.us as f64 / total_us as f64).round() as u64;
    let mut shares = Vec::from_iter(by_label);
    shares.sort_by_key(|(_, share)| Reverse(share.us));
    let main = shares.iter().take(CAUSES_MAX).filter(|(_, share)| percent(share) >= PERCENT_MIN);
    let causes = main.map(|(label, share)| {
        json!({ "cause": share.cause, "label": label, "us": share.us, "percent": percent(share) })
    });
    json!({
        "causes": Value::from_iter(causes),
        "advice": shares.first().and_then(|(_, share)| advice(share.entry, share.cause)),
        "blind_spots": BLIND_SPOTS,
    })
}

/// The time in which at least one of `entries` lasted. A lost node causes many elections at once.
fn covered_us(entries: &[&Value]) -> u64 {
    let mut spans = Vec::from_iter(entries.iter().filter_map(|entry| span_us(entry)));
    spans.sort_by_key(|span| span.start);
    let mut covered_us = 0;
    let mut reached_us = i64::MIN;
    for span in spans {
        let start_us = span.start.max(reached_us);
        reached_us = span.end.max(start_us);
        covered_us += reached_us.abs_diff(start_us);
    }
    covered_us
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares(summary: &Value) -> Vec<(&str, u64)> {
        let causes = summary["causes"].as_array().unwrap().iter();
        causes.map(|it| (it["label"].as_str().unwrap(), it["percent"].as_u64().unwrap())).collect()
    }

    #[test]
    fn the_summary_has_the_shares_of_the_listed_records_and_advice_for_the_first() {
        let records = json!([
            {
                "duration_us": 80, "causes_us": {"follower": 70, "other": 10},
                "follower": 3, "follower_cause": "drive",
            },
            {"duration_us": 20, "causes_us": {"other": 19, "locks": 1}},
            {"duration_us": 19, "causes_us": {"host": 19}},
        ]);
        let summary = summarize(&[json!({"records": records})], 2);
        assert_eq!(shares(&summary), [("follower (node 3: drive)", 70), ("unexplained", 29)]);
        let advice = summary["advice"].as_str().unwrap();
        assert!(advice.starts_with("The cause is on node 3. Writes to the drive"), "{advice}");
    }

    #[test]
    fn simultaneous_elections_and_the_records_that_they_failed_count_once() {
        let node = json!({
            "records": [{"duration_us": 90_000, "causes_us": {"leader_change": 40_000, "drive": 50_000}}],
            "elections": [
                {"time_ms": 0, "duration_us": 140_000},
                {"time_ms": 20, "duration_us": 130_000},
            ],
        });
        assert_eq!(shares(&summarize(&[node], 10)), [("leader election", 75), ("drive", 25)]);
    }
}
