//! Runs a second load on its own thread, so that its large requests delay no measured one.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use anyhow::{Result, ensure};

use super::Window;
use crate::clock::now_ns;

/// Later than any run ends.
pub const NEVER_NS: u64 = u64::MAX / 2;

/// A window that one thread opens and closes, and in which another one measures.
pub struct SharedWindow {
    start_ns: AtomicU64,
    end_ns: AtomicU64,
}

impl Default for SharedWindow {
    fn default() -> SharedWindow {
        SharedWindow { start_ns: NEVER_NS.into(), end_ns: NEVER_NS.into() }
    }
}

impl SharedWindow {
    /// Only the first call has an effect.
    pub fn open(&self) {
        self.start_ns.fetch_min(now_ns(), SeqCst);
    }

    /// Only the first call has an effect. A window that was never opened is empty.
    pub fn close(&self) {
        self.open();
        self.end_ns.fetch_min(now_ns(), SeqCst);
    }

    pub fn get(&self) -> Window {
        // In this order, a closed window has its start.
        let end_ns = self.end_ns.load(SeqCst);
        Window { start_ns: self.start_ns.load(SeqCst), end_ns }
    }
}

/// Runs `side` on a thread that gets the CPU only while this one sleeps, and `measured` on this
/// one. The window closes at the latest when `side` ends.
pub fn beside<M, S: Send>(
    measured: impl FnOnce(&Arc<SharedWindow>) -> Result<M>,
    side: impl FnOnce(&SharedWindow) -> Result<S> + Send,
) -> Result<(M, S)> {
    let window = Arc::<SharedWindow>::default();
    std::thread::scope(|scope| {
        let side = scope.spawn(|| {
            let _closed = CloseOnDrop(&window);
            yield_to_other_threads().and_then(|()| side(&window))
        });
        let measured = measured(&window);
        let side = side.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        Ok((measured?, side))
    })
}

struct CloseOnDrop<'a>(&'a SharedWindow);

impl Drop for CloseOnDrop<'_> {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// A higher `nice` value would not do: the scheduler may let a running thread finish its slice.
fn yield_to_other_threads() -> Result<()> {
    let thread = rustix::thread::gettid().as_raw_nonzero().to_string();
    let status = Command::new("chrt").args(["--idle", "--pid", "0", &thread]).status()?;
    ensure!(status.success(), "chrt failed: {status}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_side_load_that_fails_ends_the_measurement_and_reports_its_error() {
        let mut shared = None;
        let measured = |window: &Arc<SharedWindow>| Ok(shared.replace(Arc::clone(window)));
        let failed = beside(measured, |_| Err::<(), _>(anyhow::anyhow!("no leader"))).map(drop);
        let Window { start_ns, end_ns } = shared.unwrap().get();
        assert!(start_ns <= end_ns && end_ns < NEVER_NS);
        assert_eq!(failed.unwrap_err().to_string(), "no leader");
    }
}
