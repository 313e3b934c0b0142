//! The periodic checks: transactions that time out, and transactional ids that expire.
//!
//! Timeouts run on the monotonic clock, so a wall-clock jump aborts no transaction. Stored
//! wall-clock times only carry the elapsed time over to the next coordinator.

use crate::{EndCause, TransactionCoordinator, TransactionState};

/// Maximum ids that one check removes. If more have expired, the next check follows soon.
const EXPIRATIONS_PER_CHECK_MAX: usize = 1_000;
const EXPIRATION_PAUSE_MS: i32 = 100;

impl TransactionCoordinator {
    /// Restores the timeouts after loading, and resumes the transactions that were ending.
    pub(crate) fn start_checks(&mut self) {
        let clock = self.clock;
        for id in self.table.open_ids() {
            self.table.set_timeout(&id, |transaction| {
                let elapsed_ms = clock.wall_ms.saturating_sub(transaction.start_ms).max(0);
                clock.after(transaction.timeout_ms).saturating_sub(elapsed_ms)
            });
        }
        self.expiration_check_at = clock.after(self.settings.expiration_check_interval_ms);
        self.check_open_transactions();
    }

    pub(crate) fn run_due_checks(&mut self) {
        if self.timeout_check_at <= self.clock.monotonic_ms {
            self.check_open_transactions();
        }
        if self.expiration_check_at <= self.clock.monotonic_ms {
            self.expire_ids();
        }
    }

    fn check_open_transactions(&mut self) {
        self.timeout_check_at = self.clock.after(self.settings.timeout_check_interval_ms);
        for id in self.table.open_ids() {
            let Some(entry) = self.table.get(&id) else { continue };
            match entry.transaction.state {
                TransactionState::Ongoing if entry.timeout_at < self.clock.monotonic_ms => {
                    self.fence(&id, EndCause::TimedOut);
                }
                // After loading, or after the append of the `Complete` record failed.
                state if state.is_prepared() && self.is_committed(&id) => {
                    self.write_markers(&id, None);
                }
                _ => {}
            }
        }
    }

    fn expire_ids(&mut self) {
        let idle_since_ms = self.clock.expiry_ms - i64::from(self.settings.id_expiration_ms);
        let interval_ms = self.settings.expiration_check_interval_ms;
        self.expiration_check_at = self.clock.after(interval_ms);
        for _ in 0..EXPIRATIONS_PER_CHECK_MAX {
            let Some(id) = self.table.idle_since(idle_since_ms) else { return };
            self.store(&id, None, None);
        }
        self.expiration_check_at = self.clock.after(EXPIRATION_PAUSE_MS.min(interval_ms));
    }
}
