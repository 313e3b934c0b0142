//! The process metrics, under the names that all Prometheus client libraries use.

use std::fs;

use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

use super::exposition::Exposition;

/// A value that `/proc` does not give, as when descriptors have run out, has no sample.
pub(super) fn write(page: &mut Exposition, started_ms: i64) {
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    let seconds = cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9;
    page.single_counter("process_cpu_seconds", "User and system CPU time of all threads", seconds);
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let number = |field: &str| -> Option<u64> {
        status
            .lines()
            .find_map(|it| it.strip_prefix(field))?
            .split_whitespace()
            .next()?
            .parse()
            .ok()
    };
    let bytes = |field| number(field).map(|kib| kib << 10);
    let help = "Resident memory, without the page cache";
    page.single("process_resident_memory_bytes", help, bytes("VmRSS:"));
    page.single("process_virtual_memory_bytes", "Virtual memory", bytes("VmSize:"));
    page.single("process_threads", "Threads of the process", number("Threads:"));
    let open = fs::read_dir("/proc/self/fd").ok().map(Iterator::count);
    page.single("process_open_fds", "Open file descriptors", open);
    let limit = getrlimit(Resource::Nofile).current;
    page.single("process_max_fds", "Limit on open file descriptors", limit);
    let help = "When the node started, in seconds since the Unix epoch";
    page.single("process_start_time_seconds", help, Some(started_ms / 1000));
}
