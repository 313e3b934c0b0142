//! Secure randomness for nonces, salts and generated passwords.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::{SecureRandom, SystemRandom};

pub(crate) fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the operating system provides randomness");
    bytes
}

/// 24 random letters and digits.
pub fn random_text() -> String {
    URL_SAFE_NO_PAD.encode(random_bytes::<18>()).replace(['-', '_'], "x")
}
