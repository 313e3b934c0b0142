//! Lets a command finish its work after SIGINT or SIGTERM. A second signal ends the process.

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::flag;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The default value is never requested, and leaves the signals alone.
#[derive(Clone, Default)]
pub struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    pub fn on_signals() -> std::io::Result<Self> {
        let interrupt = Self::default();
        for signal in [SIGINT, SIGTERM] {
            flag::register_conditional_default(signal, interrupt.0.clone())?;
            flag::register(signal, interrupt.0.clone())?;
        }
        Ok(interrupt)
    }

    /// Lets SIGHUP request this too, until `finished` is requested; then it ends the process. A
    /// second one does not, because a closing terminal and its shell each send one.
    pub fn also_on_hangup(&self, finished: &Interrupt) -> std::io::Result<()> {
        // A handler would undo `nohup`.
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        if !ignores_hangup(&status) {
            flag::register_conditional_default(SIGHUP, finished.0.clone())?;
            flag::register(SIGHUP, self.0.clone())?;
        }
        Ok(())
    }

    pub fn request(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub fn is_requested(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

fn ignores_hangup(process_status: &str) -> bool {
    let mask = process_status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|it| u64::from_str_radix(it.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (SIGHUP - 1)) != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_under_nohup_is_recognized() {
        assert!(ignores_hangup("Name:\tmillrace\nSigIgn:\t0000000000001001\n"));
        assert!(!ignores_hangup("SigIgn:\t0000000000001000\n"));
    }
}
