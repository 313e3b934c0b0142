//! The credentials of a SASL login.

use std::fmt;

use sasl::client::{Credentials, KeyCache};
use sasl::scram::Hash;

use crate::Error;

/// What the client logs in with. It logs in again before a session expires, with the credentials
/// that were last [set](crate::Client::set_sasl).
///
/// SCRAM takes its nonce from the operating system, and derives a key at the first login, which
/// holds up that poll for a few milliseconds.
#[derive(Clone)]
pub struct Sasl(pub(crate) Credentials, pub(crate) KeyCache);

impl Sasl {
    /// PLAIN, which sends the password itself. Use it only with TLS or on a Unix socket.
    pub fn plain(user: impl Into<String>, password: impl Into<String>) -> Sasl {
        Sasl(
            Credentials::Plain { user: user.into(), password: password.into() },
            KeyCache::default(),
        )
    }

    /// SCRAM-SHA-256.
    pub fn scram_sha_256(user: impl Into<String>, password: impl Into<String>) -> Sasl {
        Sasl::scram(Hash::Sha256, user.into(), password.into(), false)
    }

    /// SCRAM-SHA-512.
    pub fn scram_sha_512(user: impl Into<String>, password: impl Into<String>) -> Sasl {
        Sasl::scram(Hash::Sha512, user.into(), password.into(), false)
    }

    /// A delegation token over SCRAM-SHA-256: its id, and its HMAC in Base64.
    pub fn delegation_token_sha_256(id: impl Into<String>, hmac: impl Into<String>) -> Sasl {
        Sasl::scram(Hash::Sha256, id.into(), hmac.into(), true)
    }

    /// A delegation token over SCRAM-SHA-512: its id, and its HMAC in Base64.
    pub fn delegation_token_sha_512(id: impl Into<String>, hmac: impl Into<String>) -> Sasl {
        Sasl::scram(Hash::Sha512, id.into(), hmac.into(), true)
    }

    /// OAUTHBEARER, which sends the token itself. Use it only with TLS or on a Unix socket.
    ///
    /// The client requests no tokens: [set](crate::Client::set_sasl) the next one before this one
    /// expires.
    pub fn oauth_bearer(token: impl Into<String>) -> Sasl {
        Sasl(Credentials::Bearer { token: token.into() }, KeyCache::default())
    }

    fn scram(hash: Hash, user: String, password: String, is_token: bool) -> Sasl {
        Sasl(Credentials::Scram { hash, user, password, is_token }, KeyCache::default())
    }

    /// A token is not escaped in its message, where a control character would end it.
    pub(crate) fn validate(&self) -> Result<(), Error> {
        match &self.0 {
            Credentials::Bearer { token }
                if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) =>
            {
                Err(Error::invalid("sasl", "a token must be printable ASCII without white space"))
            }
            _ => Ok(()),
        }
    }
}

/// Shows only the mechanism.
impl fmt::Debug for Sasl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Sasl").field(&self.0.mechanism().name()).finish()
    }
}
