//! The command line of the benchmarks, as far as it starts no broker.

use std::process::{Command, Output};

use serde_json::Value;

fn benches(words: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_benches")).args(words).output().unwrap()
}

#[test]
fn options_that_a_run_would_ignore_are_rejected() {
    for (words, named) in [
        (&["--trading", "--partitions", "3"][..], "--partitions"),
        (&["--trading", "--headline"], "--headline"),
        (&["--busy"], "--scenario"),
        (&["--against", "old", "--only", "kafka"], "--only"),
        (&["--polls"], "--scenario"),
        (&["--stack", "unix"], "--trading"),
        (&["--steady-seconds", "1"], "--trading"),
    ] {
        let output = benches(&[words, &["--scenario", "0"]].concat());
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && error.contains(named), "{words:?}: {error}");
    }
}

#[test]
fn a_scenario_that_is_unknown_or_does_not_apply_says_so() {
    let out = tempfile::tempdir().unwrap();
    for (scenario, reason) in [("shard", "--list"), ("22", "does not apply to Kafka")] {
        let words = ["--only=kafka", "--no-probes", "--out", out.path().to_str().unwrap()];
        let cpu = format!("--load-cpu={}", rustix::thread::sched_getcpu());
        let output = benches(&[&words[..], &[&cpu, "--scenario", scenario]].concat());
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && error.contains(reason), "{error}");
    }
}

/// Redraws a file of `testdata`, checks that its JSON has lost nothing, and returns the report.
fn redraw(name: &str, version: &str) -> impl Fn(&str) -> String + use<> {
    let old = format!("{}/testdata/{name}-{version}.json", env!("CARGO_MANIFEST_DIR"));
    let out = tempfile::tempdir().unwrap();
    assert!(benches(&["--redraw", &old, "--out", out.path().to_str().unwrap()]).status.success());
    let read = move |file: &str| std::fs::read_to_string(out.path().join(file)).unwrap();
    let [old, new] = [old, format!("{name}.json")].map(|file| read(&file).parse().unwrap());
    assert_kept(&old, &new);
    read
}

fn assert_kept(old: &Value, new: &Value) {
    if let Some(fields) = old.as_object() {
        fields.iter().for_each(|(name, value)| assert_kept(value, &new[name]));
    } else if let Some(items) = old.as_array() {
        items.iter().enumerate().for_each(|(at, value)| assert_kept(value, &new[at]));
    } else {
        let is_close = old.as_f64().zip(new.as_f64()).is_some_and(|(a, b)| (a - b).abs() < 1e-9);
        assert!(is_close || old == new, "{old} has become {new}");
    }
}

#[test]
fn the_headline_of_a_release_is_redrawn() {
    let read = redraw("headline", "0.3.0");
    let page = read("headline.md").split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(page.contains("| measure | Kafka, unsynced | Millrace, synced |"), "{page}");
    assert!(page.contains("| produce p50 | 29.8 ms † | 428 µs † | 49.0 µs | 0.014 |"), "{page}");
    assert!(read("throughput.svg").contains(">608 MB/s<"));
    assert_eq!(read("latency.svg").matches(">Millrace ‡<").count(), 1);
}

#[test]
fn the_trading_run_of_a_release_is_redrawn() {
    let read = redraw("trading", "0.4.0");
    for words in
        ["20/s, millrace-client, Unix socket", "echo, synced", "writes resume", "elections"]
    {
        assert!(read("trading.md").contains(words), "{words}");
    }
    assert_eq!(read("trading.svg").matches("Unix socket ‡<").count(), 2);
}
