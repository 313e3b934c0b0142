//! The audit log: one JSON object per line, in a file that is rotated by size.
//!
//! Shards only queue lines; a side thread writes them, so a slow disk never delays a request. Each
//! kind of event has its own rate limit, so a flood of denials cannot displace other events.
//! Whatever a limit or a full queue drops is counted in a `dropped` event.
#![allow(clippy::disallowed_methods, reason = "the writer is a side thread of the binary")]

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use config::AuditConfig;
use limiter::LogLimiter;
use security::audit::{self, Event, EventKind, Sink};

use super::log_queue::LogQueue;

/// Enough for the largest change that one request can make.
const QUEUED_BYTES_MAX: usize = 32 << 20;
/// Denials per second in the node's log, if there is no audit log.
const LOGGED_DENIALS_MAX: u64 = 10;

static QUEUE: OnceLock<Arc<LogQueue>> = OnceLock::new();

/// Starts recording audit events.
///
/// # Errors
/// A message that names the key, if the file cannot be opened.
pub(super) fn install(config: &AuditConfig) -> Result<(), String> {
    let Some(path) = &config.path else {
        audit::install(NodeLog(RateLimit::new(LOGGED_DENIALS_MAX)));
        return Ok(());
    };
    let failed = |error| cannot_open(path, &error);
    let file = RotatingFile::open(path.clone(), config.file_bytes, config.files).map_err(failed)?;
    let queue = LogQueue::start(file, QUEUED_BYTES_MAX, |count| dropped("any", count));
    let queue = queue.map_err(failed)?;
    let limits = EventKind::ALL.map(|_| RateLimit::new(config.events_per_second_max));
    audit::install(AuditFile { queue: QUEUE.get_or_init(|| queue).clone(), limits });
    Ok(())
}

pub(super) fn cannot_open(path: &Path, error: &io::Error) -> String {
    format!("cannot open {} ({error}); correct millrace.audit.log.path", path.display())
}

/// Waits briefly until the queued events are written.
pub(super) fn flush() {
    if let Some(queue) = QUEUE.get() {
        queue.flush();
    }
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

fn dropped(kind: &str, count: u64) -> String {
    let time = now_ms();
    format!("{{\"time_ms\":{time},\"event\":\"dropped\",\"kind\":\"{kind}\",\"count\":{count}}}\n")
}

struct AuditFile {
    queue: Arc<LogQueue>,
    limits: [RateLimit; EventKind::ALL.len()],
}

impl Sink for AuditFile {
    fn record(&self, event: &Event<'_>) {
        let time = now_ms();
        if event.kind != EventKind::Changed {
            match self.limits[event.kind as usize].admit(time / 1000) {
                None => return,
                Some(0) => {}
                Some(count) => self.queue.push(dropped(event.kind.name(), count).as_bytes()),
            }
        }
        self.queue.push(format!("{{\"time_ms\":{time},{event}}}\n").as_bytes());
    }
}

struct NodeLog(RateLimit);

impl Sink for NodeLog {
    fn record(&self, event: &Event<'_>) {
        if event.kind == EventKind::Denied
            && let Some(suppressed) = self.0.admit(now_ms() / 1000)
        {
            tracing::info!(suppressed, "denied an operation: {{{event}}}");
        }
    }
}

/// Admits a number of events in each second of the clock.
struct RateLimit {
    per_second: u64,
    window: Mutex<LogLimiter>,
}

impl RateLimit {
    fn new(per_second: u64) -> RateLimit {
        RateLimit { per_second, window: Mutex::default() }
    }

    /// `None` drops the event; otherwise the number of events dropped since the last admitted one.
    fn admit(&self, second: u64) -> Option<u64> {
        let mut window = self.window.lock().unwrap_or_else(PoisonError::into_inner);
        window.admit(self.per_second, Duration::from_secs(1), Duration::from_secs(second))
    }
}

/// Appends whole lines to `path`, and renames it to `path.1`, `path.2` and so on when it is full.
struct RotatingFile {
    path: PathBuf,
    file: File,
    bytes: u64,
    bytes_max: u64,
    files: u32,
    is_failing: bool,
}

impl RotatingFile {
    fn open(path: PathBuf, bytes_max: u64, files: u32) -> io::Result<RotatingFile> {
        let file = OpenOptions::new().create(true).append(true).mode(0o600).open(&path)?;
        let bytes = file.metadata()?.len();
        Ok(RotatingFile { path, file, bytes, bytes_max, files, is_failing: false })
    }

    fn rotate(&mut self) -> io::Result<()> {
        let numbered = |number| match number {
            0 => self.path.clone(),
            _ => self.path.with_added_extension(number.to_string()),
        };
        for number in (1..self.files).rev() {
            match fs::rename(numbered(number - 1), numbered(number)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        *self = RotatingFile::open(self.path.clone(), self.bytes_max, self.files)?;
        Ok(())
    }

    fn append(&mut self, mut lines: &[u8]) -> io::Result<()> {
        while !lines.is_empty() {
            if self.bytes >= self.bytes_max {
                self.rotate()?;
            }
            // Up to the end of the line that fills the file.
            let room = usize::try_from(self.bytes_max - self.bytes).unwrap_or(usize::MAX);
            let past_room = lines.iter().skip(room - 1).position(|byte| *byte == b'\n');
            let (now, later) = lines.split_at(past_room.map_or(lines.len(), |at| room + at));
            self.file.write_all(now)?;
            (self.bytes, lines) = (self.bytes + now.len() as u64, later);
        }
        Ok(())
    }
}

impl Write for RotatingFile {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let written = self.append(lines);
        if let (Err(error), false) = (&written, self.is_failing) {
            tracing::error!(%error, "failed to write millrace.audit.log.path; events are lost");
        }
        self.is_failing = written.is_err();
        written.map(|()| lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_over_the_limit_are_counted_and_reported_with_the_next_one() {
        let limit = RateLimit::new(2);
        let admitted = [7, 7, 7, 7, 8, 8].map(|second| limit.admit(second));
        assert_eq!(admitted, [Some(0), Some(0), None, None, Some(2), Some(0)]);
    }

    #[test]
    fn rotation_keeps_whole_lines_and_the_newest_files() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = RotatingFile::open(dir.path().join("audit.log"), 6, 3).unwrap();
        file.write_all(b"aaaa\nbbbb\ncc\ndd\neeeeeeee\nf\n").unwrap();
        let read = |name| fs::read_to_string(dir.path().join(name)).ok();
        let files = ["audit.log", "audit.log.1", "audit.log.2", "audit.log.3"].map(read);
        let expected = [Some("f\n"), Some("eeeeeeee\n"), Some("cc\ndd\n"), None];
        assert_eq!(files.each_ref().map(Option::as_deref), expected);
    }
}
