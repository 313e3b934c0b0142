//! The credentials of a SASL login.

use std::fmt;

use sasl::client::Credentials;
use sasl::scram::Hash;

/// What the client logs in with. It logs in again before a session expires.
///
/// SCRAM takes its nonce from the operating system, and derives a key for each connection, which
/// holds up that poll for a few milliseconds.
#[derive(Clone)]
pub struct Sasl(pub(crate) Credentials);

impl Sasl {
    /// PLAIN, which sends the password itself. Use it only with TLS or on a Unix socket.
    pub fn plain(user: impl Into<String>, password: impl Into<String>) -> Sasl {
        Sasl(Credentials::Plain { user: user.into(), password: password.into() })
    }

    /// SCRAM-SHA-256.
    pub fn scram_sha_256(user: impl Into<String>, password: impl Into<String>) -> Sasl {
        Sasl::scram(Hash::Sha256, user.into(), password.into())
    }

    /// SCRAM-SHA-512.
    pub fn scram_sha_512(user: impl Into<String>, password: impl Into<String>) -> Sasl {
        Sasl::scram(Hash::Sha512, user.into(), password.into())
    }

    fn scram(hash: Hash, user: String, password: String) -> Sasl {
        Sasl(Credentials::Scram { hash, user, password, is_token: false })
    }
}

/// Shows only the mechanism.
impl fmt::Debug for Sasl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Sasl").field(&self.0.mechanism().name()).finish()
    }
}
