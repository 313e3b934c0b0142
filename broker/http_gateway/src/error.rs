//! Why a request failed, with the statuses and error codes of Confluent's REST Proxy.

use std::time::Duration;

use client::ClientError;
use http_server::{BodyError, Denied, LoginError, MalformedUrl, Shortage, StatusCode};
use protocol::ErrorCode;

pub(crate) type Result<T, E = GatewayError> = std::result::Result<T, E>;

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum GatewayError {
    /// The request is malformed.
    #[error("{0}")]
    Invalid(String),
    #[error(transparent)]
    Login(#[from] LoginError),
    #[error(transparent)]
    Denied(#[from] Denied),
    #[error("the gateway rejects requests from other sites; see millrace.gateway.origins")]
    CrossSite,
    #[error("the gateway is not served under this host name; add it to millrace.console.hosts")]
    ForeignHost,
    #[error("there is no such route")]
    NoRoute,
    #[error("this route does not accept this method")]
    Method,
    #[error("Topic {0} not found.")]
    NoTopic(String),
    #[error("Partition {partition} not found; topic {topic} has {count}.")]
    NoPartition { topic: String, partition: i32, count: i32 },
    #[error("{0}")]
    TooLarge(String),
    #[error("send the body with Content-Type: {expected}")]
    MediaType { expected: &'static str },
    #[error("send the body without a Content-Encoding, or with gzip, deflate, zstd, snappy or lz4")]
    Encoding,
    #[error("this user has exceeded its produce quota; nothing was stored")]
    Throttled { remaining: Duration },
    #[error("this user has too many {0}; try again")]
    UserLimit(&'static str),
    #[error("the gateway has too many {0}; try again")]
    Overloaded(&'static str),
    #[error("{} requests hold the gateway's memory; try again",
        if .0.is_self_inflicted { "this client's other" } else { "other" })]
    NoMemory(Shortage),
    /// The cluster cannot serve the request now, and nothing has changed.
    #[error("{0}; try again")]
    Unavailable(String),
    /// A write that may have taken effect.
    #[error("{0}")]
    Unacknowledged(String),
    /// An error of a Kafka API that a retry would not change.
    #[error("{message}")]
    Kafka { code: ErrorCode, message: String },
    /// Any other error. The first three digits of `code` are the HTTP status.
    #[error("{message}")]
    Coded { code: u16, message: String },
}

impl GatewayError {
    pub fn invalid(message: impl ToString) -> GatewayError {
        GatewayError::Invalid(message.to_string())
    }

    pub fn coded(code: u16, message: impl ToString) -> GatewayError {
        GatewayError::Coded { code, message: message.to_string() }
    }

    pub fn stopping() -> GatewayError {
        GatewayError::Unavailable("the node is stopping".to_owned())
    }

    pub fn login_ended() -> GatewayError {
        GatewayError::coded(40101, "the login has ended; log in again")
    }

    /// The `error_code` of the response. Its first three digits are the HTTP status.
    pub fn code(&self) -> u16 {
        match self {
            Self::Invalid(_) => 400,
            Self::Login(LoginError::Missing | LoginError::Invalid) => 40101,
            Self::Denied(_) => 40301,
            Self::CrossSite | Self::ForeignHost => 403,
            Self::NoRoute => 404,
            Self::NoTopic(_) => 40401,
            Self::NoPartition { .. } => 40402,
            Self::Method => 405,
            Self::TooLarge(_) => 413,
            Self::MediaType { .. } | Self::Encoding => 415,
            Self::Throttled { .. } | Self::UserLimit(_) => 429,
            Self::Login(LoginError::NotReady) | Self::Overloaded(_) | Self::Unavailable(_) => 503,
            Self::NoMemory(Shortage { is_self_inflicted: true, .. }) => 429,
            Self::NoMemory(_) => 503,
            Self::Unacknowledged(_) => 504,
            Self::Kafka { code, .. } => kafka_code(*code),
            Self::Coded { code, .. } => *code,
        }
    }

    pub fn status(&self) -> StatusCode {
        let code = self.code();
        StatusCode::from_u16(if code > 999 { code / 100 } else { code })
            .expect("every code starts with a status")
    }

    /// When to repeat a request that has had no effect.
    pub fn retry_after_seconds(&self) -> Option<u64> {
        match self {
            Self::Throttled { remaining } => Some(remaining.as_secs() + 1),
            other => matches!(other.status().as_u16(), 429 | 503).then_some(1),
        }
    }
}

fn kafka_code(code: ErrorCode) -> u16 {
    match code {
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed => 40301,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => 413,
        ErrorCode::UnknownServerError | ErrorCode::CorruptMessage => 50002,
        _ => 40002,
    }
}

impl From<Shortage> for GatewayError {
    fn from(shortage: Shortage) -> GatewayError {
        GatewayError::NoMemory(shortage)
    }
}

impl From<BodyError> for GatewayError {
    fn from(error: BodyError) -> GatewayError {
        match error {
            BodyError::TooLarge(_) => GatewayError::TooLarge(error.to_string()),
            BodyError::Incomplete => GatewayError::invalid(error),
            // Its cause is the load, and most clients would not repeat a 408.
            BodyError::TooSlow => GatewayError::Unavailable(error.to_string()),
            BodyError::NoMemory(shortage) => shortage.into(),
        }
    }
}

impl From<MalformedUrl> for GatewayError {
    fn from(error: MalformedUrl) -> GatewayError {
        GatewayError::invalid(error)
    }
}

impl From<registry::ApiError> for GatewayError {
    fn from(error: registry::ApiError) -> GatewayError {
        match error.status().is_server_error() {
            true => GatewayError::Unavailable(error.to_string()),
            false => GatewayError::coded(error.code(), error),
        }
    }
}

impl From<ClientError> for GatewayError {
    fn from(error: ClientError) -> GatewayError {
        match error {
            ClientError::NoTopic { topic } => GatewayError::NoTopic(topic),
            ClientError::NoPartition { topic, partition, partitions } => {
                GatewayError::NoPartition { topic, partition, count: partitions as i32 }
            }
            error if error.is_transient() => GatewayError::Unavailable(error.to_string()),
            error => match error.code() {
                Some(code) => GatewayError::Kafka { code, message: error.to_string() },
                None => GatewayError::coded(50002, error),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_that_is_rejected_because_of_the_load_may_be_sent_again() {
        let full = BodyError::NoMemory(Shortage { bytes: 1, is_self_inflicted: false });
        let errors = [BodyError::Incomplete, BodyError::TooSlow, BodyError::TooLarge(1), full];
        let sent = errors
            .map(GatewayError::from)
            .map(|error| (error.status().as_u16(), error.retry_after_seconds()));
        assert_eq!(sent, [(400, None), (503, Some(1)), (413, None), (503, Some(1))]);
    }
}
