//! The reasons why a connection ends.

use std::{borrow::Cow, io, time::Duration};

use protocol::HeaderError;

use crate::frame::FrameError;

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub enum CloseReason {
    #[error("the client disconnected")]
    Client,
    #[error("socket error: {0}")]
    Socket(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("invalid request header: {0}")]
    Header(#[from] HeaderError),
    #[error("{0}")]
    Service(Cow<'static, str>),
    #[error("request still incomplete after {waited:?}")]
    PartialFrame { waited: Duration },
    #[error("no traffic for {waited:?}")]
    Idle { waited: Duration },
    #[error("the client read no responses for {waited:?}")]
    SlowReader { waited: Duration },
    #[error("the node is shutting down")]
    Stopped,
    #[error("the shutdown grace period expired")]
    Abandoned,
    #[error("{method} authentication failed: {reason}")]
    Authentication { method: &'static str, reason: String },
    #[error("the client did not log in within millrace.login.timeout.ms")]
    LoginTimeout,
    #[error("the SASL session expired, and the client did not re-authenticate")]
    SessionExpired,
    #[error("the client had not logged in, and other logins needed its memory")]
    LoginMemory,
}

impl CloseReason {
    /// Whether the client may still have to receive responses written before the close.
    pub(crate) fn follows_responses(&self) -> bool {
        match self {
            CloseReason::Frame(_)
            | CloseReason::Header(_)
            | CloseReason::Service(_)
            | CloseReason::Authentication { .. }
            | CloseReason::SessionExpired
            | CloseReason::Stopped => true,
            CloseReason::Client
            | CloseReason::Socket(_)
            | CloseReason::PartialFrame { .. }
            | CloseReason::Idle { .. }
            | CloseReason::SlowReader { .. }
            | CloseReason::LoginTimeout
            | CloseReason::LoginMemory
            | CloseReason::Abandoned => false,
        }
    }

    /// Whether the reason points to a misconfigured client, which an operator needs to know.
    pub(crate) fn is_client_mistake(&self) -> bool {
        use CloseReason::{Authentication, Frame, Header, LoginTimeout, SessionExpired};
        matches!(self, Frame(_) | Header(_) | Authentication { .. } | LoginTimeout | SessionExpired)
            || matches!(self, CloseReason::LoginMemory)
    }

    pub(crate) const KINDS: usize = 14;
    /// The names and help texts of the counters, in the order of [`CloseReason::kind`].
    pub(crate) const METRICS: [(&'static str, &'static str); Self::KINDS] = [
        ("closed_by_client", "Connections that the client closed"),
        ("closed_by_socket_error", "Connections closed after a socket error"),
        ("closed_for_frame", "Connections closed for an invalid frame size or another protocol"),
        ("closed_for_header", "Connections closed for an invalid request header"),
        ("closed_by_service", "Connections closed by request handling, as for a malformed request"),
        (
            "closed_for_partial_frame",
            "Connections closed with a request still incomplete at its deadline",
        ),
        ("closed_for_idling", "Connections closed after connections.max.idle.ms without traffic"),
        (
            "closed_for_slow_reading",
            "Connections closed because the client did not read its responses",
        ),
        ("closed_by_stop", "Connections drained and closed at shutdown"),
        ("closed_by_abandoning", "Connections dropped when the shutdown grace period expired"),
        (
            "closed_for_failed_authentication",
            "Connections closed after a failed TLS handshake or login",
        ),
        (
            "closed_for_login_timeout",
            "Connections closed after millrace.login.timeout.ms without a login",
        ),
        (
            "closed_for_expired_session",
            "Connections closed for a request after their SASL session expired",
        ),
        (
            "closed_for_login_memory",
            "Connections closed before their login because other logins needed the memory",
        ),
    ];

    pub(crate) fn kind(&self) -> usize {
        match self {
            CloseReason::Client => 0,
            CloseReason::Socket(_) => 1,
            CloseReason::Frame(_) => 2,
            CloseReason::Header(_) => 3,
            CloseReason::Service(_) => 4,
            CloseReason::PartialFrame { .. } => 5,
            CloseReason::Idle { .. } => 6,
            CloseReason::SlowReader { .. } => 7,
            CloseReason::Stopped => 8,
            CloseReason::Abandoned => 9,
            CloseReason::Authentication { .. } => 10,
            CloseReason::LoginTimeout => 11,
            CloseReason::SessionExpired => 12,
            CloseReason::LoginMemory => 13,
        }
    }
}
