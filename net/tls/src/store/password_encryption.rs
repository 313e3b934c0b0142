//! Password-based decryption of keys and certificates: PBES2 (RFC 8018), the PKCS12 schemes
//! (RFC 7292, appendices B and C) and the JKS key protector.

use std::num::NonZeroU32;

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, InnerIvInit, KeyInit};
use der::asn1::{Any, AnyRef, OctetString};
use der::{Decode, Sequence, Tag, Tagged};
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pbes2Params, Pkcs12PbeParams};
use ring::digest::{self, SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA1_OUTPUT_LEN};
use ring::pbkdf2;
use sha1::Sha1;
use sha1::digest::core_api::BlockSizeUser;
use sha1::digest::{Digest, FixedOutputReset};
use subtle::ConstantTimeEq;
use x509_cert::spki::AlgorithmIdentifierOwned;

use super::contents::StoreError;

/// The JDK's limit. It bounds the time that a corrupt count can take.
const ITERATIONS_MAX: u32 = 5_000_000;

const PBES2: &str = "1.2.840.113549.1.5.13";
const PBKDF2: &str = "1.2.840.113549.1.5.12";
const JKS_PROTECTOR: &str = "1.3.6.1.4.1.42.2.17.1.1";

#[derive(Clone, Copy)]
enum Cipher {
    Aes,
    TripleDes,
    Rc2,
}

/// The `pkcs12` crate's type requires the function, which is absent for SHA-1.
#[derive(Sequence)]
struct Pbkdf2Params {
    salt: OctetString,
    iterations: i64,
    key_bytes: Option<u16>,
    function: Option<AlgorithmIdentifierOwned>,
}

/// Decrypts a PKCS #8 `EncryptedPrivateKeyInfo`.
pub(super) fn decrypt_key(info: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let info = EncryptedPrivateKeyInfo::from_der(info)?;
    decrypt(&info.encryption_algorithm, info.encrypted_data.as_bytes(), password)?
        .ok_or(StoreError::KeyPassword)
}

/// Decrypts a DER sequence. Returns `None` if the password is wrong.
pub(super) fn decrypt(
    algorithm: &AlgorithmIdentifierOwned,
    ciphertext: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, StoreError> {
    let pkcs12 = |cipher, key_bytes| {
        let scheme: Pkcs12PbeParams = parameters(algorithm)?.decode_as()?;
        let (salt, rounds) = (scheme.salt.as_bytes(), iterations(scheme.iterations.into())?);
        let key =
            pkcs12_key::<Sha1>(Pkcs12KeyType::EncryptionKey, password, salt, rounds, key_bytes);
        let iv = pkcs12_key::<Sha1>(Pkcs12KeyType::Iv, password, salt, rounds, 8);
        Ok::<_, StoreError>(decrypt_cbc(cipher, &key, &iv, ciphertext))
    };
    let plaintext = match algorithm.oid.to_string().as_str() {
        PBES2 => pbes2(&parameters(algorithm)?.decode_as::<Pbes2Params>()?, ciphertext, password)?,
        JKS_PROTECTOR => jks_unprotect(ciphertext, password),
        "1.2.840.113549.1.12.1.3" => pkcs12(Cipher::TripleDes, 24)?,
        "1.2.840.113549.1.12.1.5" => pkcs12(Cipher::Rc2, 16)?,
        "1.2.840.113549.1.12.1.6" => pkcs12(Cipher::Rc2, 5)?,
        other => return Err(StoreError::Algorithm(format!("the encryption scheme {other}"))),
    };
    // One wrong password in 256 yields valid padding.
    Ok(plaintext.filter(|bytes| AnyRef::from_der(bytes).is_ok_and(|it| it.tag() == Tag::Sequence)))
}

fn parameters(algorithm: &AlgorithmIdentifierOwned) -> Result<&Any, StoreError> {
    algorithm.parameters.as_ref().ok_or(StoreError::Malformed)
}

fn pbes2(
    Pbes2Params { kdf, encryption }: &Pbes2Params,
    ciphertext: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, StoreError> {
    let unsupported = |what: &str, oid: &str| StoreError::Algorithm(format!("the {what} {oid}"));
    match kdf.oid.to_string().as_str() {
        PBKDF2 => {}
        other => return Err(unsupported("key derivation", other)),
    }
    let derivation: Pbkdf2Params = parameters(kdf)?.decode_as()?;
    let (salt, rounds) = (derivation.salt.as_bytes(), iterations(derivation.iterations)?);
    let function = derivation.function.as_ref().map(|function| function.oid.to_string());
    let function = match function.as_deref() {
        None | Some("1.2.840.113549.2.7") => pbkdf2::PBKDF2_HMAC_SHA1,
        Some("1.2.840.113549.2.9") => pbkdf2::PBKDF2_HMAC_SHA256,
        Some("1.2.840.113549.2.10") => pbkdf2::PBKDF2_HMAC_SHA384,
        Some("1.2.840.113549.2.11") => pbkdf2::PBKDF2_HMAC_SHA512,
        Some(other) => return Err(unsupported("hash function", other)),
    };
    let (cipher, key_bytes) = match encryption.oid.to_string().as_str() {
        "2.16.840.1.101.3.4.1.2" => (Cipher::Aes, 16),
        "2.16.840.1.101.3.4.1.22" => (Cipher::Aes, 24),
        "2.16.840.1.101.3.4.1.42" => (Cipher::Aes, 32),
        "1.2.840.113549.3.7" => (Cipher::TripleDes, 24),
        other => return Err(unsupported("cipher", other)),
    };
    let mut key = vec![0; key_bytes];
    pbkdf2::derive(function, rounds, salt, password.as_bytes(), &mut key);
    let iv: OctetString = parameters(encryption)?.decode_as()?;
    Ok(decrypt_cbc(cipher, &key, iv.as_bytes(), ciphertext))
}

fn decrypt_cbc(cipher: Cipher, key: &[u8], iv: &[u8], ciphertext: &[u8]) -> Option<Vec<u8>> {
    fn run<C>(key: &[u8], iv: &[u8], ciphertext: &[u8]) -> Option<Vec<u8>>
    where
        C: BlockCipherDecrypt + KeyInit,
    {
        let cipher = C::new_from_slice(key).ok()?;
        let decryptor = cbc::Decryptor::inner_iv_slice_init(cipher, iv).ok()?;
        Some(decryptor.decrypt_padded::<Pkcs7>(&mut ciphertext.to_vec()).ok()?.to_vec())
    }
    match (cipher, key.len()) {
        (Cipher::Aes, 16) => run::<aes::Aes128>(key, iv, ciphertext),
        (Cipher::Aes, 24) => run::<aes::Aes192>(key, iv, ciphertext),
        (Cipher::Aes, _) => run::<aes::Aes256>(key, iv, ciphertext),
        (Cipher::TripleDes, _) => run::<des::TdesEde3>(key, iv, ciphertext),
        (Cipher::Rc2, _) => run::<rc2::Rc2>(key, iv, ciphertext),
    }
}

/// The layout is a salt, the key XORed with a SHA-1 chain, and a digest of the key.
fn jks_unprotect(protected: &[u8], password: &str) -> Option<Vec<u8>> {
    let hash = |data: &[u8]| digest::digest(&SHA1, &[&utf16(password), data].concat());
    let (salt, rest) = protected.split_first_chunk::<SHA1_OUTPUT_LEN>()?;
    let (masked, check) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>()?;
    let (mut key, mut mask) = (Vec::new(), hash(salt));
    for block in masked.chunks(SHA1_OUTPUT_LEN) {
        key.extend(block.iter().zip(mask.as_ref()).map(|(byte, mask)| byte ^ mask));
        mask = hash(mask.as_ref());
    }
    bool::from(hash(&key).as_ref().ct_eq(check)).then_some(key)
}

pub(super) fn iterations(count: i64) -> Result<NonZeroU32, StoreError> {
    let bounded = u32::try_from(count).ok().filter(|count| *count <= ITERATIONS_MAX);
    bounded.and_then(NonZeroU32::new).ok_or(StoreError::Iterations(count))
}

pub(super) fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// The key derivation of RFC 7292, appendix B.2, with the hash function `H`.
pub(super) fn pkcs12_key<H: Digest + FixedOutputReset + BlockSizeUser>(
    purpose: Pkcs12KeyType,
    password: &str,
    salt: &[u8],
    rounds: NonZeroU32,
    key_bytes: usize,
) -> Vec<u8> {
    let terminated = [utf16(password), vec![0, 0]].concat();
    derive_key::<H>(&terminated, salt, purpose, rounds.get().cast_signed(), key_bytes)
}
