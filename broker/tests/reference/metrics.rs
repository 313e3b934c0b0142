//! `docs/metrics.md`: the metric families that a running node serves.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use crate::node::Node;
use crate::node::address::own_host;
use crate::node::records::{create, read_all, write};

const INTRO: &str = "With `millrace.metrics.listen=HOST:PORT` a node serves `/metrics` in the \
OpenMetrics text format, which Prometheus\nscrapes. Values are summed over the node's shards. \
[Health](health.md) describes `/health` and `/ready`.\n\n\
| metric | type | labels | description |\n|---|---|---|---|\n";

#[derive(Default)]
struct Family<'a> {
    kind: &'a str,
    help: &'a str,
    labels: BTreeSet<&'a str>,
}

#[test]
fn the_metrics_page_is_current() {
    let (data, http) = (tempfile::tempdir().unwrap(), SocketAddr::from((own_host(), 9644)));
    let node = Node::start(data.path(), 1, &[&format!("millrace.metrics.listen={http}")]);
    // A family with labels appears only once it has a sample.
    create(&node, "t", 1, &[]);
    write(&node, "t", 0, 1, 10);
    read_all(&node, "t");
    let (_, text) = testkit::http::get(http, "/metrics", Duration::from_secs(30)).unwrap();
    let families = families(&text);
    assert_eq!(families["millrace_requests"].kind, "counter");
    let rows = families.iter().map(|(name, Family { kind, help, labels })| {
        let suffix = if *kind == "counter" { "_total" } else { "" };
        let labels: Vec<String> = labels.iter().map(|label| format!("`{label}`")).collect();
        format!("| `{name}{suffix}` | {kind} | {} | {} |\n", labels.join(", "), super::cell(help))
    });
    super::assert_current("metrics.md", "Metrics", &(INTRO.to_owned() + &rows.collect::<String>()));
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
