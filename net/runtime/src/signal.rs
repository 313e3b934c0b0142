//! Signals that request a shutdown.

use crate::world;

/// Which signal asked the process to stop.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum StopSignal {
    /// SIGTERM, as sent by a service manager.
    Terminate,
    /// SIGINT: Ctrl-C.
    Interrupt,
    /// SIGHUP: the terminal was closed.
    Hangup,
}

/// Whether the process was started with SIGHUP ignored, as by `nohup`. It then stays ignored.
pub fn ignores_hangup() -> bool {
    #[cfg(not(simulation))]
    return world::signal::ignores_hangup();
    #[cfg(simulation)]
    return false;
}

/// Waits for a [`StopSignal`]. From this call on, even before the future is polled, these signals
/// no longer terminate the process.
///
/// One caller per process: the shard that starts the graceful shutdown and notifies the others. In
/// the simulation it is resolved by `sim::NodeHandle::stop`. An embedded node installs no handler,
/// and waits for `Embedding::request_stop`.
pub fn stop_requested() -> impl Future<Output = std::io::Result<StopSignal>> {
    world::signal::stop_requested()
}
