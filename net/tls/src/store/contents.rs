//! The keys and certificates of a store, independent of its format.

use der::ErrorKind;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::password_encryption::decrypt_key;
use super::{jks, pem, pkcs12};
use crate::Certificate;

/// Why a store is unusable. No message contains a password or key material.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    #[error("the content is not a valid PEM, PKCS12 or JKS store")]
    Malformed,
    #[error("the store's password is missing or wrong, or the store is corrupt")]
    StorePassword,
    #[error("the private key's password is missing or wrong")]
    KeyPassword,
    #[error("{0} is not supported; export the store again with AES-256 (PBES2)")]
    Algorithm(String),
    #[error("the key has OpenSSL's traditional encryption; convert it with `openssl pkcs8 -topk8`")]
    TraditionalEncryption,
    #[error("the store asks for {0} password iterations, which is above the limit")]
    Iterations(i64),
    #[error("the store contains no private key")]
    NoKey,
    #[error("the store contains no certificate")]
    NoCertificate,
    #[error("no certificate matches the private key")]
    KeyMismatch,
    #[error("the private key must be RSA (2048 to 4096 bits), ECDSA (P-256, P-384) or Ed25519")]
    KeyType,
}

impl From<der::Error> for StoreError {
    fn from(_: der::Error) -> StoreError {
        StoreError::Malformed
    }
}

pub(super) enum StoredKey {
    Plain(PrivateKeyDer<'static>),
    /// A PKCS #8 `EncryptedPrivateKeyInfo`. It is decrypted on demand, because a trust store is
    /// read without the key password.
    Encrypted(Vec<u8>),
}

/// A decrypted private key.
pub struct KeyEntry {
    pub(crate) key: PrivateKeyDer<'static>,
    /// Empty unless the format stores a chain with each key, as JKS does.
    pub(crate) chain: Vec<CertificateDer<'static>>,
}

/// The contents of a key store or trust store.
#[derive(Default)]
pub struct Store {
    /// Each key with its [`KeyEntry::chain`].
    pub(super) keys: Vec<(StoredKey, Vec<CertificateDer<'static>>)>,
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    /// The certificates that count when this is a trust store.
    pub(crate) trusted: Vec<CertificateDer<'static>>,
}

impl Store {
    /// Reads a store. The format is detected from the content: Java also opens PKCS12 files that
    /// are configured as JKS, and the reverse.
    pub fn parse(bytes: &[u8], password: Option<&str>) -> Result<Store, StoreError> {
        match bytes {
            _ if bytes.starts_with(&jks::MAGIC) => jks::parse(bytes, password),
            // A DER sequence of 128 bytes or more.
            [0x30, 0x80..=0x84, ..] => pkcs12::parse(bytes, password),
            _ => pem::parse(bytes),
        }
    }

    pub(super) fn add_key(&mut self, key: StoredKey) {
        self.keys.push((key, Vec::new()));
    }

    /// A certificate that is BER but not DER cannot be used, but does not fail the others.
    pub(super) fn add_certificate(&mut self, der: &[u8], is_trusted: bool) -> der::Result<()> {
        if let Err(error) = Certificate::parse(der)
            && !matches!(error.kind(), ErrorKind::Noncanonical { .. } | ErrorKind::Length { .. })
        {
            return Err(error);
        }
        self.certificates.push(der.to_vec().into());
        if is_trusted {
            self.trusted.push(der.to_vec().into());
        }
        Ok(())
    }

    /// The private keys, decrypted with `password` where they are encrypted.
    pub fn keys(&self, password: Option<&str>) -> Result<Vec<KeyEntry>, StoreError> {
        let mut entries = Vec::new();
        for (stored, chain) in &self.keys {
            let key = match stored {
                StoredKey::Plain(key) => key.clone_key(),
                StoredKey::Encrypted(info) => {
                    PrivateKeyDer::Pkcs8(decrypt_key(info, password.unwrap_or_default())?.into())
                }
            };
            entries.push(KeyEntry { key, chain: chain.clone() });
        }
        Ok(entries)
    }
}
