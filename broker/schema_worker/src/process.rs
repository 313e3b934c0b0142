//! One worker process, as the node sees it. Dropping it kills the process.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::Signal;

use crate::child::COMMAND;
use crate::error::WorkerError;
use crate::messages::{Job, Key, Request, Source, read_frame, to_frame};

/// How often a waiting thread checks whether its job is still wanted.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Unlike the binary's path, this stays the running version during an upgrade.
const EXECUTABLE: &str = "/proc/self/exe";
/// A parsed schema takes up to about 50 times its text.
const MEMORY_PER_CACHED_BYTE: usize = 128;
/// What a parsed schema costs beyond its text, in bytes of text.
const ENTRY_BYTES: usize = 2 << 10;
/// The node holds a few copies of a response.
const MEMORY_PER_RESPONSE_BYTE: usize = 8;
/// How a panic ends a build that unwinds. Other builds abort.
const PANIC_EXIT_CODE: i32 = 101;

/// A job with everything that it needs.
pub(crate) struct Task<'a> {
    pub schemas: Vec<(Key, &'a Source<'a>)>,
    pub job: Job<'a>,
    pub cpu_seconds: u64,
    /// Once it has failed, it always does.
    pub check_wanted: &'a dyn Fn() -> Result<(), WorkerError>,
}

impl<'a> Task<'a> {
    /// The request for a worker that needs the sources which `is_missing` selects.
    pub(crate) fn request(
        &self,
        evicts: bool,
        mut is_missing: impl FnMut(Key, usize) -> bool,
    ) -> Request<'a> {
        let schemas = self.schemas.iter().map(|&(key, source)| {
            (key, is_missing(key, source.text_bytes()).then(|| source.clone()))
        });
        Request {
            evicts,
            schemas: schemas.collect(),
            job: self.job.clone(),
            cpu_seconds: self.cpu_seconds,
        }
    }
}

pub(crate) struct Process {
    child: Child,
    socket: UnixStream,
    memory_bytes: usize,
    /// The schemas that the worker has cached, and their sizes.
    cached: BTreeMap<Key, usize>,
}

impl Process {
    pub(crate) fn start(memory_bytes: usize) -> io::Result<Process> {
        let (socket, other_end) = UnixStream::pair()?;
        socket.set_read_timeout(Some(POLL_INTERVAL))?;
        socket.set_write_timeout(Some(POLL_INTERVAL))?;
        let mut command = Command::new(EXECUTABLE);
        command.arg0("millrace").arg(COMMAND).arg(memory_bytes.to_string());
        // The node's environment may hold credentials.
        command.env_clear().envs(std::env::vars_os().filter(|(name, _)| name == "LD_LIBRARY_PATH"));
        // A client could fill the node's log with the messages of aborted workers.
        command.stdin(OwnedFd::from(other_end)).stdout(Stdio::null()).stderr(Stdio::null());
        let child = command.spawn()?;
        tracing::debug!(pid = child.id(), memory_bytes, "started a schema worker");
        Ok(Process { child, socket, memory_bytes, cached: BTreeMap::new() })
    }

    /// The value of the response. After an error the process must be dropped.
    pub(crate) fn run(&mut self, task: &Task<'_>) -> Result<Vec<u8>, WorkerError> {
        let frame = to_frame(&self.plan(task));
        let mut socket = Interruptible { socket: &self.socket, task };
        let bytes_max = self.memory_bytes / MEMORY_PER_RESPONSE_BYTE;
        let response = socket.write_all(&frame).and_then(|()| read_frame(&mut socket, bytes_max));
        response.map_err(|error| self.explain(&error, task))
    }

    /// Evicts only for a new schema, so that one which is larger than the cache is still parsed
    /// once for many records.
    fn plan<'a>(&mut self, task: &Task<'a>) -> Request<'a> {
        let has_new = task.schemas.iter().any(|(key, _)| !self.cached.contains_key(key));
        let evicts = has_new
            && self.cached.values().sum::<usize>() > self.memory_bytes / MEMORY_PER_CACHED_BYTE;
        if evicts {
            self.cached.retain(|cached, _| task.schemas.iter().any(|(key, _)| key == cached));
        }
        task.request(evicts, |key, bytes| self.cached.insert(key, bytes + ENTRY_BYTES).is_none())
    }

    fn explain(&mut self, error: &io::Error, task: &Task<'_>) -> WorkerError {
        let memory = WorkerError::Memory { mib: self.memory_bytes >> 20 };
        if let Err(abandoned) = (task.check_wanted)() {
            return abandoned;
        }
        if error.kind() == ErrorKind::OutOfMemory {
            return memory;
        }
        // A process that has closed its socket by exiting already has its status.
        let _ = self.child.kill();
        let status = match self.child.wait() {
            Ok(status) => status,
            Err(error) => return WorkerError::unavailable(error),
        };
        tracing::debug!(%status, "a schema worker ended");
        let is = |signal: Signal| status.signal() == Some(signal.as_raw());
        if is(Signal::XCPU) {
            WorkerError::CpuTime { seconds: task.cpu_seconds }
        } else if is(Signal::ABORT) || is(Signal::SEGV) || status.code() == Some(PANIC_EXIT_CODE) {
            memory
        } else {
            WorkerError::unavailable(format!("it ended with {status}"))
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A socket that waits for as long as the job is wanted, and then fails with `TimedOut`.
struct Interruptible<'a> {
    socket: &'a UnixStream,
    task: &'a Task<'a>,
}

impl Interruptible<'_> {
    fn retry(&self, mut call: impl FnMut(&UnixStream) -> io::Result<usize>) -> io::Result<usize> {
        loop {
            match call(self.socket) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                done => return done,
            }
            if (self.task.check_wanted)().is_err() {
                return Err(ErrorKind::TimedOut.into());
            }
        }
    }
}

impl Read for Interruptible<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.retry(|mut socket| socket.read(buffer))
    }
}

impl Write for Interruptible<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.retry(|mut socket| socket.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
