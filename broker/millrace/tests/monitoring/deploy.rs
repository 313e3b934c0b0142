//! The dashboards and alert rules in `deploy/`, against a running node and `promtool`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use super::observed::{KEEP_FOR_EVER, Observed, append, commit};
use crate::node::records::create;

/// Served only with TLS; `security/reload.rs` checks that name.
const CERTIFICATE_EXPIRY: &str = "millrace_tls_certificate_expiry_timestamp_seconds";

fn path(relative: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(relative)
}

fn read(relative: &str) -> String {
    fs::read_to_string(path(relative)).expect("the file exists")
}

fn promtool(arguments: [&str; 2], file: &Path) {
    let output = Command::new("promtool").args(arguments).arg(file).output();
    let output = output.expect("promtool runs");
    let printed = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
}

fn dashboards() -> Vec<String> {
    let files = fs::read_dir(path("deploy/grafana")).expect("the folder exists");
    files.map(|file| fs::read_to_string(file.expect("an entry").path()).expect("text")).collect()
}

#[test]
fn every_metric_in_dashboards_alerts_and_runbooks_is_served() {
    let it = Observed::start(&[]);
    create(&it.node, "t", 1, &[KEEP_FOR_EVER]);
    append(&mut [it.node.connect()], "t", 0, 2);
    commit(&mut [it.node.connect()], "g", ("t", 0), 1);
    let mut served = BTreeSet::from([CERTIFICATE_EXPIRY.to_owned()]);
    for family in it.text("/metrics").lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
        let (name, suffixes): (_, &[&str]) = match family.split_once(' ').unwrap() {
            (name, "counter") => (name, &["_total"]),
            (name, "histogram") => (name, &["_bucket", "_sum", "_count"]),
            (name, _) => (name, &[""]),
        };
        served.extend(suffixes.iter().map(|suffix| format!("{name}{suffix}")));
    }
    let texts = dashboards().concat()
        + &read("deploy/prometheus/alerts.yml")
        + &read("docs/operate/runbooks.md");
    let words = texts.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let used: BTreeSet<&str> =
        words.filter(|it| it.starts_with("millrace_") || it.starts_with("process_")).collect();
    let missing: Vec<_> = used.iter().filter(|name| !served.contains(**name)).collect();
    assert!(used.len() > 50 && missing.is_empty(), "{missing:?} of {}", used.len());
}

#[test]
fn every_query_of_the_dashboards_parses() {
    if testkit::skip_without(&["promtool"]) {
        return;
    }
    let mut rules = Vec::new();
    for dashboard in dashboards() {
        let dashboard: Value = serde_json::from_str(&dashboard).unwrap();
        for panel in dashboard["panels"].as_array().unwrap() {
            for target in panel["targets"].as_array().unwrap() {
                let query = target["expr"].as_str().unwrap().replace("$__rate_interval", "1m");
                rules.push(json!({"record": format!("query{}", rules.len()), "expr": query}));
            }
        }
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, json!({"groups": [{"name": "panels", "rules": rules}]}).to_string()).unwrap();
    promtool(["check", "rules"], file.path());
}

#[test]
fn every_alert_has_a_test_and_a_runbook() {
    let (tests, runbooks) =
        (read("deploy/prometheus/alerts_test.yml"), read("docs/operate/runbooks.md"));
    let rules = read("deploy/prometheus/alerts.yml");
    let alerts: Vec<&str> =
        rules.lines().filter_map(|it| it.trim().strip_prefix("- alert: ")).collect();
    let sections: Vec<&str> = runbooks.lines().filter_map(|it| it.strip_prefix("### ")).collect();
    assert_eq!(alerts, sections);
    for alert in alerts {
        assert!(tests.contains(&format!("alertname=\"{alert}\"")), "{alert} has no test");
        assert!(rules.contains(&format!("runbooks.md#{}\n", alert.to_lowercase())), "{alert}");
    }
}

#[test]
fn the_alert_rules_pass_their_tests() {
    if testkit::skip_without(&["promtool"]) {
        return;
    }
    promtool(["test", "rules"], &path("deploy/prometheus/alerts_test.yml"));
}
