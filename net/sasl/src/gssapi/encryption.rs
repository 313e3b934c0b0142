//! Kerberos's AES encryption types: 17 and 18 with HMAC-SHA1 (RFC 3961, RFC 3962), and 19 and 20
//! with HMAC-SHA2 (RFC 8009). AES, ciphertext stealing and HMAC come from libraries. This file
//! derives the keys and lays out the messages, because the Kerberos crates lack the SHA-2 types.

use aes::cipher::{BlockCipherEncrypt, InnerIvInit, KeyInit};
use aes::{Aes128, Aes256};
use cts::{CbcCs3, Decrypt, Encrypt};
use ring::hmac;
use subtle::ConstantTimeEq;

use crate::random::random_bytes;

const BLOCK: usize = 16;
type Block = [u8; BLOCK];
const ZERO_IV: Block = [0; BLOCK];

/// The last byte of a derivation constant.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Checksum = 0x99,
    Encryption = 0xaa,
    Integrity = 0x55,
}

/// A long-term key or session key.
#[derive(Clone)]
pub(super) struct Key {
    pub encryption_type: i64,
    bytes: Vec<u8>,
}

impl Key {
    /// `None` for an unsupported type or a wrong length.
    pub fn new(encryption_type: i64, bytes: &[u8]) -> Option<Key> {
        matches!((encryption_type, bytes.len()), (17 | 19, 16) | (18 | 20, 32))
            .then(|| Key { encryption_type, bytes: bytes.to_vec() })
    }

    fn uses_sha2(&self) -> bool {
        self.encryption_type >= 19
    }

    /// The HMAC, and the length to which its output is cut.
    fn mac_parameters(&self) -> (hmac::Algorithm, usize) {
        match self.encryption_type {
            19 => (hmac::HMAC_SHA256, 16),
            20 => (hmac::HMAC_SHA384, 24),
            _ => (hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, 12),
        }
    }

    fn derive(&self, usage: u32, purpose: Purpose) -> Vec<u8> {
        let constant = [&usage.to_be_bytes()[..], &[purpose as u8]].concat();
        if self.uses_sha2() {
            let (algorithm, mac_bytes) = self.mac_parameters();
            let length = if purpose == Purpose::Encryption { self.bytes.len() } else { mac_bytes };
            let bits = (length as u32 * 8).to_be_bytes();
            let input = [&[0, 0, 0, 1], &constant[..], &[0], &bits].concat();
            let output = hmac::sign(&hmac::Key::new(algorithm, &self.bytes), &input);
            return output.as_ref()[..length].to_vec();
        }
        let first = encrypt_block(&self.bytes, fold(&constant));
        [first, encrypt_block(&self.bytes, first)].concat()[..self.bytes.len()].to_vec()
    }

    fn mac(&self, usage: u32, purpose: Purpose, data: &[u8]) -> Vec<u8> {
        let (algorithm, length) = self.mac_parameters();
        let key = hmac::Key::new(algorithm, &self.derive(usage, purpose));
        hmac::sign(&key, data).as_ref()[..length].to_vec()
    }

    pub fn checksum(&self, usage: u32, data: &[u8]) -> Vec<u8> {
        self.mac(usage, Purpose::Checksum, data)
    }

    /// The SHA-1 types authenticate the plaintext, the SHA-2 types the zero IV and the ciphertext.
    fn tag(&self, usage: u32, plaintext: &[u8], ciphertext: &[u8]) -> Vec<u8> {
        match self.uses_sha2() {
            true => self.mac(usage, Purpose::Integrity, &[&ZERO_IV, ciphertext].concat()),
            false => self.mac(usage, Purpose::Integrity, plaintext),
        }
    }

    /// `message` must not be empty.
    pub fn encrypt(&self, usage: u32, message: &[u8]) -> Vec<u8> {
        let plaintext = [&random_bytes::<BLOCK>(), message].concat();
        let ciphertext = encrypt_cts(&self.derive(usage, Purpose::Encryption), plaintext.clone());
        let tag = self.tag(usage, &plaintext, &ciphertext);
        [ciphertext, tag].concat()
    }

    /// `None` if the message was not encrypted with this key and usage.
    pub fn decrypt(&self, usage: u32, message: &[u8]) -> Option<Vec<u8>> {
        let length = message.len().checked_sub(self.mac_parameters().1).filter(|n| *n > BLOCK)?;
        let (ciphertext, tag) = message.split_at(length);
        let plaintext = decrypt_cts(&self.derive(usage, Purpose::Encryption), ciphertext.to_vec());
        let is_authentic = bool::from(self.tag(usage, &plaintext, ciphertext).ct_eq(tag));
        is_authentic.then(|| plaintext[BLOCK..].to_vec())
    }
}

fn cipher<C: KeyInit>(key: &[u8]) -> C {
    C::new_from_slice(key).expect("a key of the cipher's length")
}

/// Encrypts one block with a key of 16 or 32 bytes.
fn encrypt_block(key: &[u8], mut block: Block) -> Block {
    match key.len() {
        16 => cipher::<Aes128>(key).encrypt_block((&mut block).into()),
        _ => cipher::<Aes256>(key).encrypt_block((&mut block).into()),
    }
    block
}

/// CBC with a zero IV and ciphertext stealing. `data` must be longer than one block.
fn encrypt_cts(key: &[u8], mut data: Vec<u8>) -> Vec<u8> {
    let encrypted = match key.len() {
        16 => CbcCs3::<Aes128>::inner_iv_init(cipher(key), &ZERO_IV.into()).encrypt(&mut data),
        _ => CbcCs3::<Aes256>::inner_iv_init(cipher(key), &ZERO_IV.into()).encrypt(&mut data),
    };
    encrypted.expect("more than one block");
    data
}

fn decrypt_cts(key: &[u8], mut data: Vec<u8>) -> Vec<u8> {
    let decrypted = match key.len() {
        16 => CbcCs3::<Aes128>::inner_iv_init(cipher(key), &ZERO_IV.into()).decrypt(&mut data),
        _ => CbcCs3::<Aes256>::inner_iv_init(cipher(key), &ZERO_IV.into()).decrypt(&mut data),
    };
    decrypted.expect("more than one block");
    data
}

/// The n-fold of RFC 3961 to one block: the ones' complement sum of copies of the input, each
/// rotated right by 13 more bits. The input's length must be odd.
fn fold(input: &[u8]) -> Block {
    let bits = input.len() * 8;
    let bit = |at: usize| {
        let source = (at % bits + bits - 13 * (at / bits) % bits) % bits;
        u128::from(input[source / 8] >> (7 - source % 8) & 1)
    };
    let addend = |index: usize| (0..128).fold(0u128, |word, at| word << 1 | bit(index * 128 + at));
    let sum = (0..input.len()).map(addend).fold(0u128, |sum, addend| {
        let (sum, carry) = sum.overflowing_add(addend);
        sum + u128::from(carry)
    });
    sum.to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(text: &str) -> Vec<u8> {
        let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).expect("hexadecimal digits");
        (0..text.len()).step_by(2).map(byte).collect()
    }

    fn key(encryption_type: i64, text: &str) -> Key {
        Key::new(encryption_type, &hex(text)).expect("a supported type")
    }

    /// The base keys are those of RFC 3962, appendix B, and the results those of MIT Kerberos.
    #[test]
    fn the_sha1_types_derive_the_keys_of_the_published_vectors() {
        let short = key(17, "42263c6e89f4fc28b8df68ee09799f15");
        let long = key(18, "fe697b52bc0d3ce14432ba036a92e65bbb52280990a2fa27883998d72af30161");
        for (purpose, from_short, from_long) in [
            (
                Purpose::Checksum,
                "34280a382bc92769b2da2f9ef066854b",
                "bfab388bdcb238e9f9c98d6a878304f04d30c82556375ac507a7a852790f4674",
            ),
            (
                Purpose::Encryption,
                "5b14fc4e250e14ddf9dccf1af6674f53",
                "c7cfd9cd75fe793a586a542d87e0d1396f1134a104bb1a9190b8c90ada3ddf37",
            ),
            (
                Purpose::Integrity,
                "4ed31063621684f09ae8d89991af3e8f",
                "97151b4c76945063e2eb0529dc067d97d7bba90776d8126d91f34f3101aea8ba",
            ),
        ] {
            assert_eq!(short.derive(2, purpose), hex(from_short));
            assert_eq!(long.derive(2, purpose), hex(from_long));
        }
    }

    #[test]
    fn the_sha2_types_decrypt_and_sign_the_vectors_of_rfc_8009() {
        let short = key(19, "3705d96080c17728a0e800eab6e0d23c");
        let long = key(20, "6d404d37faf79f9df0d33568d320669800eb4836472ea8a026d16b7182460c52");
        let counting = |length: u8| Vec::from_iter(0..length);
        for (length, by_short, by_long) in [
            (
                6,
                "84d7f30754ed987bab0bf3506beb09cfb55402cef7e6877ce99e247e52d16ed4421dfdf8976c",
                "4ed7b37c2bcac8f74f23c1cf07e62bc7b75fb3f637b9\
                 f559c7f664f69eab7b6092237526ea0d1f61cb20d69d10f2",
            ),
            (
                16,
                "3517d640f50ddc8ad3628722b3569d2ae07493fa8263254080ea65c1008e8fc2\
                 95fb4852e7d83e1e7c48c37eebe6b0d3",
                "bc47ffec7998eb91e8115cf8d19dac4bbbe2e163e87dd37f49beca92027764f6\
                 8cf51f14d798c2273f35df574d1f932e40c4ff255b36a266",
            ),
            (
                21,
                "720f73b18d9859cd6ccb4346115cd336c70f58edc0c4437c5573544c31c813bce1e6d072c1\
                 86b39a413c2f92ca9b8334a287ffcbfc",
                "40013e2df58e8751957d2878bcd2d6fe101ccfd556cb1eae79db3c3ee86429f2b2a602ac86\
                 fef6ecb647d6295fae077a1feb517508d2c16b4192e01f62",
            ),
        ] {
            assert_eq!(short.decrypt(2, &hex(by_short)), Some(counting(length)));
            assert_eq!(long.decrypt(2, &hex(by_long)), Some(counting(length)));
        }
        assert_eq!(short.checksum(2, &counting(21)), hex("d78367186643d67b411cba9139fc1dee"));
        let checksum = hex("45ee791567eefca37f4ac1e0222de80d43c3bfa06699672a");
        assert_eq!(long.checksum(2, &counting(21)), checksum);
    }

    #[test]
    fn a_message_decrypts_only_unchanged_and_with_its_usage() {
        for (encryption_type, key_bytes) in [(17, 16), (18, 32), (19, 16), (20, 32)] {
            let key = Key::new(encryption_type, &vec![7; key_bytes]).expect("a supported type");
            for length in [1, 15, 16, 17, 32, 100] {
                let message = vec![length as u8; length];
                let mut encrypted = key.encrypt(2, &message);
                assert_eq!(key.decrypt(2, &encrypted), Some(message));
                assert_eq!(key.decrypt(3, &encrypted), None);
                encrypted[length] ^= 1;
                assert_eq!(key.decrypt(2, &encrypted), None);
            }
            assert_eq!(key.decrypt(2, &[0; 20]), None);
        }
    }
}
