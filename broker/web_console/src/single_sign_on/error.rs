//! Why a single sign-on fails. The messages go to the login page and the audit log, and contain no
//! code, token or secret.

use sasl::oauth::IdTokenError;

/// Of the text that an issuer or a browser supplies.
const DETAIL_CHARS_MAX: usize = 400;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignOnError {
    #[error("single sign-on is not enabled on this node")]
    Disabled,
    #[error("the identity provider is unavailable ({step}: {cause})")]
    Unavailable { step: &'static str, cause: String },
    #[error("the identity provider's {step} is invalid: {problem}")]
    InvalidResponse { step: &'static str, problem: String },
    #[error("the identity provider rejected the access token (UserInfo response: HTTP status {0})")]
    UserInfoRejected(u16),
    #[error("this login has expired, or began in another browser or on another node; log in again")]
    State,
    #[error("the login response is not from sasl.oauthbearer.expected.issuer")]
    OtherIssuer,
    #[error("the identity provider denied the login: {0}")]
    Denied(String),
    #[error("the identity provider issued no token: {0}")]
    NoToken(String),
    #[error("the ID token is invalid: {0}")]
    IdToken(#[from] IdTokenError),
    #[error("the listener accepts neither the access token ({access}) nor the ID token ({id})")]
    NotAccepted { access: String, id: String },
    #[error("the renewed token names another user")]
    OtherUser,
}

/// The `error` and `error_description` of an OAuth response, as one text of bounded length.
pub fn detail(error: &str, description: Option<&str>) -> String {
    let description = description.filter(|text| !text.is_empty());
    shorten(&description.map_or_else(|| error.to_owned(), |text| format!("{error} ({text})")))
}

pub fn shorten(text: &str) -> String {
    text.chars().take(DETAIL_CHARS_MAX).collect()
}
