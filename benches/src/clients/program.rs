//! Runs a latency load in another program, on this process's CPU.
//!
//! Its last arguments are the records per second, their size, and the numbers of records before and
//! in the window. After the last record it prints the latency of each one in the window, in
//! nanoseconds and one per line. It fails if a record is missing, doubled or out of order.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::feed;
use super::latency_load::{Load, histogram};
use crate::results::Sample;

/// A file in `benches/trading`.
pub fn source(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("trading").join(name)
}

pub fn measure(mut command: Command, load: Load<'_>) -> Result<Sample> {
    let records = |ns: u64| (ns as f64 * f64::from(load.per_second) / 1e9).ceil() as u64;
    let (skipped, measured) = (records(load.lead_in_ns), records(load.window_ns));
    let numbers = [load.per_second.into(), feed::RECORD_BYTES as u64, skipped, measured];
    command.args(numbers.map(|number| number.to_string())).stdout(Stdio::piped());
    let before = load.snapshot();
    let mut child = command.spawn().context("cannot start the load")?;
    let printed = child.stdout.take().map(std::io::read_to_string);
    // Until the child is reaped, its CPU time can be told from that of foreign processes.
    let after = load.snapshot().with_load(&[child.id()]);
    let status = child.wait()?;
    ensure!(status.success(), "the load failed with {status}");
    let mut latencies_ns = histogram();
    for line in printed.context("the load has no output")??.lines() {
        latencies_ns.saturating_record(line.parse().with_context(|| format!("it printed {line}"))?);
    }
    ensure!(latencies_ns.len() == measured, "{} of {measured} latencies", latencies_ns.len());
    Ok(load.sample(&latencies_ns, before.until(&after)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::stack::Stack;
    use crate::systems::Durability;

    fn run(script: &str) -> Result<Sample> {
        let mut command = Command::new("sh");
        command.args(["-c", script, "load"]);
        let (lead_in_ns, window_ns, data) = (1_000_000, 4_000_000, Path::new("/"));
        measure(
            command,
            Load {
                stack: Stack::Echo,
                durability: Durability::Memory,
                per_second: 1_000,
                lead_in_ns,
                window_ns,
                brokers: &[],
                data,
            },
        )
    }

    #[test]
    fn a_load_must_succeed_and_print_a_latency_for_every_record_of_the_window() {
        let latencies = run("printf '%s\\n' \"$@\"").unwrap().histograms;
        let printed: Vec<u64> = latencies["end-to-end"].iter().map(|it| it.0).collect();
        assert_eq!(printed, [1, 4, 256, 1_000]);
        for (script, words) in [("seq 3", "3 of 4"), ("seq 4; false", "failed"), ("echo x", "x")] {
            let error = run(script).err().unwrap().to_string();
            assert!(error.contains(words), "{error}");
        }
    }
}
