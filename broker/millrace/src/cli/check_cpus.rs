//! Prints the CPUs that a node's threads would run on.

use runtime::cpus::{CpuPlan, Cpus, format_list};
use runtime::shards::Options;

use super::check::{Finding, advice, good};

const SUBJECT: &str = "cpu plan";

/// One finding for each run of shards with the same CPUs, and one for the side threads.
pub(super) fn inspect(options: &Options) -> Vec<Finding> {
    let CpuPlan { shards, side, on_shared_cores, .. } = options.cpu_plan();
    let (mut findings, mut first) = (Vec::new(), 0);
    for run in shards.chunk_by(PartialEq::eq) {
        let cpus = &run[0];
        let text = format!(
            "{} on {}; commit thread on {}; helpers on {}; ring workers on {}",
            numbered("shard", &(first..first + run.len()).collect()),
            numbered("CPU", &cpus.shard),
            numbered("CPU", &cpus.commit),
            numbered("CPU", &cpus.helpers),
            numbered("CPU", &cpus.ring_workers),
        );
        findings.push(good(SUBJECT, text));
        first += run.len();
    }
    let side = numbered("CPU", &side);
    findings.push(good(SUBJECT, format!("log, HTTP and other side threads on {side}")));
    if !options.spin.is_zero() && !on_shared_cores.is_empty() {
        let text = format!(
            "the polling shards on {} share cores; lower millrace.shards and set \
             millrace.shards.pin=true, or allow the node more cores",
            numbered("CPU", &on_shared_cores)
        );
        findings.push(advice(SUBJECT, text));
    }
    findings
}

fn numbered(noun: &str, numbers: &Cpus) -> String {
    match numbers.len() {
        0 => format!("any {noun}"),
        1 => format!("{noun} {}", format_list(numbers)),
        _ => format!("{noun}s {}", format_list(numbers)),
    }
}
