//! Verifies a peer's certificate against a trust store.
//!
//! rustls validates certificate paths. This adds three cases that Java accepts and that Kafka
//! deployments rely on: a certificate that is itself in the trust store; a version 1 certificate
//! (the default of `openssl x509 -req` before OpenSSL 3.2) signed directly by a trusted
//! certificate; and a host name in the common name of a certificate without DNS names.
//!
//! rustls takes any trusted certificate for an authority. As in Java, only a CA certificate is one
//! here; otherwise a client whose own certificate is trusted could issue itself any name.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};

use crate::{Certificate, StoreError};

#[derive(Debug)]
pub(crate) struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    /// The subjects of `trusted`, by which a client chooses its certificate.
    subjects: Vec<DistinguishedName>,
    /// The authorities among `trusted`.
    roots: Arc<RootCertStore>,
    /// `None` without an authority.
    clients: Option<Arc<dyn ClientCertVerifier>>,
    algorithms: WebPkiSupportedAlgorithms,
    pub requires_client_certificate: bool,
    pub checks_host_name: bool,
}

impl Verifier {
    pub fn new(
        trusted: Vec<CertificateDer<'static>>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Verifier, StoreError> {
        let (mut all, mut roots) = (RootCertStore::empty(), RootCertStore::empty());
        all.add_parsable_certificates(trusted.iter().cloned());
        if all.is_empty() {
            return Err(StoreError::NoCertificate);
        }
        let is_authority = |der: &&CertificateDer<'_>| parse(der).is_ok_and(|it| it.is_authority);
        roots.add_parsable_certificates(trusted.iter().filter(is_authority).cloned());
        let roots = Arc::new(roots);
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        Ok(Verifier {
            trusted,
            subjects: all.subjects(),
            roots,
            clients: clients.build().ok(),
            algorithms: provider.signature_verification_algorithms,
            requires_client_certificate: true,
            checks_host_name: true,
        })
    }

    /// True if the certificate is trusted without a path; false if rustls must validate one.
    fn is_trusted_directly(&self, der: &CertificateDer<'_>, now: UnixTime) -> Result<bool, Error> {
        let certificate = parse(der)?;
        match now.as_secs() as i64 {
            now if now > certificate.not_after => return Err(CertificateError::Expired.into()),
            now if now < certificate.not_before => return Err(CertificateError::NotValidYet.into()),
            _ if self.trusted.iter().any(|trusted| trusted[..] == der[..]) => return Ok(true),
            _ if !certificate.is_version_1 => return Ok(false),
            _ => {}
        }
        let Certificate { signed, signature, signature_algorithm, .. } = certificate;
        let algorithms = self.algorithms.all.iter().copied();
        let algorithms = algorithms.filter(|it| *it.signature_alg_id() == *signature_algorithm);
        let mut issuers = self.trusted.iter().filter_map(|der| Certificate::parse(der).ok());
        let is_signed = issuers.any(|issuer| {
            issuer.subject == certificate.issuer
                && issuer.is_authority
                && !issuer.has_name_constraints
                && has_signed(&issuer, algorithms.clone(), signed, signature)
        });
        if is_signed { Ok(true) } else { Err(CertificateError::UnknownIssuer.into()) }
    }

    fn verify_tls12(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let mapping = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let algorithms = mapping.flat_map(|(_, algorithms)| algorithms.iter().copied());
        match has_signed(&parse(der)?, algorithms, message, signed.signature()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = parse(der)?.key_info.into();
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<Certificate<'a>, Error> {
    Certificate::parse(der).map_err(|_| CertificateError::BadEncoding.into())
}

fn has_signed(
    signer: &Certificate<'_>,
    mut algorithms: impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    algorithms.any(|algorithm| {
        *algorithm.public_key_alg_id() == *signer.key_algorithm
            && algorithm.verify_signature(signer.key, message, signature).is_ok()
    })
}

/// The methods that rustls's two verifier traits have in common.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            der: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.verify_tls12(message, der, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            der: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.verify_tls13(message, der, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.requires_client_certificate
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match (self.is_trusted_directly(leaf, now)?, &self.clients) {
            (true, _) => Ok(ClientCertVerified::assertion()),
            (false, Some(clients)) => clients.verify_client_cert(leaf, intermediates, now),
            (false, None) => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    signature_methods!();
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !self.is_trusted_directly(leaf, now)? {
            let (parsed, all) = (ParsedCertificate::try_from(leaf)?, self.algorithms.all);
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.roots,
                intermediates,
                now,
                all,
            )?;
        }
        // Name constraints do not cover the common name, so a constrained path gets no fallback.
        let is_constrained = || {
            let mut issuers = self
                .trusted
                .iter()
                .map(|der| &der[..])
                .chain(intermediates.iter().map(|der| &der[..]));
            issuers.any(|der| Certificate::parse(der).is_ok_and(|it| it.has_name_constraints))
        };
        let certificate = parse(leaf)?;
        let has_legacy_name = matches!(name, ServerName::DnsName(host)
            if certificate.has_legacy_host_name(host.as_ref()) && !is_constrained());
        if self.checks_host_name && !has_legacy_name {
            if certificate.is_version_1 {
                return Err(CertificateError::NotValidForName.into());
            }
            verify_server_name(&ParsedCertificate::try_from(leaf)?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}
