//! Why a peer's certificate chain was rejected, with the remedy, where rustls has no such error.

use std::fmt;
use std::sync::Arc;

use rustls::{CertificateError, OtherError};

use crate::Certificate;

/// The subject comes from a peer that has not logged in, and goes into the log.
const SUBJECT_CHARS_MAX: usize = 200;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Problem {
    #[error(
        "signed another certificate, but is not a CA; have a CA with basicConstraints=CA:TRUE and \
         keyUsage=keyCertSign sign that one"
    )]
    NotAnAuthority,
    #[error(
        "signed another certificate, but may be a leaf, because it has CA:TRUE without \
         keyUsage=keyCertSign; if it is a CA, add it to the trust store"
    )]
    MayBeLeaf,
    #[error(
        "is signed with a weak or unsupported algorithm, such as SHA-1 or DSA; issue it again with \
         SHA-256"
    )]
    SignatureAlgorithm,
    #[error(
        "has a CA whose key is not supported; use a CA with an RSA, ECDSA (P-256, P-384, P-521) or \
         Ed25519 key"
    )]
    IssuerKey,
    #[error(
        "or one of its CAs has a critical extension that is not supported; issue it again without \
         `critical` on that extension"
    )]
    CriticalExtension,
    #[error(
        "has an extendedKeyUsage for other purposes; issue it again with clientAuth for a client, \
         serverAuth for a server, and both for a node"
    )]
    Purpose,
    #[error(
        "is outside the nameConstraints of a CA, or they restrict directory names, which is not \
         supported; issue it from a CA that may sign it"
    )]
    NameConstraints,
    #[error("has more intermediate CAs than a pathlen allows; issue it from a CA nearer the root")]
    PathLength,
    #[error("has an invalid chain ({0}); check it with `openssl verify -x509_strict`")]
    Other(webpki::Error),
}

#[derive(thiserror::Error)]
#[error("the certificate {subject:?} {problem}")]
struct Rejection {
    subject: String,
    problem: Problem,
}

/// rustls prints the errors of a verifier with `Debug`.
impl fmt::Debug for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Problem {
    pub fn of(self, certificate: &Certificate<'_>) -> CertificateError {
        let subject = certificate.subject().unwrap_or_default();
        let subject = subject.chars().take(SUBJECT_CHARS_MAX).collect();
        CertificateError::Other(OtherError(Arc::new(Rejection { subject, problem: self })))
    }
}
