//! Validates the path from a peer's certificate to a trusted authority.
//!
//! webpki builds the path and checks validity periods, path lengths, name constraints, key usages
//! and critical extensions. It has no options for the rules in which the Web PKI is stricter than
//! Java, so it is given copies of the certificates in which those rules have nothing to reject:
//!
//! - every copy is version 3, and has no policy extensions;
//! - a leaf has no basic constraints, so `CA:TRUE` on it is accepted;
//! - there is no extended key usage that allows any usage, and none on the CAs of a client.
//!
//! A copy's signature is the position of its original in the chain, and [`OriginalSignature`]
//! verifies that original. A validator of our own was rejected: name constraints are easy to get
//! wrong.
//!
//! Invariant: webpki sees no certificate of the peer other than these copies.

use std::sync::atomic::{AtomicUsize, Ordering};

use der::asn1::{AnyRef, BitStringRef};
use der::{Decode, Encode, Tag};
use rustls::CertificateError;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
    TrustAnchor, UnixTime,
};
use webpki::{EndEntityCert, KeyUsage};
use x509_cert::Version;

use crate::Certificate;
use crate::certificate::{BASIC_CONSTRAINTS, Body, EXTENDED_KEY_USAGE, Extension, Signed};
use crate::rejection::Problem;
use crate::signature::{self, KEY_ALGORITHMS, PublicKey};

/// Further certificates that the peer sends are ignored.
const INTERMEDIATES_MAX: usize = 16;
/// Bounds the CPU time of one handshake. webpki's longest path needs seven.
const SIGNATURE_CHECKS_MAX: usize = 24;

/// certificatePolicies, policyMappings and inhibitAnyPolicy. They cannot fail a path unless a
/// policy is required, which takes policyConstraints; that stays an unsupported critical extension.
const POLICY_EXTENSIONS: [&[u8]; 3] = [&[0x55, 29, 32], &[0x55, 29, 33], &[0x55, 29, 54]];
const ANY_PURPOSE: &[u8] = &[0x55, 29, 37, 0];
/// The signature algorithm of the copies: an ASN.1 NULL, which names no real one.
const COPY_ALGORITHM: &[u8] = &[5, 0];

/// The side of the connection whose certificate is validated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Peer {
    Client,
    Server,
}

/// The authorities that one trust store accepts.
#[derive(Debug)]
pub(crate) struct Authorities {
    pub roots: Vec<TrustAnchor<'static>>,
    /// The CAs in this side's own chains. They are not trusted, but are known not to be leaves.
    pub own_issuers: Vec<CertificateDer<'static>>,
}

impl Authorities {
    pub fn validate(
        &self,
        peer: Peer,
        leaf: &Certificate<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let (mut chain, mut excluded) = (vec![leaf.clone()], Vec::new());
        for encoded in intermediates.iter().take(INTERMEDIATES_MAX) {
            let Ok(certificate) = Certificate::parse(encoded) else { continue };
            let is_known = self.own_issuers.iter().any(|own| own[..] == encoded[..]);
            if !certificate.is_authority {
                excluded.push((certificate, Problem::NotAnAuthority));
            } else if peer == Peer::Client && !is_known && may_be_leaf(&certificate) {
                excluded.push((certificate, Problem::MayBeLeaf));
            } else {
                chain.push(certificate);
            }
        }
        let copies = chain.iter().zip(0..).map(|(it, position)| copy(it, position, peer));
        let copies = copies.collect::<Result<Vec<_>, _>>()?;
        let outcome = self.build_path(peer, &chain, &copies, now);
        outcome.map_err(|error| explain(error, &chain, excluded))
    }

    fn build_path(
        &self,
        peer: Peer,
        chain: &[Certificate<'_>],
        copies: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), webpki::Error> {
        let checks = AtomicUsize::new(0);
        let verifiers = KEY_ALGORITHMS.map(|key_algorithm| OriginalSignature {
            key_algorithm,
            chain,
            checks: &checks,
        });
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            verifiers.iter().map(|it| it as &dyn SignatureVerificationAlgorithm).collect();
        let usage = match peer {
            Peer::Client => KeyUsage::client_auth(),
            Peer::Server => KeyUsage::server_auth(),
        };
        let leaf = EndEntityCert::try_from(&copies[0])?;
        leaf.verify_for_usage(&algorithms, &self.roots, &copies[1..], now, usage, None, None)?;
        Ok(())
    }
}

/// Whether a certificate with `CA:TRUE` may have been issued as a leaf, as `openssl req -x509 -CA`
/// does by default. Java lets its holder issue any principal's certificate. An extended key usage
/// that rules out clients proves nothing: the certificate of a web server has one too.
fn may_be_leaf(certificate: &Certificate<'_>) -> bool {
    !certificate.has_authority_extension
}

/// The certificate at `position` of a chain as webpki is to see it. The leaf is at position 0.
pub(crate) fn copy(
    original: &Certificate<'_>,
    position: u8,
    peer: Peer,
) -> Result<CertificateDer<'static>, CertificateError> {
    let is_leaf = position == 0;
    let has_any_purpose = original.purposes.as_ref().is_some_and(|all| all.contains(&ANY_PURPOSE));
    let is_kept = |extension: &Extension<'_>| match extension.id.value() {
        BASIC_CONSTRAINTS => !is_leaf,
        EXTENDED_KEY_USAGE => !has_any_purpose && (is_leaf || peer == Peer::Server),
        id => !POLICY_EXTENSIONS.iter().any(|policy| **policy == *id),
    };
    let encode = || -> der::Result<Vec<u8>> {
        let algorithm = AnyRef::new(Tag::Sequence, COPY_ALGORITHM)?;
        let mut body = Body { version: Version::V3, algorithm, ..original.body.clone() };
        if let Some(extensions) = &mut body.extensions {
            extensions.retain(is_kept);
        }
        let (encoded, position) = (body.to_der()?, [position]);
        let signature = BitStringRef::from_bytes(&position)?;
        let signed = Signed { body: AnyRef::from_der(&encoded)?, algorithm, signature };
        signed.to_der()
    };
    encode().map(CertificateDer::from).map_err(|_| CertificateError::BadEncoding)
}

/// Verifies, in place of a copy's signature, that of its original, for issuers with one key type.
#[derive(Debug)]
struct OriginalSignature<'a> {
    key_algorithm: AlgorithmIdentifier,
    chain: &'a [Certificate<'a>],
    checks: &'a AtomicUsize,
}

impl SignatureVerificationAlgorithm for OriginalSignature<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        _copy: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let &[position] = signature else { return Err(InvalidSignature) };
        let original = self.chain.get(usize::from(position)).ok_or(InvalidSignature)?;
        let key = PublicKey { algorithm: &self.key_algorithm, bits: public_key };
        let is_allowed = self.checks.fetch_add(1, Ordering::Relaxed) < SIGNATURE_CHECKS_MAX;
        if is_allowed && original.is_signed_by(key) { Ok(()) } else { Err(InvalidSignature) }
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.key_algorithm
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        AlgorithmIdentifier::from_slice(COPY_ALGORITHM)
    }
}

/// `excluded` are the peer's certificates that were not allowed to be issuers.
fn explain(
    error: webpki::Error,
    chain: &[Certificate<'_>],
    excluded: Vec<(Certificate<'_>, Problem)>,
) -> CertificateError {
    use webpki::Error;
    let leaf = &chain[0];
    match error {
        Error::UnknownIssuer => excluded
            .into_iter()
            .filter(|(issuer, _)| issuer.body.issuer != issuer.body.subject)
            .find(|(issuer, _)| chain.iter().any(|it| it.names_as_issuer(issuer)))
            .map_or(CertificateError::UnknownIssuer, |(issuer, problem)| problem.of(&issuer)),
        Error::InvalidSignatureForPublicKey => chain
            .iter()
            .filter(|it| it.body.issuer != it.body.subject)
            .find(|it| !signature::is_supported(it.signed.algorithm.value()))
            .map_or(CertificateError::BadSignature, |it| Problem::SignatureAlgorithm.of(it)),
        Error::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }
        }
        Error::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => Problem::IssuerKey.of(leaf),
        Error::UnsupportedCriticalExtension => Problem::CriticalExtension.of(leaf),
        Error::RequiredEkuNotFoundContext(_) => Problem::Purpose.of(leaf),
        Error::NameConstraintViolation => Problem::NameConstraints.of(leaf),
        Error::PathLenConstraintViolated => Problem::PathLength.of(leaf),
        other => Problem::Other(other).of(leaf),
    }
}
