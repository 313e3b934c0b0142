//! Statuses and error messages. Reporting an error of the client allocates nothing, because a full
//! buffer is an ordinary event for a fast producer.

use std::cell::RefCell;
use std::ffi::c_char;
use std::fmt::{self, Write};

use millrace_client::{Error, ErrorClass};

use crate::millrace_partition;
use millrace_error_class::*;
use millrace_status::*;

/// With the null byte. A longer message is cut.
const MESSAGE_BYTES_MAX: usize = 1024;

/// The result of a call, or the kind of an error. Errors are negative.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i32)]
#[must_use]
pub enum millrace_status {
    /// Success.
    MILLRACE_OK = 0,
    /// There is nothing to take, or the value is not known yet. This is no error.
    MILLRACE_NONE = 1,
    /// An option or an argument cannot be used.
    MILLRACE_ERROR_INVALID = -1,
    /// The call is not allowed at this time.
    MILLRACE_ERROR_WRONG_STATE = -2,
    /// The topic's partitions are not known yet. Poll, and try again.
    MILLRACE_ERROR_METADATA_PENDING = -3,
    /// Poll, take the deliveries and the events, and try again.
    MILLRACE_ERROR_BUFFER_FULL = -4,
    /// The record exceeds the option record_bytes_max.
    MILLRACE_ERROR_RECORD_TOO_LARGE = -5,
    /// The time for a delivery, a request or a wait has passed.
    MILLRACE_ERROR_TIMED_OUT = -6,
    /// A connection could not be opened, or it broke.
    MILLRACE_ERROR_IO = -7,
    /// The TLS handshake or the login failed.
    MILLRACE_ERROR_AUTHENTICATION = -8,
    /// A broker sent a malformed response, lacks an API, or belongs to another cluster.
    MILLRACE_ERROR_PROTOCOL = -9,
    /// A broker rejected the request; see broker_code.
    MILLRACE_ERROR_BROKER = -10,
    /// The transaction was aborted.
    MILLRACE_ERROR_ABORTED = -11,
    /// The partition has stopped, by the option stop_on_failure or after millrace_expect_offset.
    MILLRACE_ERROR_EARLIER_RECORD_FAILED = -12,
    /// The transaction's offsets do not cover what was read for it.
    MILLRACE_ERROR_STALE_OFFSETS = -13,
    /// A fetched batch is corrupt.
    MILLRACE_ERROR_CORRUPT = -14,
    /// The new leader lacks records that this consumer has read.
    MILLRACE_ERROR_TRUNCATED = -15,
    /// The group has no committed offset, and the option offset_reset is "fail".
    MILLRACE_ERROR_NO_COMMITTED_OFFSET = -16,
    /// The error's partition is paused until a seek or a resume; the others continue.
    MILLRACE_ERROR_STOPPED = -17,
    /// A bug in the library. The client can only be freed.
    MILLRACE_ERROR_INTERNAL = -18,
    /// Only the message describes this error.
    MILLRACE_ERROR_OTHER = -19,
    /// The log did not end at the expected offset; see end_offset.
    MILLRACE_ERROR_CONDITION_FAILED = -20,
    /// The partition's claim is awaited, released, or lost to another writer.
    MILLRACE_ERROR_CLAIM_NOT_HELD = -21,
}

/// What a program can do about an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i32)]
pub enum millrace_error_class {
    /// The same work can succeed later. A transaction is repeated as a whole, after its abort.
    MILLRACE_REPEAT = 1,
    /// It fails again until the record, the program or the cluster's settings change.
    MILLRACE_HOPELESS = 2,
    /// Another writer has taken over, and this one must stop.
    MILLRACE_FENCED = 3,
}

/// Why a call, a connection, a record or a transaction failed.
#[derive(Debug)]
#[repr(C)]
pub struct millrace_error {
    /// The kind of error.
    pub status: millrace_status,
    /// Kafka's error code if a broker's response is the cause, and otherwise 0.
    pub broker_code: i32,
    /// What failed. Never null.
    pub message: *const c_char,
    /// The partition of MILLRACE_ERROR_STOPPED.
    pub partition: millrace_partition,
    /// Whether to repeat the work.
    pub error_class: millrace_error_class,
    /// The log's end for MILLRACE_ERROR_CONDITION_FAILED, and otherwise -1.
    pub end_offset: i64,
}

/// Why an exported function fails.
#[derive(Clone)]
pub(crate) enum Failure {
    Client(Error, millrace_partition),
    Interface(millrace_status, String),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Client(error, millrace_partition::NONE)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Client(error, _) => fmt::Display::fmt(error, f),
            Failure::Interface(_, text) => f.write_str(text),
        }
    }
}

impl Failure {
    #[cold]
    pub fn new(status: millrace_status, message: impl Into<String>) -> Failure {
        Failure::Interface(status, message.into())
    }

    #[cold]
    pub fn invalid(name: &str, problem: impl fmt::Display) -> Failure {
        Failure::new(MILLRACE_ERROR_INVALID, format!("invalid {name}: {problem}"))
    }

    /// Makes this the thread's last error.
    #[cold]
    pub fn report(&self) -> millrace_status {
        LAST.with_borrow_mut(|last| last.store(self).status)
    }

    pub fn class(&self) -> millrace_error_class {
        match self {
            Failure::Client(error, _) => match error.class() {
                ErrorClass::Repeat => MILLRACE_REPEAT,
                ErrorClass::Hopeless => MILLRACE_HOPELESS,
                ErrorClass::Fenced => MILLRACE_FENCED,
            },
            Failure::Interface(MILLRACE_ERROR_ABORTED, _) => MILLRACE_REPEAT,
            Failure::Interface(..) => MILLRACE_HOPELESS,
        }
    }

    pub fn status(&self) -> millrace_status {
        let error = match self {
            Failure::Interface(status, _) => return *status,
            Failure::Client(error, _) => error,
        };
        match error {
            Error::Invalid { .. } => MILLRACE_ERROR_INVALID,
            Error::WrongState { .. } => MILLRACE_ERROR_WRONG_STATE,
            Error::MetadataPending => MILLRACE_ERROR_METADATA_PENDING,
            Error::BufferFull => MILLRACE_ERROR_BUFFER_FULL,
            Error::RecordTooLarge { .. } => MILLRACE_ERROR_RECORD_TOO_LARGE,
            Error::TimedOut => MILLRACE_ERROR_TIMED_OUT,
            Error::Io { .. } => MILLRACE_ERROR_IO,
            Error::Authentication { .. } => MILLRACE_ERROR_AUTHENTICATION,
            Error::Protocol { .. } => MILLRACE_ERROR_PROTOCOL,
            Error::Broker { .. } => MILLRACE_ERROR_BROKER,
            Error::Aborted => MILLRACE_ERROR_ABORTED,
            Error::EarlierRecordFailed => MILLRACE_ERROR_EARLIER_RECORD_FAILED,
            Error::StaleOffsets => MILLRACE_ERROR_STALE_OFFSETS,
            Error::Corrupt { .. } => MILLRACE_ERROR_CORRUPT,
            Error::Truncated { .. } => MILLRACE_ERROR_TRUNCATED,
            Error::NoCommittedOffset => MILLRACE_ERROR_NO_COMMITTED_OFFSET,
            Error::Stopped { .. } => MILLRACE_ERROR_STOPPED,
            Error::ConditionFailed { .. } => MILLRACE_ERROR_CONDITION_FAILED,
            Error::ClaimNotHeld => MILLRACE_ERROR_CLAIM_NOT_HELD,
            _ => MILLRACE_ERROR_OTHER,
        }
    }
}

/// An error together with its message, to which it points. It must not move once it is stored.
pub(crate) struct ErrorSlot {
    error: millrace_error,
    message: Message,
}

impl ErrorSlot {
    pub const EMPTY: ErrorSlot = ErrorSlot {
        error: millrace_error {
            status: MILLRACE_OK,
            broker_code: 0,
            message: c"no error".as_ptr(),
            partition: millrace_partition::NONE,
            error_class: MILLRACE_REPEAT,
            end_offset: -1,
        },
        message: Message { bytes: [0; MESSAGE_BYTES_MAX], len: 0 },
    };

    pub fn store(&mut self, failure: &Failure) -> &millrace_error {
        self.message.len = 0;
        let (code, partition) = match failure {
            Failure::Client(error, partition) => (error.code(), *partition),
            Failure::Interface(..) => (None, millrace_partition::NONE),
        };
        // The only error is a full buffer.
        let _ = write!(self.message, "{failure}");
        self.message.bytes[self.message.len] = 0;
        self.error = millrace_error {
            status: failure.status(),
            broker_code: code.map_or(0, |code| code.number().into()),
            message: self.message.bytes.as_ptr().cast(),
            partition,
            error_class: failure.class(),
            end_offset: match failure {
                Failure::Client(Error::ConditionFailed { end_offset, .. }, _) => *end_offset,
                _ => -1,
            },
        };
        &self.error
    }
}

struct Message {
    bytes: [u8; MESSAGE_BYTES_MAX],
    len: usize,
}

impl Write for Message {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let fits = text.floor_char_boundary(MESSAGE_BYTES_MAX - 1 - self.len);
        self.bytes[self.len..][..fits].copy_from_slice(&text.as_bytes()[..fits]);
        self.len += fits;
        if fits == text.len() { Ok(()) } else { Err(fmt::Error) }
    }
}

thread_local! {
    /// Has no destructor, so it also works while a thread or the program exits.
    static LAST: RefCell<ErrorSlot> = const { RefCell::new(ErrorSlot::EMPTY) };
}

/// The error of this thread's last failed call, valid until its next failed call. Never null.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_last_error() -> *const millrace_error {
    LAST.with_borrow(|last| &raw const last.error)
}
