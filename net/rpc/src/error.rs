//! Errors for senders and callers, and the reasons why a connection ends.

use std::io;

use crate::Rejection;

/// A message was not queued and is certainly lost. Queued messages may be lost too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    #[error("node {0} has no known address")]
    UnknownNode(i32),
    /// There is no connection, and the reconnect backoff has not expired.
    #[error("node {0} is currently unreachable")]
    Unreachable(i32),
    #[error("the send queue for node {node} is full ({queued_bytes} bytes)")]
    Full { node: i32, queued_bytes: usize },
    #[error("frame of {bytes} bytes exceeds the limit of {bytes_max}")]
    TooLarge { bytes: usize, bytes_max: usize },
}

/// The reason why a call did not return a successful response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The call never left this node: unknown node, full queue or oversized body.
    #[error(transparent)]
    NotSent(#[from] SendError),
    /// No connection could be established; the peer has not seen the call.
    #[error("no connection: {0}")]
    Unreachable(String),
    /// The peer or this node rejected the connection.
    #[error("connection rejected: {0}")]
    Rejected(Rejection),
    /// The connection ended before the response arrived. The call may or may not have executed.
    #[error("connection lost before the response arrived: {0}")]
    Lost(String),
    /// The call timed out. It may or may not have executed.
    #[error("the call timed out")]
    Timeout,
    /// The peer responded with an error.
    #[error("the peer returned an error: {0}")]
    Failed(#[from] CallFailure),
}

/// The error response of a handler.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason} ({code})")]
pub struct CallFailure {
    /// Defined by the application; codes from [`CallFailure::BUSY`] up are reserved for this crate.
    pub code: u16,
    /// One sentence, truncated to [`CallFailure::REASON_BYTES_MAX`] bytes on the wire.
    pub reason: String,
}

impl CallFailure {
    /// Too many concurrent calls or queued response bytes. Retry later.
    pub const BUSY: u16 = 0xff00;
    /// The handler does not implement the method.
    pub const UNKNOWN_METHOD: u16 = 0xff01;
    /// The response exceeds the maximum frame size.
    pub const TOO_LARGE: u16 = 0xff02;

    pub const REASON_BYTES_MAX: usize = 1024;

    pub fn new(code: u16, reason: impl Into<String>) -> CallFailure {
        CallFailure { code, reason: reason.into() }
    }

    /// The failure for a method that a handler does not implement.
    pub fn unknown_method(method: u16) -> CallFailure {
        CallFailure::new(CallFailure::UNKNOWN_METHOD, format!("unknown method {method}"))
    }
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub enum CloseReason {
    #[error("{0}")]
    Rejected(Rejection),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("closed by the peer")]
    Closed,
    #[error("heartbeat timeout")]
    Silent,
    /// Closed for lack of use; nothing was lost.
    #[error("idle timeout")]
    Idle,
    #[error("connect timeout")]
    ConnectTimeout,
    /// The peer keeps calling while thousands of its responses are unread.
    #[error("the peer is not reading its responses")]
    Unread,
    /// The peer violated the protocol.
    #[error("bad frame: {0}")]
    Frame(#[from] FrameError),
    /// The handler could not decode a message.
    #[error("bad message: {0}")]
    Message(#[from] BadMessage),
    /// The TLS handshake or the SCRAM login failed.
    #[error("authentication failed: {0}")]
    Security(String),
}

impl CloseReason {
    /// Whether the peer did something that a correct peer never does. A truncated frame does not
    /// count, because a killed process can leave one.
    pub fn is_misbehaviour(&self) -> bool {
        let cut = matches!(self, CloseReason::Frame(FrameError::Cut));
        use CloseReason::{Frame, Message, Rejected, Security, Unread};
        !cut && matches!(self, Rejected(_) | Frame(_) | Message(_) | Security(_) | Unread)
    }
}

/// The received bytes are not a valid frame for this connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error("header checksum mismatch")]
    HeaderChecksum,
    #[error("body checksum mismatch")]
    BodyChecksum,
    #[error("unknown frame kind {0}")]
    UnknownKind(u8),
    #[error("frame kind {0} is not allowed in this direction")]
    Unexpected(u8),
    #[error("frame of {bytes} bytes exceeds the limit of {bytes_max}")]
    TooLarge { bytes: usize, bytes_max: usize },
    #[error("response to unknown call {0}")]
    UnknownCall(u64),
    #[error("failure frame without an error code")]
    ShortFailure,
    #[error("the stream ended in the middle of a frame")]
    Cut,
}

/// A handler could not decode a message. The connection that carried it is closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadMessage(pub String);
