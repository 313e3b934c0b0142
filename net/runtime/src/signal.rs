//! The wish of the operator that the node stops.

use crate::world;

/// Which signal asked the process to stop.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum StopSignal {
    /// SIGTERM: what a service manager sends.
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

/// Waits for a [`StopSignal`]. These signals from this call on, also before the future is polled, no
/// longer end the process by themselves.
///
/// One caller per process: the shard that starts the orderly stop and tells the others. In the
/// simulated world it is resolved by `sim::NodeHandle::stop`.
pub fn stop_requested() -> impl Future<Output = std::io::Result<StopSignal>> {
    world::signal::stop_requested()
}
