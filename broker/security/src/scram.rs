//! Stored SCRAM credentials (RFC 5802, KIP-554), and the users that a new cluster starts with.

use std::fmt;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ring::{digest, hmac, pbkdf2};
use serde::{Deserialize, Serialize};

use crate::{NAME_BYTES_MAX, SecurityRecord};

/// A SCRAM mechanism. Metadata records store a variant by its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ScramMechanism {
    /// SCRAM-SHA-256.
    Sha256 = 1,
    /// SCRAM-SHA-512.
    Sha512 = 2,
}

impl ScramMechanism {
    /// Both mechanisms.
    pub const ALL: [ScramMechanism; 2] = [ScramMechanism::Sha256, ScramMechanism::Sha512];

    /// The SASL name.
    pub fn name(self) -> &'static str {
        match self {
            ScramMechanism::Sha256 => "SCRAM-SHA-256",
            ScramMechanism::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The mechanism with this SASL name.
    pub fn from_name(name: &str) -> Option<ScramMechanism> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// The code in Kafka's protocol.
    pub fn code(self) -> i8 {
        self as i8
    }

    /// The mechanism with this code.
    pub fn from_code(code: i8) -> Option<ScramMechanism> {
        Self::ALL.into_iter().find(|mechanism| mechanism.code() == code)
    }

    /// `SaltedPassword` of RFC 5802, which is what an admin client sends instead of the password.
    pub fn salted_password(self, password: &[u8], salt: &[u8], iterations: u32) -> Vec<u8> {
        let algorithm = match self {
            ScramMechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            ScramMechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        let mut salted = vec![0; self.hmac().digest_algorithm().output_len()];
        pbkdf2::derive(algorithm, iterations, salt, password, &mut salted);
        salted
    }

    fn hmac(self) -> hmac::Algorithm {
        match self {
            ScramMechanism::Sha256 => hmac::HMAC_SHA256,
            ScramMechanism::Sha512 => hmac::HMAC_SHA512,
        }
    }
}

/// What a server stores to verify a password.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramCredential {
    /// The salt, which clients receive during the login.
    pub salt: Vec<u8>,
    /// `StoredKey` of RFC 5802.
    pub stored_key: Vec<u8>,
    /// `ServerKey` of RFC 5802.
    pub server_key: Vec<u8>,
    /// The PBKDF2 iteration count.
    pub iterations: u32,
}

impl ScramCredential {
    /// The iteration counts that Kafka accepts.
    pub const ITERATIONS: RangeInclusive<u32> = 4096..=16384;

    /// Derives the credential from a password, which takes milliseconds.
    pub fn from_password(
        mechanism: ScramMechanism,
        password: &[u8],
        salt: Vec<u8>,
        iterations: u32,
    ) -> ScramCredential {
        let salted = mechanism.salted_password(password, &salt, iterations);
        ScramCredential::from_salted_password(mechanism, &salted, salt, iterations)
    }

    /// Derives the credential from [`ScramMechanism::salted_password`].
    pub fn from_salted_password(
        mechanism: ScramMechanism,
        salted_password: &[u8],
        salt: Vec<u8>,
        iterations: u32,
    ) -> ScramCredential {
        let key = hmac::Key::new(mechanism.hmac(), salted_password);
        let client_key = hmac::sign(&key, b"Client Key");
        let stored_key = digest::digest(mechanism.hmac().digest_algorithm(), client_key.as_ref());
        ScramCredential {
            salt,
            stored_key: stored_key.as_ref().to_vec(),
            server_key: hmac::sign(&key, b"Server Key").as_ref().to_vec(),
            iterations,
        }
    }

    /// The form in which a restore sends a user's credential: RFC 5803's, then a blank and the name.
    pub fn to_text(&self, mechanism: ScramMechanism, user: &str) -> String {
        let [salt, stored, server] =
            [&self.salt, &self.stored_key, &self.server_key].map(|it| BASE64_STANDARD.encode(it));
        format!("{}${}:{salt}${stored}:{server} {user}", mechanism.name(), self.iterations)
    }

    /// The inverse of [`ScramCredential::to_text`]; `None` for what no client could have set.
    pub fn from_text(text: &str) -> Option<(ScramCredential, ScramMechanism, &str)> {
        let (credential, user) = text.split_once(' ')?;
        let fields: Vec<_> = credential.splitn(5, ['$', ':']).collect();
        let [mechanism, iterations, salt, stored, server] = fields[..] else { return None };
        let mechanism = ScramMechanism::from_name(mechanism)?;
        let key_bytes = mechanism.hmac().digest_algorithm().output_len();
        let key = |text| BASE64_STANDARD.decode(text).ok().filter(|it| it.len() == key_bytes);
        let credential = ScramCredential {
            salt: BASE64_STANDARD.decode(salt).ok().filter(|it| it.len() <= NAME_BYTES_MAX)?,
            stored_key: key(stored)?,
            server_key: key(server)?,
            iterations: iterations.parse().ok().filter(|it| Self::ITERATIONS.contains(it))?,
        };
        (1..=NAME_BYTES_MAX).contains(&user.len()).then_some((credential, mechanism, user))
    }
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential").finish_non_exhaustive()
    }
}

/// A user that a cluster starts with, in the syntax of `kafka-storage format --add-scram`.
#[derive(Clone, PartialEq, Eq)]
pub struct BootstrapUser {
    name: String,
    mechanism: ScramMechanism,
    iterations: u32,
    salt: Option<Vec<u8>>,
    /// The password, or the salted password if `is_salted`.
    secret: Vec<u8>,
    is_salted: bool,
}

impl fmt::Debug for BootstrapUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BootstrapUser").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Why a list of users does not parse. It never quotes the text, which holds passwords.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "entry {position} {problem}; write SCRAM-SHA-512=[name=alice,password=secret], and separate \
     entries with semicolons"
)]
pub struct InvalidBootstrapUser {
    /// Counted from 1.
    position: usize,
    problem: &'static str,
}

impl BootstrapUser {
    /// Parses entries such as `SCRAM-SHA-512=[name=alice,password=secret]`, separated by `;`.
    ///
    /// # Errors
    /// [`InvalidBootstrapUser`].
    pub fn parse_list(text: &str) -> Result<Vec<BootstrapUser>, InvalidBootstrapUser> {
        let entries = split_unquoted(text, ';').into_iter().filter(|entry| !entry.is_empty());
        let parse = |(position, entry)| {
            BootstrapUser::parse(entry)
                .map_err(|problem| InvalidBootstrapUser { position, problem })
        };
        (1..).zip(entries).map(parse).collect()
    }

    /// The record that creates the user, with `new_salt` if the entry has no salt.
    pub fn to_record(&self, new_salt: &[u8]) -> SecurityRecord {
        let derive = match self.is_salted {
            true => ScramCredential::from_salted_password,
            false => ScramCredential::from_password,
        };
        let salt = self.salt.as_deref().unwrap_or(new_salt).to_vec();
        SecurityRecord::SetScramCredential {
            user: self.name.clone(),
            mechanism: self.mechanism,
            credential: Some(derive(self.mechanism, &self.secret, salt, self.iterations)),
        }
    }

    fn parse(entry: &str) -> Result<BootstrapUser, &'static str> {
        let (mechanism, fields) = entry.split_once('=').ok_or("has no mechanism")?;
        let mechanism = ScramMechanism::from_name(mechanism).ok_or("has an unknown mechanism")?;
        let fields = fields.strip_prefix('[').and_then(|fields| fields.strip_suffix(']'));
        let (mut name, mut password, mut salted, mut salt) = (None, None, None, None);
        let mut iterations = *ScramCredential::ITERATIONS.start();
        let base64 = |value| BASE64_STANDARD.decode(value).map_err(|_| "has invalid Base64");
        for field in split_unquoted(fields.ok_or("has no fields in brackets")?, ',') {
            let (key, value) = field.split_once('=').ok_or("has a field without a value")?;
            let unquoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
            let value = unquoted.unwrap_or(value);
            match key {
                "name" => name = Some(value),
                "password" => password = Some(value),
                "saltedpassword" => salted = Some(base64(value)?),
                "salt" => salt = Some(base64(value)?),
                "iterations" => iterations = value.parse().unwrap_or(0),
                _ => return Err("has an unknown field"),
            }
        }
        let name = name.filter(|name| (1..=NAME_BYTES_MAX).contains(&name.len()));
        let name = name.ok_or("needs a name of 1 to 1024 bytes")?.to_owned();
        if !ScramCredential::ITERATIONS.contains(&iterations) {
            return Err("needs 4096 to 16384 iterations");
        }
        let (secret, is_salted) = match (password, salted) {
            (Some(password), None) if !password.is_empty() => (password.into(), false),
            (None, Some(salted)) if salt.is_some() => (salted, true),
            _ => return Err("needs either a password, or a saltedpassword and its salt"),
        };
        Ok(BootstrapUser { name, mechanism, iterations, salt, secret, is_salted })
    }
}

/// Splits at each `separator` outside double quotes, and trims the parts.
fn split_unquoted(text: &str, separator: char) -> Vec<&str> {
    let mut quoted = false;
    let parts = text.split(|c| {
        quoted ^= c == '"';
        c == separator && !quoted
    });
    parts.map(str::trim).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_survives_its_text_form_and_an_invalid_one_is_rejected() {
        let (mechanism, user) = (ScramMechanism::Sha256, "a $:b");
        let valid = ScramCredential::from_salted_password(mechanism, b"p", vec![1], 4096);
        let text = valid.to_text(mechanism, user);
        assert!(text.starts_with("SCRAM-SHA-256$4096:AQ==$"), "{text}");
        assert_eq!(ScramCredential::from_text(&text), Some((valid.clone(), mechanism, user)));
        for invalid in [
            valid.to_text(ScramMechanism::Sha512, user),
            valid.to_text(mechanism, ""),
            text.replace("4096", "1"),
            "SCRAM-SHA-256$4096 a".to_owned(),
        ] {
            assert_eq!(ScramCredential::from_text(&invalid), None, "{invalid}");
        }
    }
}
