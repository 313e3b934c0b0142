//! Verifies signatures with ring, and with RustCrypto where ring lacks the algorithm: ECDSA with
//! SHA-512 or P-521, and RSA-PSS whose salt is not as long as its hash.
//!
//! An algorithm is the content of an X.509 `AlgorithmIdentifier`.

use der::asn1::{AnyRef, ObjectIdentifier, UintRef};
use der::{Decode, Reader, Sequence, SliceReader, TagMode, TagNumber};
use p256::ecdsa::signature::hazmat::PrehashVerifier;
use ring::digest::{self, digest};
use rsa::sha2::digest::{Digest, FixedOutputReset};
use rsa::sha2::{Sha256, Sha384, Sha512};
use rsa::{BoxedUint, Pss};
use rustls::pki_types::{AlgorithmIdentifier, alg_id};
use webpki::ALL_VERIFICATION_ALGS;
use x509_cert::spki::AlgorithmIdentifierRef;

/// The limits of ring.
const RSA_BITS_MIN: usize = 2048;
const RSA_BITS_MAX: usize = 8192;

const RSA_PSS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.10");
const MGF1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.8");
const PSS_DEFAULT_SALT_BYTES: u16 = 20;

/// The types of key that can sign a certificate.
pub(crate) const KEY_ALGORITHMS: [AlgorithmIdentifier; 5] = [
    alg_id::RSA_ENCRYPTION,
    alg_id::ECDSA_P256,
    alg_id::ECDSA_P384,
    alg_id::ECDSA_P521,
    alg_id::ED25519,
];

#[derive(Clone, Copy, Debug)]
pub(crate) struct PublicKey<'a> {
    pub algorithm: &'a [u8],
    pub bits: &'a [u8],
}

impl PublicKey<'_> {
    pub fn is(self, algorithm: AlgorithmIdentifier) -> bool {
        *self.algorithm == *algorithm
    }

    /// Whether the type of the key, and for RSA its size, is supported.
    pub fn is_supported(self) -> bool {
        match self.is(alg_id::RSA_ENCRYPTION) {
            true => self.rsa().is_some(),
            false => KEY_ALGORITHMS.into_iter().any(|algorithm| self.is(algorithm)),
        }
    }

    /// Whether this key made `signature` over `message`. False for an unsupported algorithm.
    pub fn verifies(self, algorithm: &[u8], message: &[u8], signature: &[u8]) -> bool {
        let in_ring = ALL_VERIFICATION_ALGS
            .iter()
            .find(|it| self.is(it.public_key_alg_id()) && *it.signature_alg_id() == *algorithm);
        if let Some(in_ring) = in_ring {
            in_ring.verify_signature(self.bits, message, signature).is_ok()
        } else if let Some(hash) = ecdsa_hash(algorithm) {
            self.verify_ecdsa(digest(hash, message).as_ref(), signature).is_ok()
        } else if let Some((verify, salt_bytes)) = pss_scheme(algorithm) {
            self.rsa().is_some_and(|key| verify(&key, salt_bytes, message, signature).is_ok())
        } else {
            false
        }
    }

    fn verify_ecdsa(self, hashed: &[u8], signature: &[u8]) -> Result<(), p256::ecdsa::Error> {
        if self.is(alg_id::ECDSA_P256) {
            let key = p256::ecdsa::VerifyingKey::from_sec1_bytes(self.bits)?;
            key.verify_prehash(hashed, &p256::ecdsa::Signature::from_der(signature)?)
        } else if self.is(alg_id::ECDSA_P384) {
            let key = p384::ecdsa::VerifyingKey::from_sec1_bytes(self.bits)?;
            key.verify_prehash(hashed, &p384::ecdsa::Signature::from_der(signature)?)
        } else if self.is(alg_id::ECDSA_P521) {
            let key = p521::ecdsa::VerifyingKey::from_sec1_bytes(self.bits)?;
            key.verify_prehash(hashed, &p521::ecdsa::Signature::from_der(signature)?)
        } else {
            Err(p256::ecdsa::Error::new())
        }
    }

    fn rsa(self) -> Option<rsa::PublicKey> {
        if !self.is(alg_id::RSA_ENCRYPTION) {
            return None;
        }
        let key = RsaPublicKey::from_der(self.bits).ok()?;
        let modulus = BoxedUint::from_be_slice_vartime(key.modulus.as_bytes());
        let exponent = BoxedUint::from_be_slice_vartime(key.exponent.as_bytes());
        rsa::PublicKey::new_with_size_limits(modulus, exponent, RSA_BITS_MIN..=RSA_BITS_MAX).ok()
    }
}

/// RFC 8017, appendix A.1.1. The decoder of `rsa` would add three crates to the build.
#[derive(Sequence)]
struct RsaPublicKey<'a> {
    modulus: UintRef<'a>,
    exponent: UintRef<'a>,
}

/// Whether [`PublicKey::verifies`] knows this signature algorithm.
pub(crate) fn is_supported(algorithm: &[u8]) -> bool {
    ALL_VERIFICATION_ALGS.iter().any(|it| *it.signature_alg_id() == *algorithm)
        || ecdsa_hash(algorithm).is_some()
        || pss_scheme(algorithm).is_some()
}

fn ecdsa_hash(algorithm: &[u8]) -> Option<&'static digest::Algorithm> {
    let hashes = [
        (alg_id::ECDSA_SHA256, &digest::SHA256),
        (alg_id::ECDSA_SHA384, &digest::SHA384),
        (alg_id::ECDSA_SHA512, &digest::SHA512),
    ];
    hashes.into_iter().find(|(id, _)| **id == *algorithm).map(|(_, hash)| hash)
}

/// [`verify_pss`] with one hash function.
type VerifyPss = fn(&rsa::PublicKey, usize, &[u8], &[u8]) -> rsa::Result<()>;

/// The verifier and the salt length of RSA-PSS (RFC 4055) with SHA-2, and the same hash for the
/// mask. OpenSSL's salt is longer than 255 bytes with keys of 3072 bits and more.
fn pss_scheme(algorithm: &[u8]) -> Option<(VerifyPss, usize)> {
    let mut reader = SliceReader::new(algorithm).ok()?;
    ObjectIdentifier::decode(&mut reader).ok().filter(|id| *id == RSA_PSS)?;
    let mut fields = SliceReader::new(AnyRef::decode(&mut reader).ok()?.value()).ok()?;
    let explicit = TagMode::Explicit;
    let hash = fields.context_specific::<AlgorithmIdentifierRef<'_>>(TagNumber::N0, explicit);
    let mask = fields.context_specific::<AlgorithmIdentifierRef<'_>>(TagNumber::N1, explicit);
    let salt_bytes = fields.context_specific::<u16>(TagNumber::N2, explicit).ok()?;
    let (hash, mask) = (hash.ok()??, mask.ok()??);
    let mask_hash = mask.parameters?.decode_as::<AlgorithmIdentifierRef<'_>>().ok()?;
    if mask.oid != MGF1 || mask_hash.oid != hash.oid {
        return None;
    }
    let salt_bytes = usize::from(salt_bytes.unwrap_or(PSS_DEFAULT_SALT_BYTES));
    match hash.oid.to_string().as_str() {
        "2.16.840.1.101.3.4.2.1" => Some((verify_pss::<Sha256>, salt_bytes)),
        "2.16.840.1.101.3.4.2.2" => Some((verify_pss::<Sha384>, salt_bytes)),
        "2.16.840.1.101.3.4.2.3" => Some((verify_pss::<Sha512>, salt_bytes)),
        _ => None,
    }
}

fn verify_pss<H: Digest + FixedOutputReset>(
    key: &rsa::PublicKey,
    salt_bytes: usize,
    message: &[u8],
    signature: &[u8],
) -> rsa::Result<()> {
    key.verify(Pss::<H>::new_with_salt(salt_bytes), &H::digest(message), signature)
}
