//! The side thread and its accept loop.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::task::{JoinHandle, LocalSet, spawn_local, yield_now};
use tokio::time::sleep;

use crate::bodies::{Bodies, ConnectionTask};
use crate::connection::{self, Activity, Responder, Stage};
use crate::{Handler, Limits, workers};

/// Pause after a failed accept, which usually means that the process is out of descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// How often a new connection that waits checks for room.
const ROOM_INTERVAL: Duration = Duration::from_millis(5);

type Open = Vec<(Rc<Activity>, JoinHandle<()>)>;

/// Serves `listener` on a new thread until the process exits.
///
/// # Errors
/// If the operating system refuses the thread or its event loop.
pub fn serve(
    listener: std::net::TcpListener,
    limits: Limits,
    handler: impl Handler,
) -> io::Result<()> {
    let mut executor = tokio::runtime::Builder::new_current_thread();
    executor.enable_all().thread_name("http-worker").thread_stack_size(workers::STACK_BYTES);
    let executor = executor.build()?;
    listener.set_nonblocking(true)?;
    let listener = {
        let _context = executor.enter();
        TcpListener::from_std(listener)?
    };
    let run =
        move || LocalSet::new().block_on(&executor, run_accept_loop(listener, limits, handler));
    std::thread::Builder::new().name("http".into()).spawn(run).map(drop)
}

async fn run_accept_loop(listener: TcpListener, limits: Limits, handler: impl Handler) {
    workers::set_limit(limits.workers_max);
    let (handler, bodies) = (Rc::new(handler), Rc::new(Bodies::new(&limits)));
    let mut open = Open::new();
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::debug!(%error, "failed to accept an HTTP connection");
                sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };
        while !make_room(&mut open, &limits) {
            sleep(ROOM_INTERVAL).await;
        }
        let activity = Rc::new(Activity::new());
        let (handler, active) = (handler.clone(), activity.clone());
        let own_task = ConnectionTask::default();
        let responder = Responder { handler, bodies: bodies.clone(), task: own_task.clone() };
        let task =
            spawn_local(async move { connection::run(stream, &responder, limits, &active).await });
        own_task.get_or_init(|| task.abort_handle());
        open.push((activity, task));
        // Requests that queued up while the process was paused are served before further accepts
        // can evict their connections.
        yield_now().await;
    }
}

/// Closes a connection if there is no room for another, an idle one by preference. Returns false if
/// all are too new for that: clients that connect together would otherwise close each other.
fn make_room(open: &mut Open, limits: &Limits) -> bool {
    open.retain(|(_, task)| !task.is_finished());
    if open.len() < limits.connections_max {
        return true;
    }
    let ranks = open.iter().enumerate().map(|(at, (it, _))| (it.stage.get(), it.since.get(), at));
    let closable = ranks.filter(|(stage, since, _)| match stage {
        Stage::Idle => true,
        Stage::Transferring => since.elapsed() >= limits.transfer_eviction_delay,
        Stage::Handling => since.elapsed() >= limits.handling_eviction_delay,
    });
    let Some((_, _, at)) = closable.min() else { return false };
    open.remove(at).1.abort();
    true
}
