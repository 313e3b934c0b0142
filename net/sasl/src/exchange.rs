//! The server side of one login, and its outcomes.

use crate::gssapi::KerberosError;
use crate::oauth::TokenError;

/// The server's state in one login. After [`Step::Done`] or a failure, further steps fail.
pub trait Exchange: Send {
    /// Evaluates the client's next message. `now_ms` is the wall clock.
    fn step(&mut self, message: &[u8], now_ms: i64) -> Result<Step, Failure>;

    /// The bytes of unverified client input that are kept until the next step.
    fn held_bytes(&self) -> usize {
        0
    }
}

/// The server's response to a valid message.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// The client must respond to this challenge.
    Challenge(Vec<u8>),
    /// The client is authenticated. `message` is the server's last one, if the mechanism has one.
    Done { message: Option<Vec<u8>>, login: Login },
}

/// An authenticated client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Login {
    pub name: String,
    /// The groups that an OAuth token lists.
    pub groups: Vec<String>,
    /// The delegation token that was used; `name` is then its owner.
    pub token_id: Option<String>,
    /// When the credential expires, on the wall clock.
    pub expiry_ms: Option<i64>,
}

impl Login {
    pub fn of_user(name: &str) -> Login {
        Login { name: name.to_owned(), ..Login::default() }
    }
}

/// A failed login. The details are for the node's log; a client must not learn which users exist.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}{}", user.as_ref().map(|user| format!(" (user {user:?})")).unwrap_or_default())]
pub struct Failure {
    /// The name that the client claimed, shortened.
    pub user: Option<String>,
    pub reason: Reason,
}

/// Why a login failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    #[error("malformed SASL message")]
    Malformed,
    #[error("SASL message after the end of the exchange")]
    Finished,
    #[error("unknown user or expired delegation token")]
    UnknownUser,
    #[error("wrong password")]
    WrongPassword,
    #[error("the authorization id differs from the user name")]
    AuthorizationId,
    #[error("the first SCRAM message exceeds 4,096 bytes, or its nonce 512")]
    TooLong,
    #[error("wrong SCRAM nonce")]
    Nonce,
    #[error("SCRAM channel binding is not supported")]
    ChannelBinding,
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error(transparent)]
    Kerberos(#[from] KerberosError),
}

impl Reason {
    pub(crate) fn of_user(self, user: &str) -> Failure {
        const USER_CHARS_MAX: usize = 256;
        Failure { user: Some(user.chars().take(USER_CHARS_MAX).collect()), reason: self }
    }
}

impl<R: Into<Reason>> From<R> for Failure {
    fn from(reason: R) -> Failure {
        Failure { user: None, reason: reason.into() }
    }
}
