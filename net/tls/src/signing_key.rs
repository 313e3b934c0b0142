//! Pairs the private keys of a store with their certificate chains, and selects one per handshake.

use std::sync::Arc;

use der::{Malformed, Reader, tag, write};
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SigningKey};

use crate::{Certificate, StoreError};

/// Ends a chain whose certificates are cross-signed in a cycle.
const CHAIN_LENGTH_MAX: usize = 8;

type Parsed<'a> = (&'a CertificateDer<'static>, Certificate<'a>);

/// The keys of a key store, in its order.
#[derive(Debug, Default)]
pub(crate) struct Keys(pub Vec<Arc<CertifiedKey>>);

impl Keys {
    pub fn new(
        keys: &[PrivateKeyDer<'static>],
        certificates: &[CertificateDer<'static>],
    ) -> Result<Keys, StoreError> {
        if keys.is_empty() {
            return Err(StoreError::NoKey);
        }
        let parsed = certificates.iter().map(|der| Ok((der, Certificate::parse(der)?)));
        let parsed = parsed.collect::<Result<Vec<Parsed<'_>>, Malformed>>()?;
        keys.iter().map(|key| certify(key, &parsed)).collect::<Result<_, _>>().map(Keys)
    }

    fn select(&self, schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.0.iter().find(|key| key.key.choose_scheme(schemes).is_some()).cloned()
    }
}

fn certify(key: &PrivateKeyDer<'_>, all: &[Parsed<'_>]) -> Result<Arc<CertifiedKey>, StoreError> {
    if all.is_empty() {
        return Err(StoreError::NoCertificate);
    }
    let completed = || all.iter().find_map(|(_, certificate)| with_public_key(key, certificate));
    let signer = any_supported_type(key).ok().or_else(completed).ok_or(StoreError::KeyType)?;
    let public = signer.public_key().ok_or(StoreError::KeyType)?;
    let leaf = all.iter().find(|(_, certificate)| certificate.key_info == &*public);
    let issuer = |(_, last): &&Parsed<'_>| {
        all.iter().find(|(_, next)| next.subject == last.issuer && last.subject != last.issuer)
    };
    let chain = std::iter::successors(Some(leaf.ok_or(StoreError::KeyMismatch)?), issuer);
    let chain = chain.take(CHAIN_LENGTH_MAX).map(|(der, _)| (*der).clone()).collect();
    Ok(Arc::new(CertifiedKey::new(chain, signer)))
}

/// Java stores an EC key without its public point, which ring requires. This takes the point from a
/// certificate; ring checks that the two belong together.
fn with_public_key(
    key: &PrivateKeyDer<'_>,
    certificate: &Certificate<'_>,
) -> Option<Arc<dyn SigningKey>> {
    let mut fields = Reader::new(key.secret_der()).sequence().ok()?;
    fields.integer().ok()?;
    if fields.optional(tag::SEQUENCE).ok()?.is_some() {
        fields = Reader::new(fields.octets().ok()?).sequence().ok()?;
        fields.integer().ok()?;
    }
    let (secret, point) = (write::octets(fields.octets().ok()?), write::bits(certificate.key));
    let complete = write::sequence(&[write::integer(1), secret, write::field(1, &point)]);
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
