//! Why a connection could not be set up.

use protocol::ApiKey;
use protocol::wire::WireError;
use sasl::client::ServerError;

use crate::ErrorCode;
use crate::wire::excerpt;

/// Ends the exchange. The connection must be closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SetupError {
    #[error(transparent)]
    Malformed(#[from] WireError),
    #[error("ApiVersions failed with {0}")]
    Versions(ErrorCode),
    #[error("it does not serve {0:?} in a version that this client knows")]
    Unsupported(ApiKey),
    #[error("the listener does not use SASL")]
    NoSasl { mechanism: &'static str },
    #[error("the listener does not offer {mechanism}")]
    Mechanism { mechanism: &'static str, code: ErrorCode, offered: Vec<String> },
    /// The broker rejected the credentials. Its message has up to 32,767 bytes.
    #[error("{}", reason(*.code, .message.as_deref()))]
    Rejected { code: ErrorCode, message: Option<String> },
    /// The client rejected the broker's part of the login.
    #[error(transparent)]
    Server(#[from] ServerError),
}

fn reason(code: ErrorCode, message: Option<&str>) -> String {
    message.map_or_else(|| code.to_string(), |message| excerpt(message.as_bytes()).to_string())
}
