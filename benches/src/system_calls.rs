//! Counts the system calls of running processes at a tracepoint, which unlike `strace` does not
//! change how they batch their work.

use std::process::Command;

use anyhow::{Context, Result};
use perf_event::events::Tracepoint;
use perf_event::{Builder, Counter};

use crate::systems::output_of;

const ID_FILE: &str = "/sys/kernel/tracing/events/raw_syscalls/sys_enter/id";

/// One counter for each thread, which includes the threads that it starts.
pub struct SystemCalls(Vec<Counter>);

impl SystemCalls {
    pub fn count(pids: &[u32]) -> Result<SystemCalls> {
        let (id, mut counters) = (tracepoint()?, Vec::new());
        for pid in pids {
            for task in std::fs::read_dir(format!("/proc/{pid}/task"))?.flatten() {
                let mut builder = Builder::new(Tracepoint::with_id(id));
                builder.observe_pid(task.file_name().to_string_lossy().parse()?);
                match builder.inherit(true).include_kernel().enabled(true).build() {
                    Err(_) if !task.path().exists() => {}
                    built => counters.push(built.context("perf_event_open failed")?),
                }
            }
        }
        Ok(SystemCalls(counters))
    }

    pub fn total(&mut self) -> Option<u64> {
        self.0.iter_mut().map(|counter| counter.read().ok()).sum()
    }
}

fn tracepoint() -> Result<u64> {
    let text = std::fs::read_to_string(ID_FILE).or_else(|_| {
        let script = format!("mount -t tracefs none /sys/kernel/tracing && cat {ID_FILE}");
        output_of(Command::new("unshare").args(["--mount", "sh", "-c", &script]))
    });
    Ok(text.context("tracefs is not readable")?.trim().parse()?)
}
