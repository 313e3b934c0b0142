//! Kerberos's AES encryption types: 17 and 18 with HMAC-SHA1 (RFC 3961, RFC 3962), and 19 and 20
//! with HMAC-SHA2 (RFC 8009). AES comes from the `aes` crate and HMAC from ring.

use aes::cipher::{BlockDecrypt, BlockEncrypt, KeyInit};
use aes::{Aes128, Aes256};
use ring::hmac;
use subtle::ConstantTimeEq;

use crate::random::random_bytes;

const BLOCK: usize = 16;
type Block = [u8; BLOCK];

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
        let cipher = Aes::new(&self.bytes);
        let first = cipher.encrypt(fold(&constant));
        [first, cipher.encrypt(first)].concat()[..self.bytes.len()].to_vec()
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
            true => self.mac(usage, Purpose::Integrity, &[&[0; BLOCK], ciphertext].concat()),
            false => self.mac(usage, Purpose::Integrity, plaintext),
        }
    }

    /// `message` must not be empty.
    pub fn encrypt(&self, usage: u32, message: &[u8]) -> Vec<u8> {
        let plaintext = [&random_bytes::<BLOCK>(), message].concat();
        let ciphertext = Aes::new(&self.derive(usage, Purpose::Encryption)).encrypt_cts(&plaintext);
        let tag = self.tag(usage, &plaintext, &ciphertext);
        [ciphertext, tag].concat()
    }

    /// `None` if the message was not encrypted with this key and usage.
    pub fn decrypt(&self, usage: u32, message: &[u8]) -> Option<Vec<u8>> {
        let length = message.len().checked_sub(self.mac_parameters().1).filter(|n| *n > BLOCK)?;
        let (ciphertext, tag) = message.split_at(length);
        let plaintext = Aes::new(&self.derive(usage, Purpose::Encryption)).decrypt_cts(ciphertext);
        let is_authentic = bool::from(self.tag(usage, &plaintext, ciphertext).ct_eq(tag));
        is_authentic.then(|| plaintext[BLOCK..].to_vec())
    }
}

enum Aes {
    Short(Box<Aes128>),
    Long(Box<Aes256>),
}

impl Aes {
    fn new(key: &[u8]) -> Aes {
        match key.len() {
            16 => Aes::Short(Box::new(Aes128::new(key.into()))),
            _ => Aes::Long(Box::new(Aes256::new(key.into()))),
        }
    }

    fn encrypt(&self, mut block: Block) -> Block {
        match self {
            Aes::Short(cipher) => cipher.encrypt_block((&mut block).into()),
            Aes::Long(cipher) => cipher.encrypt_block((&mut block).into()),
        }
        block
    }

    fn decrypt(&self, mut block: Block) -> Block {
        match self {
            Aes::Short(cipher) => cipher.decrypt_block((&mut block).into()),
            Aes::Long(cipher) => cipher.decrypt_block((&mut block).into()),
        }
        block
    }

    /// CBC with a zero IV and ciphertext stealing, for more than one block.
    fn encrypt_cts(&self, plaintext: &[u8]) -> Vec<u8> {
        let mut blocks: Vec<Block> = Vec::new();
        for block in plaintext.chunks(BLOCK) {
            blocks.push(self.encrypt(xor(blocks.last().copied().unwrap_or_default(), block)));
        }
        let count = blocks.len();
        blocks.swap(count - 2, count - 1);
        blocks.concat()[..plaintext.len()].to_vec()
    }

    fn decrypt_cts(&self, ciphertext: &[u8]) -> Vec<u8> {
        let mut blocks: Vec<Block> =
            ciphertext.chunks(BLOCK).map(|it| xor([0; BLOCK], it)).collect();
        let (count, tail) = (blocks.len(), (ciphertext.len() - 1) % BLOCK + 1);
        blocks.swap(count - 2, count - 1);
        // The bytes cut from the second-to-last block are the padding of the last one.
        let stolen = self.decrypt(blocks[count - 1]);
        blocks[count - 2][tail..].copy_from_slice(&stolen[tail..]);
        let previous = [[0; BLOCK]].into_iter().chain(blocks.iter().copied());
        let plaintext =
            previous.zip(&blocks).flat_map(|(iv, block)| xor(iv, &self.decrypt(*block)));
        plaintext.take(ciphertext.len()).collect()
    }
}

fn xor(mut block: Block, bytes: &[u8]) -> Block {
    block.iter_mut().zip(bytes).for_each(|(left, right)| *left ^= right);
    block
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
