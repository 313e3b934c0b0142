//! Encrypts the secrets that a backup holds, with the operator's key: ChaCha20-Poly1305 under a
//! synthetic nonce.
//!
//! The nonce is an HMAC of the message. Unchanged secrets therefore give unchanged bytes and are not
//! uploaded again, and clones of a node cannot repeat a nonce for different messages.

use ring::{aead, hmac};

const KEY_BYTES: usize = 32;

/// The text is not a key. A passphrase is not accepted, because anyone who can read the store could
/// guess it offline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the key must be 64 hexadecimal digits; make one with `openssl rand -hex 32`")]
pub struct InvalidSealKey;

/// The operator's key.
#[derive(Clone)]
pub struct SealKey(hmac::Key);

impl SealKey {
    /// Parses a key; white space around it is ignored.
    ///
    /// # Errors
    /// [`InvalidSealKey`].
    pub fn parse(text: &str) -> Result<SealKey, InvalidSealKey> {
        let digits: Option<Vec<u32>> = text.trim().chars().map(|it| it.to_digit(16)).collect();
        let digits = digits.filter(|it| it.len() == 2 * KEY_BYTES).ok_or(InvalidSealKey)?;
        let bytes = Vec::from_iter(digits.chunks(2).map(|pair| (pair[0] << 4 | pair[1]) as u8));
        Ok(SealKey(hmac::Key::new(hmac::HMAC_SHA256, &bytes)))
    }

    /// Tells keys apart, and reveals nothing about them.
    pub fn fingerprint(&self) -> String {
        self.derive(b"fingerprint").as_ref()[..4].iter().map(|it| format!("{it:02x}")).collect()
    }

    /// Encrypts `secret`, and authenticates it together with `public`.
    pub fn seal(&self, public: &[u8], secret: &[u8]) -> Vec<u8> {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.derive(b"nonce").as_ref());
        let mut message = hmac::Context::with_key(&key);
        for part in [&(public.len() as u64).to_le_bytes(), public, secret] {
            message.update(part);
        }
        let nonce =
            *message.sign().as_ref().first_chunk().expect("a digest is longer than a nonce");
        let (unique, mut sealed) = (aead::Nonce::assume_unique_for_key(nonce), secret.to_vec());
        self.cipher()
            .seal_in_place_append_tag(unique, aead::Aad::from(public), &mut sealed)
            .expect("the secrets are smaller than the cipher's limit");
        [&nonce[..], &sealed].concat()
    }

    /// The inverse of [`SealKey::seal`]; `None` for another key, or if any byte was changed.
    pub fn open(&self, public: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, rest) = sealed.split_first_chunk()?;
        let (nonce, mut bytes) = (aead::Nonce::assume_unique_for_key(*nonce), rest.to_vec());
        Some(self.cipher().open_in_place(nonce, aead::Aad::from(public), &mut bytes).ok()?.to_vec())
    }

    fn cipher(&self) -> aead::LessSafeKey {
        let key = aead::UnboundKey::new(&aead::CHACHA20_POLY1305, self.derive(b"cipher").as_ref());
        aead::LessSafeKey::new(key.expect("a digest has the length of a key"))
    }

    fn derive(&self, purpose: &[u8]) -> hmac::Tag {
        hmac::sign(&self.0, purpose)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(digit: &str) -> SealKey {
        SealKey::parse(&digit.repeat(64)).unwrap()
    }

    #[test]
    fn only_64_hexadecimal_digits_are_a_key() {
        assert!(SealKey::parse(&format!("{}\n", "aF".repeat(32))).is_ok());
        for text in [String::new(), "a".repeat(63), "a".repeat(65), "g".repeat(64), "é".repeat(32)]
        {
            assert!(SealKey::parse(&text).is_err(), "{text}");
        }
    }

    #[test]
    fn nothing_opens_with_another_key_or_after_any_change() {
        let sealed = key("1").seal(b"public", b"secret");
        assert_eq!(key("1").open(b"public", &sealed).unwrap(), b"secret");
        assert_eq!(key("2").open(b"public", &sealed), None);
        assert_eq!(key("1").open(b"Public", &sealed), None);
        for bit in 0..sealed.len() * 8 {
            let mut flipped = sealed.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(key("1").open(b"public", &flipped), None);
            assert_eq!(key("1").open(b"public", &sealed[..bit / 8]), None);
        }
        assert_ne!(key("1").seal(b"publics", b"ecret")[..12], sealed[..12]);
    }

    /// The bytes were computed with Python's `hmac` and `cryptography`.
    #[test]
    fn sealed_secrets_have_the_bytes_of_version_9() {
        let sealed = key("1").seal(b"public", b"secret");
        let hex: String = sealed.iter().map(|it| format!("{it:02x}")).collect();
        assert_eq!(hex, "126854c0c3c8ce6114aeb9fbba0f561fe1106b15c1b21a417f09662ab9150efc5cf4");
    }
}
