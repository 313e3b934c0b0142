//! The keys that SCRAM derives from a password.

use std::num::NonZeroU32;

use ring::{digest, hmac, pbkdf2};

/// Kafka's minimum, and its default.
pub(crate) const ITERATIONS_MIN: u32 = 4096;

/// The hash function of a SCRAM mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    Sha256,
    Sha512,
}

impl Hash {
    fn algorithms(self) -> (hmac::Algorithm, pbkdf2::Algorithm) {
        match self {
            Hash::Sha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
            Hash::Sha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
        }
    }

    pub(crate) fn hmac(self, key: &[u8], data: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.algorithms().0, key), data).as_ref().to_vec()
    }

    pub(crate) fn digest(self, data: &[u8]) -> Vec<u8> {
        digest::digest(self.algorithms().0.digest_algorithm(), data).as_ref().to_vec()
    }
}

/// What a server stores for a user. It does not suffice to log in.
#[derive(Clone)]
pub struct Credential {
    pub salt: Vec<u8>,
    pub iterations: u32,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
}

impl Credential {
    /// The credential for a password, with a random salt.
    pub fn from_password(hash: Hash, password: &str) -> Credential {
        let salt = crate::random_text().into_bytes();
        let keys = Keys::derive(hash, password, &salt, ITERATIONS_MIN);
        let stored_key = hash.digest(&keys.client);
        Credential { salt, iterations: ITERATIONS_MIN, stored_key, server_key: keys.server }
    }
}

pub(crate) struct Keys {
    pub client: Vec<u8>,
    pub server: Vec<u8>,
}

impl Keys {
    pub fn derive(hash: Hash, password: &str, salt: &[u8], iterations: u32) -> Keys {
        let (mac, function) = hash.algorithms();
        let mut salted = vec![0; mac.digest_algorithm().output_len()];
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        pbkdf2::derive(function, iterations, salt, password.as_bytes(), &mut salted);
        Keys {
            client: hash.hmac(&salted, b"Client Key"),
            server: hash.hmac(&salted, b"Server Key"),
        }
    }
}

pub(crate) fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(left, right)| left ^ right).collect()
}
