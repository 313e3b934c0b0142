//! The time that a thread has waited for a CPU.

use std::fs::File;
use std::os::unix::fs::FileExt;

/// The clock stays 0 on a kernel that does not count it.
pub(super) struct RunQueueClock(Option<File>);

impl RunQueueClock {
    pub fn of_this_thread() -> RunQueueClock {
        RunQueueClock(File::open("/proc/thread-self/schedstat").ok())
    }

    pub fn read_ns(&self) -> u64 {
        let mut line = [0; 64];
        let length = self.0.as_ref().and_then(|it| it.read_at(&mut line, 0).ok()).unwrap_or(0);
        let field = line[..length].split(|byte| *byte == b' ').nth(1);
        field.and_then(|it| str::from_utf8(it).ok()?.parse().ok()).unwrap_or(0)
    }
}
