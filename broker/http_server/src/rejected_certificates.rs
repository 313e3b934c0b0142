//! Logs why a client's certificate was rejected, since the client itself is not told.
//!
//! Lives on: the thread of one HTTP port.

use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use context::LogRateLimiter;
use tokio_rustls::rustls::Error;
use transport::HandshakeError;

/// Any client can cause the message, before a login.
const LOG_INTERVAL_MIN: Duration = Duration::from_secs(1);

thread_local! {
    static LIMITER: LogRateLimiter = LogRateLimiter::default();
}

/// Other failures are routine on an HTTP port: probes, and browsers that do not trust the node.
pub(crate) fn log_failed_handshake(peer: SocketAddr, error: &io::Error) {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(cause @ (Error::InvalidCertificate(_) | Error::NoCertificatesPresented)) => {
            log(peer, &HandshakeError::Tls(cause.clone()));
        }
        _ => tracing::debug!(%peer, %error, "TLS handshake on the HTTP port failed"),
    }
}

pub(crate) fn log(peer: SocketAddr, reason: &dyn Display) {
    if LIMITER.with(|limiter| limiter.is_due(LOG_INTERVAL_MIN)) {
        tracing::warn!(%peer, "rejected the certificate of an HTTP client: {reason}");
    }
}
