//! Verifies a peer's certificate against a trust store.
//!
//! Besides a valid path, Java accepts two cases that Kafka deployments rely on: a certificate that
//! is itself in the trust store, and a host name in the common name of one without DNS names.
//!
//! webpki takes any trusted certificate for an authority. As in Java, only a CA certificate is one
//! here; otherwise a client whose own certificate is trusted could issue itself any name.

use der::Encode;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime, alg_id};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};

use crate::path::{self, Authorities, Peer};
use crate::{Certificate, StoreError};

/// The one scheme of a handshake that is verified without ring.
const P521_SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;

#[derive(Debug)]
pub(crate) struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    /// The subjects of `trusted`, by which a client chooses its certificate.
    subjects: Vec<DistinguishedName>,
    authorities: Authorities,
    algorithms: WebPkiSupportedAlgorithms,
    pub requires_client_certificate: bool,
    pub checks_host_name: bool,
}

impl Verifier {
    pub fn new(
        trusted: Vec<CertificateDer<'static>>,
        own_issuers: Vec<CertificateDer<'static>>,
        provider: &CryptoProvider,
    ) -> Result<Verifier, StoreError> {
        let (mut all, mut roots) = (RootCertStore::empty(), RootCertStore::empty());
        all.add_parsable_certificates(trusted.iter().cloned());
        if all.is_empty() {
            return Err(StoreError::NoCertificate);
        }
        let is_authority = |der: &&CertificateDer<'_>| parse(der).is_ok_and(|it| it.is_authority);
        roots.add_parsable_certificates(trusted.iter().filter(is_authority).cloned());
        Ok(Verifier {
            trusted,
            subjects: all.subjects(),
            authorities: Authorities { roots: roots.roots, own_issuers },
            algorithms: provider.signature_verification_algorithms,
            requires_client_certificate: true,
            checks_host_name: true,
        })
    }

    fn verify_chain(
        &self,
        peer: Peer,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let certificate = parse(leaf)?;
        let verdict = match now.as_secs() as i64 {
            now if now > certificate.not_after => Err(CertificateError::Expired),
            now if now < certificate.not_before => Err(CertificateError::NotValidYet),
            _ if self.trusted.iter().any(|trusted| trusted[..] == leaf[..]) => Ok(()),
            _ => self.authorities.validate(peer, &certificate, intermediates, now),
        };
        verdict.map_err(Error::from)
    }

    /// In TLS 1.2 an ECDSA scheme names only the hash, and any curve may use it.
    fn verify_tls12(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let mapped = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let algorithm = mapped.and_then(|(_, all)| all.first()).map(|it| it.signature_alg_id());
        let algorithm =
            algorithm.or((signed.scheme == P521_SCHEME).then_some(alg_id::ECDSA_SHA512));
        let key = parse(der)?.key;
        match algorithm.is_some_and(|it| key.verifies(&it, message, signed.signature())) {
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
        let certificate = parse(der)?;
        if signed.scheme == P521_SCHEME && certificate.key.is(alg_id::ECDSA_P521) {
            return self.verify_tls12(message, der, signed);
        }
        let key = certificate.body.key_info.to_der().map_err(|_| CertificateError::BadEncoding)?;
        let key = SubjectPublicKeyInfoDer::from(key);
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<Certificate<'a>, Error> {
    Certificate::parse(der).map_err(|_| CertificateError::BadEncoding.into())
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
            [self.algorithms.supported_schemes(), vec![P521_SCHEME]].concat()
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
        self.verify_chain(Peer::Client, leaf, intermediates, now)?;
        Ok(ClientCertVerified::assertion())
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
        self.verify_chain(Peer::Server, leaf, intermediates, now)?;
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
            let copy = path::copy(&certificate, 0, Peer::Server)?;
            verify_server_name(&ParsedCertificate::try_from(&copy)?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}

#[cfg(test)]
mod tests {
    use rustls::internal::msgs::codec::Codec;

    use super::*;
    use crate::Store;

    /// ring cannot sign with P-521, so a root's own signature stands in for that of a handshake.
    #[test]
    fn a_peer_can_prove_a_p521_key() {
        let store = Store::parse(include_bytes!("../tests/stores/chains/p521.pem"), None).unwrap();
        let root = &store.trusted[0];
        let parts = parse(root).unwrap().signed;
        let (message, signature) = (parts.body.to_der().unwrap(), parts.signature.raw_bytes());
        let length = u16::try_from(signature.len()).unwrap().to_be_bytes();
        let encoded = [&u16::from(P521_SCHEME).to_be_bytes()[..], &length[..], signature].concat();
        let signed = DigitallySignedStruct::read_bytes(&encoded).unwrap();
        #[allow(deprecated, reason = "ring is the one cryptography provider")]
        let provider = rustls::crypto::ring::default_provider();
        let verifier = Verifier::new(store.trusted.clone(), Vec::new(), &provider).unwrap();
        for (message, is_valid) in [(&message[..], true), (&message[1..], false)] {
            assert_eq!(verifier.verify_tls12(message, root, &signed).is_ok(), is_valid);
            assert_eq!(verifier.verify_tls13(message, root, &signed).is_ok(), is_valid);
        }
    }
}
