//! A certificate authority whose key is kept in a file: a new one, or the operator's own.
//!
//! Invariants: a node's certificate does not outlive its issuers, and has passed the checks that
//! the other nodes apply to it.

use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;

use der::Decode;
use der::asn1::ObjectIdentifier;
use rustls::CertificateError;
use rustls::pki_types::UnixTime;
use rustls::sign::CertifiedKey;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{ExtendedKeyUsage, SubjectAltName};
use x509_cert::name::Name;

use crate::authority::{common_name, extension};
use crate::signing_key::Keys;
use crate::store::encode_pem;
use crate::{
    Authority, Certificate, Context, Issued, Setting, SettingError, Settings, Store, StoreError,
    distinguished_name,
};

const AUTHORITY_DAYS: u16 = 3650;
/// A certificate is valid from this long ago, for hosts whose clocks are slow.
const BACKDATE_SECONDS: i64 = 3600;
const SERVER_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");
const CLIENT_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2");

/// Why no certificate can be issued. No message contains key material.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("a certificate is malformed")]
    Encoding(der::Error),
    #[error("the certificate of {subject} lacks basicConstraints=CA:TRUE or keyUsage=keyCertSign")]
    NotAnAuthority { subject: String },
    #[error("the certificate of {subject} has expired or is not valid yet")]
    NotValid { subject: String },
    #[error("the chain does not reach a root; append the certificate of {issuer} to the file")]
    MissingIssuer { issuer: String },
    #[error("the cluster's ca.pem does not have this authority's root")]
    Untrusted,
    #[error("other nodes would reject the certificate: {reason}")]
    Rejected { reason: String },
}

impl From<der::Error> for IssueError {
    fn from(error: der::Error) -> IssueError {
        IssueError::Encoding(error)
    }
}

impl From<SettingError> for IssueError {
    fn from(error: SettingError) -> IssueError {
        IssueError::Rejected { reason: error.problem }
    }
}

impl From<rustls::Error> for IssueError {
    fn from(error: rustls::Error) -> IssueError {
        use CertificateError::{BadSignature, Other, UnknownIssuer};
        match error {
            rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature) => {
                IssueError::Untrusted
            }
            rustls::Error::InvalidCertificate(Other(reason)) => {
                IssueError::Rejected { reason: reason.to_string() }
            }
            error => IssueError::Rejected { reason: error.to_string() },
        }
    }
}

/// The holder of a certificate.
#[derive(Clone)]
pub struct Identity {
    subject: Name,
    /// Host names and IP addresses.
    pub names: Vec<String>,
}

impl Identity {
    /// `CN=name`, without host names.
    pub fn new(name: &str) -> Result<Identity, IssueError> {
        Ok(Identity { subject: common_name(name)?, names: Vec::new() })
    }

    /// The identity in a PEM key store, whose certificate may have expired.
    pub fn of_key_store(pem: &str) -> Result<Identity, IssueError> {
        let key = certified_key(pem, None)?;
        let body = x509_cert::Certificate::from_der(&key.cert[0])?.tbs_certificate;
        let text = |name: GeneralName| match name {
            GeneralName::DnsName(name) => Some(name.to_string()),
            GeneralName::IpAddress(octets) => {
                let v4 = <[u8; 4]>::try_from(octets.as_bytes()).map(IpAddr::from);
                let v6 = <[u8; 16]>::try_from(octets.as_bytes()).map(IpAddr::from);
                v4.or(v6).ok().map(|address| address.to_string())
            }
            _ => None,
        };
        let names = body.get::<SubjectAltName>()?.into_iter().flat_map(|(_, names)| names.0);
        Ok(Identity { names: names.filter_map(text).collect(), subject: body.subject })
    }
}

/// A node's private key, its certificate and the intermediate authorities.
pub struct NodeKeyStore {
    pub pem: String,
    /// When the certificate expires, in Unix seconds.
    pub expiry: i64,
}

pub struct Issuer {
    authority: Authority,
    /// The chain below the root, as PEM.
    intermediates: String,
    root: String,
    /// When the first certificate of the chain expires, in Unix seconds.
    expiry: i64,
}

impl Issuer {
    /// The certificate and the key of a new root authority named `CN=name`.
    pub fn generate(name: &str) -> Issued {
        let (authority, key) = Authority::generate(name, validity(AUTHORITY_DAYS));
        Issued { certificate: authority.certificate().to_owned(), key }
    }

    /// Reads an authority from PEM. `certificates` has its chain up to the root, in any order.
    pub fn load(
        certificates: &str,
        key: &str,
        password: Option<&str>,
    ) -> Result<Issuer, IssueError> {
        let key = certified_key(&format!("{key}\n{certificates}"), password)?;
        let (mut expiry, mut chain) = (i64::MAX, Vec::new());
        for encoded in &key.cert {
            let certificate = Certificate::parse(encoded)?;
            let (subject, body) = (certificate.subject()?, &certificate.body);
            if !certificate.is_authority {
                return Err(IssueError::NotAnAuthority { subject });
            }
            if !(certificate.not_before..certificate.not_after).contains(&now()) {
                return Err(IssueError::NotValid { subject });
            }
            chain.push(encode_pem("CERTIFICATE", encoded));
            // OpenSSL, and so librdkafka, trusts only a chain that ends in a root.
            if chain.len() == key.cert.len() && body.issuer != body.subject {
                let issuer = distinguished_name::format(body.issuer)?;
                return Err(IssueError::MissingIssuer { issuer });
            }
            expiry = expiry.min(certificate.not_after);
        }
        let root = chain.pop().ok_or(StoreError::NoCertificate)?;
        let authority = Authority::of_key(Arc::clone(&key.key), &key.cert[0])?;
        Ok(Issuer { authority, intermediates: chain.concat(), root, expiry })
    }

    /// The root's certificate, as PEM.
    pub fn root(&self) -> &str {
        &self.root
    }

    /// Issues a key store for at most `days`, which nodes with the PEM trust store `trusted` accept.
    pub fn issue(
        &self,
        identity: &Identity,
        days: u16,
        trusted: &str,
    ) -> Result<NodeKeyStore, IssueError> {
        let Range { start, end } = validity(days);
        let expiry = end.min(self.expiry);
        let names: Vec<&str> = identity.names.iter().map(String::as_str).collect();
        let usage = extension(&ExtendedKeyUsage(vec![SERVER_AUTH, CLIENT_AUTH]), false);
        let subject = identity.subject.clone();
        let issued = self.authority.issue_to(subject, &names, start..expiry, vec![usage]);
        let pem = issued.key + &issued.certificate + &self.intermediates;
        peer_context(&pem, trusted)?.verify_as_peer(names.first().copied(), now())?;
        Ok(NodeKeyStore { pem, expiry })
    }
}

fn now() -> i64 {
    UnixTime::now().as_secs().cast_signed()
}

fn validity(days: u16) -> Range<i64> {
    now() - BACKDATE_SECONDS..now() + i64::from(days) * 86_400
}

/// Loads PEM stores as a node's peer port does.
fn peer_context(own: &str, trusted: &str) -> Result<Context, SettingError> {
    let lookup = |key: &str| {
        let value = match key {
            "ssl.keystore.key" => own,
            "ssl.truststore.certificates" => trusted,
            "ssl.client.auth" => "required",
            _ => return None,
        };
        Some(Setting { key: key.to_owned(), value: value.to_owned() })
    };
    Settings::collect(lookup).load()
}

/// The first key with its chain, which is never empty.
fn certified_key(pem: &str, password: Option<&str>) -> Result<Arc<CertifiedKey>, StoreError> {
    let store = Store::parse(pem.as_bytes(), None)?;
    let keys = Keys::new(&store.keys(password)?, &store.certificates)?;
    keys.0.into_iter().next().ok_or(StoreError::NoKey)
}
