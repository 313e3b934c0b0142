//! The report for given figures.

use std::time::Duration;

use config::NodeConfig;
use host_probe::Pauses;

use super::advice::findings;
use super::figures::{DriveFigures, HostFigures, Latency};
use crate::cli::check::Level;

const NOTHING: &str = "nothing to change";

fn latency(p50_us: u64, p99_us: u64) -> Latency {
    let [p50, p99] = [p50_us, p99_us].map(Duration::from_micros);
    Latency { p50, p99, longest: p99, samples: 1_000 }
}

fn paused(ms: u64) -> Pauses {
    let total = Duration::from_millis(ms);
    Pauses { observed: Duration::from_secs(10), total, longest: total }
}

/// A quiet host whose drives write at these rates, with the directories /d0, /d1 and so on.
fn host(rates: &[f64]) -> HostFigures {
    let drive = |(index, rate): (usize, &f64)| DriveFigures {
        device: format!("nvme{index}"),
        dirs: vec![format!("/d{index}").into()],
        alone: latency(90, 150),
        commit_thread: latency(100, 200),
        ring: Some(latency(95, 190)),
        write_mb_s: *rate,
        read_mb_s: Some(5_000.0),
    };
    HostFigures {
        drives: rates.iter().enumerate().map(drive).collect(),
        combined_mb_s: (rates.len() > 1).then(|| rates.iter().sum()),
        cpus: vec![(Some(4), paused(0)), (Some(5), paused(1))],
    }
}

/// The findings about `subject`, for a node on all directories of `host` with these `lines`.
fn report(host: &HostFigures, lines: &str, subject: &str) -> String {
    let dirs = host.drives.iter().flat_map(|it| &it.dirs).map(|dir| dir.to_str().unwrap());
    let text = format!("node.id=1\nlog.dirs={}\n{lines}", Vec::from_iter(dirs).join(","));
    let (config, _) = NodeConfig::from_properties(&text).unwrap();
    let found = findings(host, &config).into_iter().filter(|it| it.subject == subject);
    Vec::from_iter(found.map(|it| it.text)).join("\n")
}

#[track_caller]
fn assert_reports(host: &HostFigures, lines: &str, subject: &str, words: &str) {
    let text = report(host, lines, subject);
    assert!(text.contains(words), "{text}");
}

/// Also asserts that the setting loads as printed, and that no advice remains with it.
#[track_caller]
fn assert_advises(host: &HostFigures, lines: &str, setting: &str) {
    assert_reports(host, lines, "settings", &format!("`{setting}`"));
    assert_eq!(report(host, &format!("{lines}\n{setting}"), "settings"), NOTHING);
}

#[test]
fn percentiles_are_samples_however_few_there_are() {
    let of = |count| Latency::of((1..=count).rev().map(Duration::from_micros).collect());
    assert_eq!(of(1_000).to_string(), "p50 500 µs, p99 990 µs, longest 1.0 ms of 1000 writes");
    assert_eq!(of(2).to_string(), "p50 1 µs, p99 2 µs, longest 2 µs of 2 writes");
}

#[test]
fn the_expected_latency_is_that_of_the_slowest_drive_on_the_configured_path() {
    let mut host = host(&[900.0; 2]);
    host.drives[1].commit_thread = latency(300, 1_500);
    assert_reports(&host, "", "expect", "p50 300 µs, p99 1.5 ms");
    assert_reports(&host, "millrace.wal.backend=io_uring", "expect", "p50 95 µs, p99 190 µs");
}

#[test]
fn a_slow_p99_is_not_labelled_ok() {
    let (config, _) = NodeConfig::from_properties("node.id=1\nlog.dirs=/d0").unwrap();
    let mut host = host(&[900.0]);
    assert!(findings(&host, &config).iter().all(|it| it.level == Level::Good));
    host.drives[0].commit_thread = latency(100, 103_000);
    let slow = findings(&host, &config).into_iter().filter(|it| it.text.contains("p99 103.0 ms"));
    let labels = Vec::from_iter(slow.map(|it| (it.subject, it.level)));
    assert_eq!(labels, [("sync", Level::Advice), ("expect", Level::Advice)]);
}

#[test]
fn the_expected_rate_follows_the_first_bottleneck_and_the_number_of_writes() {
    let mut one_device = host(&[900.0]);
    one_device.drives[0].dirs.push("/other".into());
    assert_reports(&one_device, "", "drive", "share one device");
    let one_controller = HostFigures { combined_mb_s: Some(1_200.0), ..host(&[900.0; 4]) };
    assert_reports(&one_controller, "", "bandwidth", "1200 MB/s instead of 3600 MB/s");
    for (host, lines, small, large) in [
        (host(&[900.0]), "", 450, "900 MB/s"),
        (host(&[900.0]), "millrace.extent.min.bytes=0", 450, "the same"),
        (host(&[900.0, 600.0]), "", 400, "1200 MB/s"),
        (host(&[900.0, 600.0]), "millrace.wal.copies=1", 600, "1200 MB/s"),
        (host(&[900.0, 900.0, 9.0]), "cordoned.log.dirs=/d2", 600, "1800 MB/s"),
        (one_device, "", 300, "900 MB/s"),
        (one_controller, "", 400, "1200 MB/s"),
    ] {
        assert_reports(&host, lines, "expect", &format!(" {small} MB/s in small"));
        assert_reports(&host, lines, "expect", &format!(" {large} in large"));
        assert_eq!(report(&host, lines, "settings"), NOTHING);
    }
}

#[test]
fn nothing_is_concluded_if_a_drive_has_no_figures() {
    for subject in ["expect", "settings"] {
        assert_eq!(report(&host(&[900.0]), "log.dirs=/d0,/hung", subject), "");
    }
}

#[test]
fn the_ring_is_advised_only_if_it_clearly_wins_on_every_drive() {
    let (mut host, fast) = (host(&[900.0; 2]), latency(70, 150));
    host.drives.iter_mut().for_each(|drive| drive.ring = Some(fast));
    assert_advises(&host, "", "millrace.wal.backend=io_uring");
    let rough = Latency { samples: 9, ..fast };
    for ring in [None, Some(rough), Some(latency(90, 150)), Some(latency(70, 4_000))] {
        host.drives[1].ring = ring;
        assert_eq!(report(&host, "", "settings"), NOTHING);
    }
    assert_advises(&host, "millrace.wal.backend=io_uring", "millrace.wal.backend=commit_thread");
}

#[test]
fn polling_is_advised_only_on_quiet_cpus() {
    let mut host = host(&[900.0]);
    host.drives[0].alone = latency(50, 100);
    assert_advises(&host, "", "millrace.shards.spin.us=1000000");
    host.cpus[1].1 = paused(200);
    assert_reports(&host, "", "pauses", "2.00% of the time on the worst of 2 CPU(s) (CPU 5)");
    assert_advises(&host, "millrace.shards.spin.us=50", "millrace.shards.spin.us=0");
}

#[test]
fn a_stall_of_a_cpu_or_a_drive_asks_for_a_longer_election_timeout() {
    let (mut cpu, mut drive) = (host(&[900.0]), host(&[900.0]));
    cpu.cpus[0].1 = paused(50);
    drive.drives[0].alone.longest = Duration::from_millis(50);
    for host in [&cpu, &drive] {
        assert_advises(host, "millrace.tuning=latency", "millrace.election.timeout.ms=500");
    }
    cpu.cpus[0].1 = paused(250);
    assert_reports(&cpu, "", "settings", "at its maximum");
}

#[test]
fn memory_durability_is_offered_with_its_risk_for_slow_syncs() {
    let mut host = host(&[150.0]);
    (host.drives[0].commit_thread, host.drives[0].ring) = (latency(8_000, 20_000), None);
    assert_eq!(report(&host, "", "settings"), NOTHING, "the drive alone is fast");
    host.drives[0].alone = latency(7_900, 20_000);
    assert_advises(&host, "", "millrace.durability=memory");
    assert_reports(&host, "", "settings", "may lose their last records");
}

#[test]
fn slow_drives_are_cordoned_only_if_enough_remain_for_the_wal() {
    let four = host(&[900.0, 100.0, 900.0, 100.0]);
    assert_advises(&four, "", "cordoned.log.dirs=/d1,/d3");
    assert_advises(&four, "cordoned.log.dirs=/d3", "cordoned.log.dirs=/d3,/d1");
    let two = report(&host(&[900.0, 100.0]), "", "settings");
    assert_eq!(two, "the rate is limited by /d1; use drives of equal speed");
}
