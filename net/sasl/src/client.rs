//! The client side of PLAIN, SCRAM and OAUTHBEARER.

use std::sync::{Arc, Mutex, PoisonError};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use subtle::ConstantTimeEq;

use crate::scram::{Hash, ITERATIONS_MIN, Keys, xor};
use crate::{Mechanism, random_text};

/// Bounds the work that a server can demand. Kafka stores at most 16,384.
const ITERATIONS_MAX: u32 = 1 << 16;

/// What a client logs in with.
#[derive(Clone, PartialEq, Eq)]
pub enum Credentials {
    Plain {
        user: String,
        password: String,
    },
    /// With `is_token`, the user is a delegation token's id and the password its HMAC.
    Scram {
        hash: Hash,
        user: String,
        password: String,
        is_token: bool,
    },
    Bearer {
        token: String,
    },
}

/// The server's message is not acceptable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ServerError {
    #[error("the server's SASL challenge is invalid")]
    Challenge,
    #[error("the server failed to prove that it knows the user's credential")]
    Signature,
    #[error("the server rejected the token")]
    Token,
}

/// The SCRAM keys of the latest login, which take milliseconds to derive. Clones share them, and
/// must be used with the same [`Credentials`].
#[derive(Clone, Default)]
pub struct KeyCache(Arc<Mutex<Option<Arc<Derived>>>>);

struct Derived {
    salt: Vec<u8>,
    iterations: u32,
    keys: Keys,
}

impl KeyCache {
    /// The lock is not held during a derivation.
    fn derive(&self, hash: Hash, password: &str, salt: Vec<u8>, iterations: u32) -> Arc<Derived> {
        let latest = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = latest().clone().filter(|it| it.salt == salt && it.iterations == iterations);
        known.unwrap_or_else(|| {
            let keys = Keys::derive(hash, password, &salt, iterations);
            latest().insert(Arc::new(Derived { salt, iterations, keys })).clone()
        })
    }
}

/// One login. It is complete when [`Client::respond`] returns `None`.
pub struct Client {
    credentials: Credentials,
    key_cache: KeyCache,
    nonce: String,
    first_bare: String,
    /// The server's final SCRAM message, once the proof has been sent.
    expected: Option<String>,
}

impl Credentials {
    pub fn mechanism(&self) -> Mechanism {
        match self {
            Credentials::Plain { .. } => Mechanism::Plain,
            Credentials::Scram { hash: Hash::Sha256, .. } => Mechanism::ScramSha256,
            Credentials::Scram { hash: Hash::Sha512, .. } => Mechanism::ScramSha512,
            Credentials::Bearer { .. } => Mechanism::OAuthBearer,
        }
    }

    /// Starts a login, and returns the first message.
    pub fn start(&self) -> (Client, Vec<u8>) {
        let (nonce, mut first_bare) = (random_text(), String::new());
        let message = match self {
            Credentials::Plain { user, password } => format!("\0{user}\0{password}"),
            Credentials::Bearer { token } => format!("n,,\x01auth=Bearer {token}\x01\x01"),
            Credentials::Scram { user, is_token, .. } => {
                let user = user.replace('=', "=3D").replace(',', "=2C");
                let extension = if *is_token { ",tokenauth=true" } else { "" };
                first_bare = format!("n={user},r={nonce}{extension}");
                format!("n,,{first_bare}")
            }
        };
        (
            Client {
                credentials: self.clone(),
                key_cache: KeyCache::default(),
                nonce,
                first_bare,
                expected: None,
            },
            message.into_bytes(),
        )
    }
}

impl Client {
    /// Reuses the keys of earlier logins with the same credentials.
    pub fn with_key_cache(self, key_cache: KeyCache) -> Client {
        Client { key_cache, ..self }
    }

    /// Evaluates the server's message, and returns the next one to send.
    pub fn respond(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, ServerError> {
        match (&self.credentials, &self.expected) {
            (Credentials::Bearer { .. }, _) if !message.is_empty() => Err(ServerError::Token),
            (Credentials::Plain { .. } | Credentials::Bearer { .. }, _) => Ok(None),
            (Credentials::Scram { .. }, Some(expected)) => {
                let is_proven = bool::from(message.ct_eq(expected.as_bytes()));
                if is_proven { Ok(None) } else { Err(ServerError::Signature) }
            }
            (Credentials::Scram { hash, password, .. }, None) => {
                let (proof, expected) =
                    self.prove(*hash, password, message).ok_or(ServerError::Challenge)?;
                self.expected = Some(expected);
                Ok(Some(proof.into_bytes()))
            }
        }
    }

    fn prove(&self, hash: Hash, password: &str, challenge: &[u8]) -> Option<(String, String)> {
        let challenge = str::from_utf8(challenge).ok()?;
        let mut attributes = challenge.split(',');
        let nonce = attributes.next()?.strip_prefix("r=")?;
        let salt = STANDARD.decode(attributes.next()?.strip_prefix("s=")?).ok()?;
        let iterations = attributes.next()?.strip_prefix("i=")?.parse().ok()?;
        if !nonce.starts_with(&self.nonce)
            || !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations)
        {
            return None;
        }
        let keys = &self.key_cache.derive(hash, password, salt, iterations).keys;
        let signed = format!("c=biws,r={nonce}");
        let transcript = format!("{},{challenge},{signed}", self.first_bare);
        let signature = hash.hmac(&hash.digest(&keys.client), transcript.as_bytes());
        let proof = STANDARD.encode(xor(&keys.client, &signature));
        let verifier = STANDARD.encode(hash.hmac(&keys.server, transcript.as_bytes()));
        Some((format!("{signed},p={proof}"), format!("v={verifier}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_derived_again_only_for_another_salt_or_count() {
        let cache = KeyCache::default();
        let derive = |(salt, count)| cache.clone().derive(Hash::Sha256, "pw", vec![salt], count);
        let all = [(1, 1), (1, 1), (2, 1), (2, 2)].map(derive);
        assert!(all.windows(2).map(|it| Arc::ptr_eq(&it[0], &it[1])).eq([true, false, false]));
    }

    #[test]
    fn the_exchange_of_rfc_7677_is_reproduced() {
        let (user, password) = ("user".to_owned(), "pencil".to_owned());
        let (mut client, _) =
            Credentials::Scram { hash: Hash::Sha256, user, password, is_token: false }.start();
        client.nonce = "rOprNGfwEbeRWgbNEkqO".to_owned();
        client.first_bare = format!("n=user,r={}", client.nonce);
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let challenge = format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let proof = format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        assert_eq!(client.respond(challenge.as_bytes()), Ok(Some(proof.into_bytes())));
        assert_eq!(client.respond(b"v=AAAA"), Err(ServerError::Signature));
        assert_eq!(client.respond(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="), Ok(None));
    }
}
