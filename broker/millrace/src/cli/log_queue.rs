//! A bounded queue between the threads that log and the thread that writes a log.
//!
//! A log collector that stops reading, or a full disk under the log file, must not stall a shard.
//! Lines beyond the bound are dropped, and the next write reports how many.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the writer is a side thread of the binary"
)]

use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Longest that [`LogQueue::flush`] waits.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(100);

/// Log lines that wait to be written.
#[derive(Default)]
pub(super) struct LogQueue {
    state: Mutex<State>,
    changed: Condvar,
    /// Most bytes that wait for the writer.
    bytes_max: usize,
}

#[derive(Default)]
struct State {
    queued: Vec<u8>,
    /// The writer has taken lines and not finished writing them.
    writing: bool,
    /// A flush timed out, and the writer has not finished a write since.
    stalled: bool,
    dropped_lines: u64,
}

impl LogQueue {
    /// Starts the writer thread. `dropped_notice` formats the line that reports dropped lines.
    pub(super) fn start(
        mut output: impl Write + Send + 'static,
        bytes_max: usize,
        dropped_notice: fn(u64) -> String,
    ) -> io::Result<Arc<LogQueue>> {
        let queue = Arc::new(LogQueue { bytes_max, ..LogQueue::default() });
        let shared = queue.clone();
        let write = move || {
            loop {
                let (mut lines, dropped) = shared.take();
                if dropped > 0 {
                    lines.extend(dropped_notice(dropped).bytes());
                }
                // There is nowhere to report that the log cannot be written.
                let _ = output.write_all(&lines);
            }
        };
        std::thread::Builder::new().name("log".into()).spawn(write)?;
        Ok(queue)
    }

    /// Queues one line, or drops it if the queue is full.
    pub(super) fn push(&self, line: &[u8]) {
        let mut state = self.lock();
        if state.queued.len() >= self.bytes_max {
            state.dropped_lines += 1;
        } else {
            state.queued.extend_from_slice(line);
            self.changed.notify_all();
        }
    }

    /// Waits until the queued lines are written. A stalled output costs one timeout in total.
    pub(super) fn flush(&self) {
        let pending =
            |state: &mut State| !state.stalled && (state.writing || !state.queued.is_empty());
        let waited = self.changed.wait_timeout_while(self.lock(), FLUSH_TIMEOUT, pending);
        let (mut state, result) = waited.unwrap_or_else(PoisonError::into_inner);
        state.stalled |= result.timed_out();
    }

    /// Ends the previous write and waits for more lines.
    fn take(&self) -> (Vec<u8>, u64) {
        let mut state = self.lock();
        (state.writing, state.stalled) = (false, false);
        self.changed.notify_all();
        let woken = self.changed.wait_while(state, |state| state.queued.is_empty());
        let mut state = woken.unwrap_or_else(PoisonError::into_inner);
        state.writing = true;
        (std::mem::take(&mut state.queued), std::mem::take(&mut state.dropped_lines))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    #[test]
    fn an_unread_output_blocks_no_caller_and_every_line_is_written_or_counted() {
        const LINES: u64 = 4_000;
        let (reader, writer) = io::pipe().unwrap();
        let queue = LogQueue::start(writer, 1 << 20, |count| format!("dropped {count}\n")).unwrap();
        let line = "x".repeat(1023) + "\n";
        for _ in 0..LINES {
            queue.push(line.as_bytes());
        }
        queue.flush();
        let (mut written, mut dropped) = (0, 0);
        let mut output = BufReader::new(reader).lines();
        while written + dropped < LINES {
            match output.next().unwrap().unwrap().strip_prefix("dropped ") {
                Some(count) => dropped += count.parse::<u64>().unwrap(),
                None => written += 1,
            }
        }
        assert!(dropped > 0 && written >= 1024, "{written} written, {dropped} dropped");
        assert_eq!(written + dropped, LINES);
    }
}
