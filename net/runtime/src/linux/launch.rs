//! Starts one thread per shard, for either executor.
//!
//! Every shard is set up before the first `main` runs, so either all shards start or none.

use std::future::Future;
use std::io::Write;
use std::sync::mpsc;

use futures_lite::future;

use super::affinity::SHARD_CPUS;
use super::cpu_latency::{LatencyBound, SyncedWrites};
use super::mailbox::Mailbox;
use super::seccomp;
use crate::embedding::{self, Embedding};
use crate::shards::{self, Context, IoBackend, Options, ShardId, StartError};

/// Overrides `IoBackend::Auto`, so that one test suite runs on each backend, child processes too.
const TEST_BACKEND: &str = "MILLRACE_TEST_IO_BACKEND";
/// The exit code of a fail-stop, EX_IOERR of sysexits.h.
const EXIT_FAIL_STOP: i32 = 74;

/// A shard that is set up on the current thread.
pub(super) trait Prepared {
    /// Runs `main` to its end, then drops all other tasks and waits for pending file operations.
    fn run<T: 'static>(self, main: impl Future<Output = T> + 'static) -> T;
}

/// The parameters with which a shard's thread sets itself up.
#[derive(Default)]
pub(super) struct Setup {
    pub id: u16,
    /// The CPU to pin the shard to.
    pub cpu: Option<usize>,
    pub writes: SyncedWrites,
}

/// Blocks until `main` has returned on every shard. After an error it has not run on any.
/// `on_start` is called when all shards are set up.
pub(super) fn launch<M, F, Fut, P: Prepared>(
    opts: &Options,
    prepare: impl Fn(&Options, Setup) -> Result<P, StartError> + Clone + Send + 'static,
    on_start: impl FnOnce(),
    main: F,
) -> Result<(), StartError>
where
    M: Send + 'static,
    F: Fn(Context<M>) -> Fut + Clone + Send + 'static,
    Fut: Future<Output = ()> + 'static,
{
    // This may fork, which takes longer once the shards have their memory.
    seccomp::probe();

    let mut cpu_latency = LatencyBound::new(opts)?;
    let plan = opts.cpu_plan();
    let (report, reports) = mpsc::channel();
    let (mut threads, mut signals) = (Vec::new(), Vec::new());
    let mut started = Ok(());
    for (index, mailbox) in Mailbox::mesh(opts.count).into_iter().enumerate() {
        let id = index as u16;
        let setup = Setup { id, cpu: plan.pinned_cpu(index), writes: cpu_latency.writes_of(index) };
        let (go, wait) = mpsc::channel::<()>();
        let name = format!("{}-{index}", opts.name);
        let (opts, prepare) = (opts.clone(), prepare.clone());
        let (main, report, cpus) = (main.clone(), report.clone(), plan.shards[index].clone());
        let spawned = embedding::spawn_thread(name, move || {
            let _abort = AbortOnPanic;
            SHARD_CPUS.set(cpus);
            let prepared = embedding::contain(|| prepare(&opts, setup));
            let shard = match prepared.unwrap_or_else(|| Err(shard_error(id, "it panicked"))) {
                Ok(shard) => shard,
                Err(error) => return drop(report.send(Err(error))),
            };
            let _ = report.send(Ok(()));
            // An error means that another shard failed.
            if wait.recv().is_ok() {
                let mailbox = shards::Mailbox(mailbox);
                let context = Context { id: ShardId(id), count: opts.count, mailbox };
                shard.run(async move { future::or(halted(), main(context)).await });
            }
        });
        started = spawned.map(|thread| threads.push(thread)).map_err(|e| shard_error(id, e));
        if started.is_err() {
            break;
        }
        signals.push(go);
    }
    drop(report);
    let started = started.and_then(|()| reports.iter().take(opts.count).collect());
    if started.is_ok() {
        on_start();
        signals.iter().for_each(|go| go.send(()).expect("the shard waits for it"));
        cpu_latency.follow_until_ended(&reports);
    }
    drop(signals);
    for thread in threads {
        thread.join().expect("a panic on a shard is contained or has ended the process");
    }
    started
}

/// Resolves when this shard's node is embedded and halts.
async fn halted() {
    match Embedding::current() {
        Some(embedding) => embedding.halted().await,
        None => future::pending().await,
    }
}

/// The error for a shard that could not get a thread, a descriptor or memory.
pub(super) fn shard_error(shard: u16, error: impl ToString) -> StartError {
    StartError::Shard { shard, reason: error.to_string() }
}

/// The configured backend, or for `Auto` the one that the environment names.
pub(super) fn requested_backend(opts: &Options) -> Result<IoBackend, StartError> {
    if embedding::is_embedded() {
        return Ok(IoBackend::Epoll);
    }
    match std::env::var(TEST_BACKEND) {
        Ok(name) if opts.io_backend == IoBackend::Auto && !name.is_empty() => {
            IoBackend::from_name(&name)
                .ok_or(StartError::BadBackend { variable: TEST_BACKEND, name })
        }
        _ => Ok(opts.io_backend),
    }
}

pub fn fail_stop(reason: &str) -> ! {
    if let Some(embedding) = Embedding::current() {
        embedding.fail(reason.to_owned());
        // Unlike a panic, this does not call the program's panic hook.
        std::panic::resume_unwind(Box::new(()));
    }
    // A node has logged the reason, and a direct write could block on an unread standard error.
    if !tracing::enabled!(tracing::Level::ERROR) {
        let _ = writeln!(std::io::stderr(), "fatal: {reason}");
    }
    std::process::exit(EXIT_FAIL_STOP)
}

/// Ends the process when a shard's thread unwinds: its state is gone and its peers wait for it.
/// An embedding halts them instead.
struct AbortOnPanic;

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() && !embedding::is_embedded() {
            std::process::abort();
        }
    }
}
