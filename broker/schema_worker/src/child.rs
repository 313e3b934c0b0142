//! The main function of a worker process, which limits its own resources before it reads a job.
//!
//! The kernel enforces the limits: a failed allocation or a stack overflow aborts the process, and
//! SIGXCPU ends it. Jobs run on the main thread, because the whole stack of another thread would
//! count as data, used or not.

use std::io::{self, BufReader, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;

use runtime::seccomp::OptionalCall;
use rustix::process::{DumpableBehavior, Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};
use schemas::limits::ENCODE_STACK_BYTES;

use crate::executor::Executor;
use crate::messages::{Request, read_frame};

/// The first argument of a worker. The second is its memory in bytes, and its standard input is a
/// socket to the node.
pub const COMMAND: &str = "schema-worker";
const STACK_BYTES_MIN: usize = 8 << 20;
/// Shards come first, but a busy node must still register schemas.
const NICENESS: i32 = 5;

/// Serves jobs until the node closes the socket.
pub fn run(memory_bytes: Option<usize>) -> ExitCode {
    match memory_bytes.ok_or_else(|| io::Error::other("only a node starts it")).and_then(serve) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("millrace {COMMAND}: {error}");
            ExitCode::FAILURE
        }
    }
}

fn serve(memory_bytes: usize) -> io::Result<()> {
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    confine(memory_bytes)?;
    let (mut reader, mut executor) = (BufReader::new(&socket), Executor::default());
    loop {
        let frame = match read_frame(&mut reader, memory_bytes) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            frame => frame?,
        };
        let request: Request<'_> =
            postcard::from_bytes(&frame).map_err(|error| io::Error::other(error.to_string()))?;
        // The limit counts whole seconds since the start of the process.
        let used = clock_gettime(ClockId::ProcessCPUTime).tv_sec.unsigned_abs() + 1;
        set_limit(Resource::Cpu, used + request.cpu_seconds)?;
        (&socket).write_all(&executor.execute(&request))?;
    }
}

fn confine(memory_bytes: usize) -> io::Result<()> {
    // A sandbox may forbid these, and the limits hold without them.
    let _ = rustix::thread::set_name(c"schema-worker");
    if OptionalCall::SetPriority.is_allowed() {
        let _ = rustix::process::setpriority_process(None, NICENESS);
    }
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    // A core dump handler ignores the limit on the size of dumps.
    let _ = rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable);
    set_limit(Resource::Core, 0)?;
    // The kernel leaves at least 128 MiB below the main stack, so its limit can still be raised.
    let stack_bytes = (memory_bytes / 6).clamp(STACK_BYTES_MIN, ENCODE_STACK_BYTES);
    set_limit(Resource::Stack, stack_bytes as u64)?;
    set_limit(Resource::Data, memory_bytes.saturating_sub(stack_bytes) as u64)
}

fn set_limit(resource: Resource, wanted: u64) -> io::Result<()> {
    let maximum = getrlimit(resource).maximum;
    let current = Some(wanted.min(maximum.unwrap_or(u64::MAX)));
    Ok(setrlimit(resource, Rlimit { current, maximum })?)
}
