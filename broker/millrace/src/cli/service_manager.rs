//! Notifies systemd that the node is ready, for a unit of `Type=notify`.

use sd_notify::NotifyState;

/// Does nothing outside such a unit. `status` appears in `systemctl status`.
pub(super) fn notify_ready(status: String) {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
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
