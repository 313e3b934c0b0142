//! Pairs the private keys of a store with their certificate chains, and selects one per handshake.

use std::sync::Arc;

use der::asn1::{AnyRef, BitStringRef, OctetStringRef};
use der::{Decode, Encode, Sequence, SliceReader, Tag, Tagged};
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SigningKey};

use crate::{Certificate, KeyEntry, StoreError, signature};

/// Ends a chain whose certificates are cross-signed in a cycle.
const CHAIN_LENGTH_MAX: usize = 8;

type Parsed<'a> = (&'a CertificateDer<'static>, Certificate<'a>);

/// The keys of a key store, in its order.
#[derive(Debug, Default)]
pub(crate) struct Keys(pub Vec<Arc<CertifiedKey>>);

impl Keys {
    pub fn new(
        keys: &[KeyEntry],
        certificates: &[CertificateDer<'static>],
    ) -> Result<Keys, StoreError> {
        if keys.is_empty() {
            return Err(StoreError::NoKey);
        }
        let certify = |entry: &KeyEntry| certify(entry, certificates).map(Arc::new);
        keys.iter().map(certify).collect::<Result<_, _>>().map(Keys)
    }

    fn select(&self, schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.0.iter().find(|key| key.key.choose_scheme(schemes).is_some()).cloned()
    }
}

/// The entry's own chain if it has issuers, and otherwise one that is built from `certificates`.
fn certify(
    entry: &KeyEntry,
    certificates: &[CertificateDer<'static>],
) -> Result<CertifiedKey, StoreError> {
    let all = parse_all(certificates);
    let own = parse_all(entry.chain.get(..1).unwrap_or_default());
    let leaves = if entry.chain.is_empty() { &all } else { &own };
    if leaves.is_empty() {
        return Err(StoreError::NoCertificate);
    }
    let key = &entry.key;
    let completed = || leaves.iter().find_map(|(_, certificate)| with_public_key(key, certificate));
    let signer = any_supported_type(key).ok().or_else(completed).ok_or(StoreError::KeyType)?;
    let public = signer.public_key().ok_or(StoreError::KeyType)?.to_vec();
    let leaf =
        leaves.iter().find(|(_, it)| it.body.key_info.to_der().is_ok_and(|key| key == public));
    let leaf = leaf.ok_or(StoreError::KeyMismatch)?;
    if entry.chain.len() > 1 {
        return Ok(CertifiedKey::new(entry.chain.clone(), signer));
    }
    let issuer = |(_, last): &&Parsed<'_>| all.iter().find(|(_, next)| is_issuer(next, last));
    let chain = std::iter::successors(Some(leaf), issuer).take(CHAIN_LENGTH_MAX);
    Ok(CertifiedKey::new(chain.map(|(encoded, _)| (*encoded).clone()).collect(), signer))
}

/// Skips the certificates that are not strict DER, which a store may hold.
fn parse_all<'a>(certificates: &'a [CertificateDer<'static>]) -> Vec<Parsed<'a>> {
    certificates
        .iter()
        .filter_map(|encoded| Some((encoded, Certificate::parse(encoded).ok()?)))
        .collect()
}

/// The name is not enough, because a CA keeps it when it gets a new key. It has to do where the
/// signature cannot be checked here; the peer may support more algorithms.
fn is_issuer(issuer: &Certificate<'_>, certificate: &Certificate<'_>) -> bool {
    certificate.names_as_issuer(issuer)
        && (!issuer.key.is_supported()
            || !signature::is_supported(certificate.signed.algorithm.value())
            || certificate.is_signed_by(issuer.key))
}

/// RFC 5915's `ECPrivateKey`, without the curve.
#[derive(Sequence)]
struct EcPrivateKey<'a> {
    version: u8,
    secret: OctetStringRef<'a>,
    #[asn1(context_specific = "1", tag_mode = "EXPLICIT", optional = "true")]
    point: Option<BitStringRef<'a>>,
}

/// Java stores an EC key without its public point, which ring requires. This takes the point from a
/// certificate; ring checks that the two belong together.
fn with_public_key(
    key: &PrivateKeyDer<'_>,
    certificate: &Certificate<'_>,
) -> Option<Arc<dyn SigningKey>> {
    let mut encoded = key.secret_der();
    // PKCS #8 wraps the key after a version and an algorithm.
    let mut fields = SliceReader::new(AnyRef::from_der(encoded).ok()?.value()).ok()?;
    u8::decode(&mut fields).ok()?;
    if AnyRef::decode(&mut fields).ok()?.tag() == Tag::Sequence {
        encoded = OctetStringRef::decode(&mut fields).ok()?.as_bytes();
    }
    let point = Some(BitStringRef::from_bytes(certificate.key.bits).ok()?);
    let complete = EcPrivateKey { point, ..EcPrivateKey::from_der(encoded).ok()? }.to_der().ok()?;
    any_supported_type(&PrivateKeyDer::Sec1(complete.into())).ok()
}

impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.select(hello.signature_schemes())
    }
}

impl ResolvesClientCert for Keys {
    fn resolve(&self, _: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.select(schemes)
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}
