//! A shard's threads for blocking calls: one for the disk, one for DNS, two for computations, one
//! for logins, one for compression, and one per long call.
//!
//! DNS has its own thread because an unresponsive name server blocks a lookup for seconds, which
//! would delay file operations, including the creation of the next WAL file.

use std::cell::OnceCell;
use std::io;
use std::time::Duration;

use super::commit_thread::CommitThread;
use super::completion::completion_pair;
use super::queue::{Receiver, Sender, start_worker};
use super::realtime::thread_cpu_ns;
use super::shard::Shard;
use crate::seccomp::OptionalCall;
use crate::{embedding, helper_time};

type Job = Box<dyn FnOnce() + Send>;

/// The compute and login threads may share a pinned shard's core, and then get about a tenth each.
const COMPUTE_NICE: i32 = 10;
/// The compression thread gets about a quarter, because producers wait for it.
const COMPRESS_NICE: i32 = 5;

/// The helper threads of one shard. The essential ones start with the shard, so that a thread limit
/// fails the startup and never a running node.
pub(super) struct Threads {
    pub commit: CommitThread,
    helper: HelperThread,
    resolver: OnceCell<HelperThread>,
    compute: OnceCell<HelperThread>,
    urgent: OnceCell<HelperThread>,
    login: OnceCell<HelperThread>,
    compress: OnceCell<HelperThread>,
}

impl Threads {
    pub fn start() -> io::Result<Threads> {
        let (commit, helper) = (CommitThread::start()?, HelperThread::start("helper")?);
        let [resolver, compute, urgent, login, compress] = Default::default();
        Ok(Threads { commit, helper, resolver, compute, urgent, login, compress })
    }

    /// Blocks until writes whose futures were dropped have completed; called at shard shutdown.
    pub fn drain(&self) {
        self.commit.drain();
    }

    fn resolver(&self) -> io::Result<&HelperThread> {
        if self.resolver.get().is_none() {
            let _ = self.resolver.set(HelperThread::start("resolver")?);
        }
        Ok(self.resolver.get().expect("set just now"))
    }

    fn compute(&self) -> &HelperThread {
        self.started(&self.compute, "compute", COMPUTE_NICE)
    }

    fn urgent(&self) -> &HelperThread {
        self.started(&self.urgent, "urgent", 0)
    }

    fn login(&self) -> &HelperThread {
        self.started(&self.login, "login", COMPUTE_NICE)
    }

    fn compress(&self) -> &HelperThread {
        self.started(&self.compress, "compress", COMPRESS_NICE)
    }

    /// The thread in `cell`, which starts at its first use, or the helper thread if it cannot.
    fn started<'a>(
        &'a self,
        cell: &'a OnceCell<HelperThread>,
        name: &str,
        nice: i32,
    ) -> &'a HelperThread {
        if cell.get().is_none()
            && let Ok(thread) = HelperThread::start(name)
        {
            if OptionalCall::SetPriority.is_allowed() {
                // SAFETY: the call takes no pointers. On Linux it changes only the calling thread.
                thread.queue(move || _ = unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, nice) });
            }
            let _ = cell.set(thread);
        }
        cell.get().unwrap_or(&self.helper)
    }
}

/// A thread that runs one job after the other.
pub(super) struct HelperThread(Sender<Job>);

impl HelperThread {
    pub fn start(name: &str) -> io::Result<HelperThread> {
        // The thread outlives a contained panic, because its shard waits for it at the end.
        let run = |jobs: Receiver<Job>| jobs.for_each(|job| _ = embedding::contain(job));
        Ok(HelperThread(start_worker(name, run)?))
    }

    pub fn queue(&self, job: impl FnOnce() + Send + 'static) {
        self.0.send(Box::new(job)).expect("the thread ends with its shard");
    }

    /// Blocks until the jobs queued so far have run.
    pub fn drain(&self) {
        let (completer, completion) = completion_pair();
        self.queue(move || completer.complete(()));
        futures_lite::future::block_on(completion);
    }
}

/// Runs `f` on the helper thread. If the future is dropped, `f` still runs.
pub(super) async fn run<R: Send + 'static>(f: impl FnOnce() -> R + Send + 'static) -> R {
    let (completer, completion) = completion_pair();
    Shard::current().threads.helper.queue(move || completer.complete(f()));
    completion.await
}

/// Like [`run`], without waiting for `f`.
pub(super) fn run_detached(f: impl FnOnce() + Send + 'static) {
    Shard::current().threads.helper.queue(f);
}

/// Runs the DNS lookup `f` on the resolver thread. If the future is dropped before `f` starts, `f`
/// never runs, so abandoned lookups do not delay live ones while name servers are unresponsive.
pub(super) async fn look_up<R: Send + 'static>(
    f: impl FnOnce() -> R + Send + 'static,
) -> io::Result<R> {
    let (completer, completion) = completion_pair();
    Shard::current().threads.resolver()?.queue(move || {
        if completer.is_awaited() {
            completer.complete(f());
        }
    });
    Ok(completion.await)
}

/// Runs `f` on the compute thread. If the future is dropped before `f` starts, `f` never runs.
pub async fn compute<R: Send + 'static>(f: impl FnOnce() -> R + Send + 'static) -> R {
    run_if_awaited(Threads::compute, f).await
}

/// Like [`compute`], on the thread of normal priority.
pub async fn compute_urgent<R: Send + 'static>(f: impl FnOnce() -> R + Send + 'static) -> R {
    run_if_awaited(Threads::urgent, f).await
}

/// Like [`compute`], on the login thread.
pub async fn compute_login<R: Send + 'static>(f: impl FnOnce() -> R + Send + 'static) -> R {
    run_if_awaited(Threads::login, f).await
}

/// Like [`compute`], on the compression thread.
pub async fn compress<R: Send + 'static>(f: impl FnOnce() -> R + Send + 'static) -> R {
    run_if_awaited(Threads::compress, f).await
}

async fn run_if_awaited<R: Send + 'static>(
    thread: fn(&Threads) -> &HelperThread,
    f: impl FnOnce() -> R + Send + 'static,
) -> R {
    let (completer, completion) = completion_pair();
    thread(&Shard::current().threads).queue(move || {
        if completer.is_awaited() {
            completer.complete(timed(f));
        }
    });
    counted(completion.await)
}

/// Runs `f` on a helper thread, and measures its CPU time.
fn timed<R>(f: impl FnOnce() -> R) -> (R, Duration) {
    let began_ns = thread_cpu_ns();
    (f(), Duration::from_nanos(thread_cpu_ns() - began_ns))
}

/// Attributes the time of a job to the task that receives its result.
fn counted<R>((result, time): (R, Duration)) -> R {
    helper_time::add(time);
    result
}

/// Runs `f`, which may take seconds, on a new thread, or on the helper thread if none can be
/// started. If the future is dropped, `f` still runs.
pub async fn run_on_new_thread<R: Send + 'static>(f: impl FnOnce() -> R + Send + 'static) -> R {
    let Ok(thread) = HelperThread::start("helper") else { return run(f).await };
    let (completer, completion) = completion_pair();
    thread.queue(move || completer.complete(timed(f)));
    counted(completion.await)
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::{Arc, mpsc};

    use futures_lite::future::poll_once;

    use super::*;
    use crate::block_on;
    use crate::time::timeout;

    /// Fails the test if it hangs.
    const TIMEOUT: Duration = Duration::from_secs(30);

    #[test]
    fn logins_do_not_wait_for_other_computations() {
        block_on(async {
            let (release, released) = mpsc::channel();
            let mut long = pin!(compute(move || released.recv()));
            assert!(poll_once(&mut long).await.is_none());
            timeout(TIMEOUT, compute_login(|| ())).await.expect("the login thread is free");
            release.send(()).expect("the computation is under way");
            assert_eq!(long.await, Ok(()));
        });
    }

    #[test]
    fn the_cpu_time_of_a_job_counts_only_for_the_future_that_awaits_it() {
        const WORK: Duration = Duration::from_millis(2);
        let work = || {
            let began_ns = thread_cpu_ns();
            while Duration::from_nanos(thread_cpu_ns() - began_ns) < WORK {
                std::hint::spin_loop();
            }
        };
        block_on(async move {
            let jobs = pin!(async {
                compute(work).await;
                compress(work).await;
                run_on_new_thread(work).await;
            });
            let idle = pin!(crate::time::sleep(WORK));
            let (jobs, idle) = (helper_time::measure(jobs), helper_time::measure(idle));
            let (((), busy), ((), idle)) = futures_lite::future::zip(jobs, idle).await;
            assert!(busy >= 3 * WORK && idle.is_zero(), "{busy:?}, {idle:?}");
        });
    }

    #[test]
    fn files_do_not_wait_for_dns_and_abandoned_lookups_are_skipped() {
        block_on(async {
            let (reply, replies) = mpsc::channel();
            let mut silent = pin!(look_up(move || replies.recv()));
            assert!(poll_once(&mut silent).await.is_none());
            timeout(TIMEOUT, run(|| ())).await.expect("the helper thread is free");

            let given_up = Arc::new(AtomicBool::new(false));
            let has_run = Arc::clone(&given_up);
            let looking = Box::pin(look_up(move || has_run.store(true, Ordering::Relaxed)));
            assert!(poll_once(looking).await.is_none());
            let mut next = pin!(look_up(|| ()));
            assert!(poll_once(&mut next).await.is_none());

            reply.send("address").expect("the lookup is under way");
            assert_eq!(silent.await.expect("a thread"), Ok("address"));
            next.await.expect("a thread");
            assert!(!given_up.load(Ordering::Relaxed));
        });
    }
}
