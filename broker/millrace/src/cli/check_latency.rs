//! What the host lacks for `millrace.tuning=latency`: CPUs on which nothing else runs, and which
//! neither sleep nor slow down.
//!
//! Reads /proc and /sys below a root that tests replace. What cannot be read is advice, never good.
//! The shards' CPUs follow from this process's affinity, so the check must run with the node's.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use runtime::cpus::{CpuPlan, Cpus, Topology, format_list, isolated_cpus, parse_list};
use runtime::shards::{CpuLatency, Options, Pinning};

use super::check::{Finding, advice, for_latency, good, read};

const SUBJECT: &str = "latency tuning";
/// The longest exit from an idle state that is small against a request.
const WAKE_UP_MAX: Duration = Duration::from_micros(10);

/// What is as it should be, or else what is not and its remedy.
type Verdict = Result<String, String>;

/// The findings for shards with these options, or by default for one shard on each allowed CPU.
pub(super) fn inspect(root: &Path, options: Option<&Options>) -> Vec<Finding> {
    // A node that is configured for latency needs the changes.
    let advice = if options.is_some() { advice } else { for_latency };
    let status = read(root.join("proc/self/status")).unwrap_or_default();
    let allowed =
        status.lines().find_map(|line| parse_list(line.strip_prefix("Cpus_allowed_list:")?));
    let Some(allowed) = allowed.filter(|cpus| !cpus.is_empty()) else {
        let text = "unknown: /proc/self/status does not list the allowed CPUs";
        return vec![advice(SUBJECT, text.to_owned())];
    };
    let filled = Options { count: allowed.len(), pin: Pinning::Always, ..Options::default() };
    let plan = CpuPlan::new(&Topology::read(root, &allowed), options.unwrap_or(&filled));
    let host = Host { root, cpus: plan.shards.into_iter().flat_map(|it| it.shard).collect() };
    let bound = options.map_or(CpuLatency::WhileWriting, |it| it.cpu_latency);
    let verdicts = [
        ("isolated cores", host.isolation(plan.is_pinned)),
        ("interrupts", host.interrupts()),
        ("idle states", host.idle_states(bound)),
        ("governor", host.governor()),
    ];
    let finding = |(topic, verdict): (&str, Verdict)| match verdict {
        Ok(text) => good(SUBJECT, format!("{topic}: {text}")),
        Err(text) => advice(SUBJECT, format!("{topic}: {text}")),
    };
    verdicts.into_iter().map(finding).collect()
}

struct Host<'a> {
    root: &'a Path,
    /// The CPUs that the shards may run on.
    cpus: Cpus,
}

impl Host<'_> {
    fn list(&self, path: impl AsRef<Path>) -> Option<Cpus> {
        parse_list(&read(self.root.join(path))?)
    }

    fn cpu_dir(&self, cpu: usize) -> PathBuf {
        self.root.join(format!("sys/devices/system/cpu/cpu{cpu}"))
    }

    fn isolation(&self, is_pinned: bool) -> Verdict {
        const REMEDY: &str = "boot with `isolcpus=managed_irq,domain,CPUS`, and run the node and \
                              this check on those CPUs (`CPUAffinity=`, `taskset`)";
        if !is_pinned {
            return Err(
                "the shards are not pinned; set millrace.shards.pin=true, with a CPU for each"
                    .into(),
            );
        }
        let Some(isolated) = isolated_cpus(self.root) else {
            return Err("unknown, because /sys/devices/system/cpu/isolated cannot be read".into());
        };
        let shared = &self.cpus - &isolated;
        match shared.is_empty() {
            true => Ok(format!("the shards have CPUs {} to themselves", format_list(&self.cpus))),
            false => {
                Err(format!("other programs may run on CPUs {}; {REMEDY}", format_list(&shared)))
            }
        }
    }

    fn interrupts(&self) -> Verdict {
        let (mut seen, mut misplaced) = (0, BTreeSet::new());
        for dir in subdirectories(&self.root.join("proc/irq")) {
            let number = dir.file_name().and_then(|name| name.to_str()?.parse::<usize>().ok());
            // An interrupt that is in use has a directory for its handler.
            let Some(number) = number.filter(|_| !subdirectories(&dir).is_empty()) else {
                continue;
            };
            let list = |file| self.list(format!("proc/irq/{number}/{file}"));
            let effective = list("effective_affinity_list").filter(|cpus| !cpus.is_empty());
            let cpus = effective.or_else(|| list("smp_affinity_list"));
            let unknown = || format!("unknown, because /proc/irq/{number} lists no CPUs");
            seen += 1;
            if !cpus.ok_or_else(unknown)?.is_disjoint(&self.cpus) {
                misplaced.insert(number);
            }
        }
        match (seen, misplaced.is_empty()) {
            (0, _) => Err("unknown, because /proc/irq lists none".into()),
            (_, true) => Ok("none goes to a shard's CPU".into()),
            (_, false) => Err(format!(
                "numbers {} go to the shards' CPUs; boot with `irqaffinity=` and the other CPUs, and \
                 keep irqbalance from moving them back",
                format_list(&misplaced)
            )),
        }
    }

    fn idle_states(&self, bound: CpuLatency) -> Verdict {
        let command_line = read(self.root.join("proc/cmdline")).unwrap_or_default();
        if command_line.split_whitespace().any(|word| word == "idle=poll") {
            return Ok("idle CPUs poll".into());
        }
        let mut slowest = Duration::ZERO;
        for cpu in &self.cpus {
            let unknown = || format!("unknown, because CPU {cpu} reports none; check its host");
            let states = subdirectories(&self.cpu_dir(*cpu).join("cpuidle"));
            let states: Vec<_> = states.into_iter().filter(|it| it.join("name").exists()).collect();
            if states.is_empty() {
                return Err(unknown());
            }
            for state in states.iter().filter(|it| read(it.join("disable")).as_deref() != Some("1"))
            {
                let us = read(state.join("latency")).and_then(|text| text.parse().ok());
                slowest = slowest.max(Duration::from_micros(us.ok_or_else(unknown)?));
            }
        }
        if let CpuLatency::AtMost(bound) = bound {
            slowest = slowest.min(bound);
        }
        let text = format!("waking a CPU takes up to {} µs", slowest.as_micros());
        match slowest <= WAKE_UP_MAX {
            true => Ok(text),
            false => Err(format!("{text}; set millrace.cpu.latency.us=0")),
        }
    }

    fn governor(&self) -> Verdict {
        for cpu in &self.cpus {
            let governor = read(self.cpu_dir(*cpu).join("cpufreq/scaling_governor"));
            let unknown = || format!("unknown, because CPU {cpu} reports none; check its host");
            let governor = governor.ok_or_else(unknown)?;
            if governor != "performance" {
                let remedy = "run `cpupower frequency-set -g performance`";
                return Err(format!("CPU {cpu} has {governor}; {remedy}"));
            }
        }
        Ok("performance".into())
    }
}

fn subdirectories(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).filter(|path| path.is_dir()).collect()
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "the tests write a host's files")]
mod tests {
    use super::*;
    use crate::cli::check::Level;

    /// A host on which CPUs 2 and 3 are ready for two shards. `cpu/` is sysfs's directory of CPUs.
    const TUNED: [(&str, &str); 17] = [
        ("proc/self/status", "Name:\tmillrace\nCpus_allowed_list:\t2-3\n"),
        ("cpu/isolated", "2-3,6\n"),
        ("proc/irq/9/smp_affinity_list", "0-7"),
        ("proc/irq/24/eth0/.keep", ""),
        ("proc/irq/24/smp_affinity_list", "0-7"),
        ("proc/irq/24/effective_affinity_list", "1"),
        ("cpu/cpu2/cpuidle/state0/name", "C1"),
        ("cpu/cpu2/cpuidle/state0/latency", "2"),
        ("cpu/cpu3/cpuidle/state0/name", "C1"),
        ("cpu/cpu3/cpuidle/state0/latency", "2"),
        ("cpu/cpu3/cpuidle/state1/name", "C6"),
        ("cpu/cpu3/cpuidle/state1/latency", "170"),
        ("cpu/cpu3/cpuidle/state1/disable", "1"),
        ("cpu/cpu0/cpufreq/scaling_governor", "powersave"),
        ("cpu/cpu2/cpufreq/scaling_governor", "performance"),
        ("cpu/cpu3/cpufreq/scaling_governor", "performance"),
        ("proc/cmdline", "quiet"),
    ];

    /// The advice for a host with these files; a later one replaces an earlier one.
    fn advice_for(files: &[&[(&str, &str)]], options: Option<&Options>) -> Vec<String> {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files.concat() {
            let of_cpus =
                name.strip_prefix("cpu/").map(|it| format!("sys/devices/system/cpu/{it}"));
            let path = root.path().join(of_cpus.as_deref().unwrap_or(name));
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let findings = inspect(root.path(), options).into_iter();
        findings.filter(|it| it.level != Level::Good).map(|it| it.text).collect()
    }

    #[test]
    fn each_thing_that_a_tuned_host_loses_is_reported() {
        assert_eq!(advice_for(&[&TUNED], None), [""; 0]);
        for (change, expected) in [
            (("cpu/isolated", "3"), "isolated cores: other programs may run on CPUs 2;"),
            (("cpu/isolated", "\n"), "isolated cores: other programs may run on CPUs 2-3;"),
            (("cpu/isolated", "0-99999999999"), "isolated cores: unknown"),
            (("proc/irq/24/effective_affinity_list", "3"), "interrupts: numbers 24 go to"),
            (("proc/irq/24/effective_affinity_list", ""), "interrupts: numbers 24 go to"),
            (("proc/irq/25/nvme0/.keep", ""), "interrupts: unknown"),
            (("cpu/cpu3/cpuidle/state1/disable", "0"), "idle states: waking a CPU takes up to 170"),
            (("cpu/cpu2/cpuidle/state0/latency", "?"), "idle states: unknown"),
            (("cpu/cpu3/cpufreq/scaling_governor", "schedutil"), "governor: CPU 3 has schedutil"),
        ] {
            let advice = advice_for(&[&TUNED, &[change]], None);
            assert!(matches!(&advice[..], [only] if only.starts_with(expected)), "{advice:?}");
        }
    }

    #[test]
    fn what_cannot_be_read_is_unknown_and_not_good() {
        for (files, count) in [(&TUNED[..0], 1), (&TUNED[..1], 4)] {
            let advice = advice_for(&[files], None);
            assert_eq!(advice.iter().filter(|text| text.contains("unknown")).count(), count);
        }
    }

    #[test]
    fn a_cpuset_and_polling_idle_cpus_count_too() {
        let other_ways = [
            ("cpu/isolated", ""),
            ("sys/fs/cgroup/cpuset.cpus.isolated", "2-3"),
            ("cpu/cpu3/cpuidle/state1/disable", "0"),
            ("proc/cmdline", "quiet idle=poll"),
        ];
        assert_eq!(advice_for(&[&TUNED, &other_ways], None), [""; 0]);
    }

    #[test]
    fn the_nodes_options_decide_which_cpus_and_idle_states_count() {
        let host: [&[_]; 2] = [&TUNED, &[("cpu/cpu3/cpuidle/state1/disable", "0")]];
        let options =
            |count, pin, cpu_latency| Options { count, pin, cpu_latency, ..<_>::default() };
        let (awake, of_host) = (CpuLatency::AtMost(Duration::ZERO), CpuLatency::OfHost);
        for fine in [options(1, Pinning::Always, of_host), options(2, Pinning::IfCpusFilled, awake)]
        {
            assert_eq!(advice_for(&host, Some(&fine)), [""; 0]);
        }
        let host: [&[_]; 2] = [&TUNED, &[("cpu/isolated", "3")]];
        let unpinned = advice_for(&host, Some(&options(1, Pinning::IfCpusFilled, awake)));
        assert!(unpinned.concat().contains("not pinned"), "{unpinned:?}");
    }
}
