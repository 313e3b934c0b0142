//! Java's JKS key stores: big-endian entries followed by a SHA-1 digest that covers the password.

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA1_OUTPUT_LEN, digest};
use subtle::ConstantTimeEq;

use super::contents::{Store, StoreError, StoredKey};
use super::password_encryption::utf16;

pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
/// A constant of the format, hashed between the password and the entries.
const DIGEST_PHRASE: &[u8] = b"Mighty Aphrodite";
const KEY_ENTRY: usize = 1;
const TRUSTED_ENTRY: usize = 2;

/// Without a password the digest is not checked, as in Java.
pub(super) fn parse(bytes: &[u8], password: Option<&str>) -> Result<Store, StoreError> {
    let (body, stored) =
        bytes.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(StoreError::Malformed)?;
    if let Some(password) = password {
        let expected = digest(&SHA1, &[&utf16(password), DIGEST_PHRASE, body].concat());
        if !bool::from(expected.as_ref().ct_eq(stored)) {
            return Err(StoreError::StorePassword);
        }
    }
    let mut input = Input(body);
    let (_magic, version) = (input.take(4)?, input.number(4)?);
    let mut store = Store::default();
    for _ in 0..input.number(4)? {
        let (kind, _alias, _created) = (input.number(4)?, input.sized(2)?, input.take(8)?);
        let (key, chain_length) = match kind {
            KEY_ENTRY => (Some(StoredKey::Encrypted(input.sized(4)?.to_vec())), input.number(4)?),
            TRUSTED_ENTRY => (None, 1),
            _ => return Err(StoreError::Malformed),
        };
        let start = store.certificates.len();
        for position in 0..chain_length {
            if version > 1 {
                let _certificate_type = input.sized(2)?;
            }
            store.add_certificate(input.sized(4)?, position == 0)?;
        }
        if let Some(key) = key {
            store.keys.push((key, store.certificates[start..].to_vec()));
        }
    }
    Ok(store)
}

struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, bytes: usize) -> Result<&'a [u8], StoreError> {
        self.0.split_off(..bytes).ok_or(StoreError::Malformed)
    }

    fn number(&mut self, bytes: usize) -> Result<usize, StoreError> {
        Ok(self.take(bytes)?.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    fn sized(&mut self, length_bytes: usize) -> Result<&'a [u8], StoreError> {
        let length = self.number(length_bytes)?;
        self.take(length)
    }
}
