//! Notifies systemd that the node is ready, for a unit of `Type=notify`.

use sd_notify::NotifyState;

/// `EX_CONFIG`, which the unit lists in `RestartPreventExitStatus`. Status 1 will not do, because a
/// restart cures most failures.
pub(super) const EXIT_NO_RESTART: i32 = 78;

/// Whether the node runs in such a unit.
pub(super) fn is_present() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

/// Does nothing outside such a unit. `status` appears in `systemctl status`.
pub(super) fn notify_ready(status: String) {
    if !is_present() {
        return;
    }
    let report = |error: std::io::Error| {
        tracing::warn!(%error, "failed to notify the service manager that the node is ready");
    };
    let notify = move || {
        sd_notify::notify(&[NotifyState::Ready, NotifyState::Status(&status)])
            .unwrap_or_else(report)
    };
    // The send blocks while the manager's queue is full, so it does not run on the calling shard.
    std::thread::Builder::new().spawn(notify).map(drop).unwrap_or_else(report);
}
