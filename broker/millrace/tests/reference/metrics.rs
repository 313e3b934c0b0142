//! `docs/reference/metrics.md`: the metric families that a running node serves.

use std::collections::{BTreeMap, BTreeSet};

use crate::monitoring::observed::{Observed, commit};
use crate::node::records::{create, write};
use crate::node::requests::{batch, produce};

const HEADER: &str = "\n| metric | type | labels | description |\n|---|---|---|---|\n";

#[derive(Default)]
struct Family<'a> {
    kind: &'a str,
    help: &'a str,
    labels: BTreeSet<&'a str>,
}

#[test]
fn the_metrics_page_is_current() {
    let it = Observed::start(&["millrace.metrics.partitions.enable=true"]);
    // A family shows its labels only once it has a sample.
    create(&it.node, "t", 1, &[]);
    write(&it.node, "t", 0, 1, 10);
    commit(&mut [it.node.connect()], "g", ("t", 0), 1);
    produce(&mut it.node.connect(), "t", [1], &batch(1, None));
    let text = it.text("/metrics");
    let mut families = families(&text);
    for name in ["millrace_replica_lag_bytes", "millrace_replica_lag_seconds"] {
        families.get_mut(name).unwrap().labels.insert("follower");
    }
    for name in ["millrace_health_problems", "millrace_health_warnings"] {
        families.get_mut(name).unwrap().labels.insert("kind");
    }
    assert_eq!(families["millrace_requests"].kind, "counter");
    let rows = families.iter().map(|(name, Family { kind, help, labels })| {
        let suffix = if *kind == "counter" { "_total" } else { "" };
        let labels: Vec<String> = labels.iter().map(|label| format!("`{label}`")).collect();
        format!("| `{name}{suffix}` | {kind} | {} | {} |\n", labels.join(", "), super::cell(help))
    });
    super::assert_current("metrics.md", &(HEADER.to_owned() + &rows.collect::<String>()));
}

fn families(text: &str) -> BTreeMap<&str, Family<'_>> {
    let mut families: BTreeMap<&str, Family<'_>> = BTreeMap::new();
    let mut current = "";
    for line in text.lines() {
        match line.splitn(4, ' ').collect::<Vec<_>>()[..] {
            ["#", "HELP", name, help] => families.entry(name).or_default().help = help,
            ["#", "TYPE", name, kind] => {
                families.entry(name).or_default().kind = kind;
                current = name;
            }
            ["#", ..] => {}
            _ => {
                let pairs = line.split_once('{').into_iter().flat_map(|(_, it)| it.split("\","));
                let labels = pairs.filter_map(|pair| Some(pair.split_once('=')?.0));
                families.entry(current).or_default().labels.extend(labels.filter(|it| *it != "le"));
            }
        }
    }
    families
}
