//! Generates P-256 keys and signs their certificates. [`crate::Issuer`] adds what an authority
//! needs whose key is kept in a file.

use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use der::asn1::{
    Any, BitString, GeneralizedTime, Ia5String, ObjectIdentifier, OctetString, UtcTime,
};
use der::oid::AssociatedOid;
use der::{Decode, Encode, Tag};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING as P256, EcdsaKeyPair, KeyPair};
use rustls::SignatureScheme;
use rustls::crypto::ring::sign::any_ecdsa_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{AlgorithmIdentifier, PrivateKeyDer, alg_id};
use rustls::sign::SigningKey;
use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{
    AuthorityKeyIdentifier, BasicConstraints, KeyUsage, KeyUsages, SubjectAltName,
    SubjectKeyIdentifier,
};
use x509_cert::name::{RdnSequence, RelativeDistinguishedName};
use x509_cert::serial_number::SerialNumber;
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoOwned};
use x509_cert::time::{Time, Validity};
use x509_cert::{Certificate, TbsCertificate, Version};

use crate::store::encode_pem;

const RANDOM: &str = "the operating system provides randomness";
const ENCODABLE: &str = "the names are short and the times are before the year 10000";

const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");
const EC_PUBLIC_KEY: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");
const CURVE_P256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.3.1.7");
/// One for each type of key that a key store may hold.
const SCHEMES: [(SignatureScheme, AlgorithmIdentifier); 4] = [
    (SignatureScheme::ECDSA_NISTP256_SHA256, alg_id::ECDSA_SHA256),
    (SignatureScheme::ECDSA_NISTP384_SHA384, alg_id::ECDSA_SHA384),
    (SignatureScheme::RSA_PKCS1_SHA256, alg_id::RSA_PKCS1_SHA256),
    (SignatureScheme::ED25519, alg_id::ED25519),
];

/// A certificate and its private key, as PEM.
pub struct Issued {
    pub certificate: String,
    pub key: String,
}

/// A certificate authority.
pub struct Authority {
    name: RdnSequence,
    key: Arc<dyn SigningKey>,
    key_id: Option<OctetString>,
    certificate: String,
}

impl Authority {
    /// A throwaway root named `CN=name`. `validity` is in Unix seconds.
    pub fn new(name: &str, validity: Range<i64>) -> Authority {
        Authority::generate(name, validity).0
    }

    /// A new root, and its key as PEM.
    pub(crate) fn generate(name: &str, validity: Range<i64>) -> (Authority, String) {
        let (key, pem) = generate_key();
        let encoded = PrivateKeyDer::from_pem_slice(pem.as_bytes()).expect("ring made it");
        let mut authority = Authority {
            name: common_name(name).expect(ENCODABLE),
            key: any_ecdsa_type(&encoded).expect("ring made it"),
            key_id: Some(key_id(&key).expect(ENCODABLE)),
            certificate: String::new(),
        };
        let extensions = vec![
            extension(&BasicConstraints { ca: true, path_len_constraint: None }, true),
            extension(&KeyUsage(KeyUsages::KeyCertSign.into()), true),
        ];
        let signed = authority.sign(authority.name.clone(), &key, validity, extensions);
        authority.certificate = signed.expect(ENCODABLE);
        (authority, pem)
    }

    /// An existing authority, from its key and the DER certificate of that key.
    pub(crate) fn of_key(key: Arc<dyn SigningKey>, certificate: &[u8]) -> der::Result<Authority> {
        let body = Certificate::from_der(certificate)?.tbs_certificate;
        let key_id = body.get::<SubjectKeyIdentifier>()?.map(|(_, id)| id.0);
        let certificate = encode_pem("CERTIFICATE", certificate);
        Ok(Authority { name: body.subject, key, key_id, certificate })
    }

    /// The authority's certificate, as PEM.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Issues a certificate for `CN=name` that is valid for these host names and addresses.
    pub fn issue(&self, name: &str, hosts: &[&str], validity: Range<i64>) -> Issued {
        self.issue_to(common_name(name).expect(ENCODABLE), hosts, validity, Vec::new())
    }

    pub(crate) fn issue_to(
        &self,
        subject: RdnSequence,
        hosts: &[&str],
        validity: Range<i64>,
        mut extensions: Vec<Extension>,
    ) -> Issued {
        let (key, pem) = generate_key();
        let names: Vec<GeneralName> = hosts.iter().filter_map(|host| host_name(host)).collect();
        if !names.is_empty() {
            extensions.push(extension(&SubjectAltName(names), false));
        }
        let certificate = self.sign(subject, &key, validity, extensions).expect(ENCODABLE);
        Issued { certificate, key: pem }
    }

    fn sign(
        &self,
        subject: RdnSequence,
        key: &EcdsaKeyPair,
        validity: Range<i64>,
        mut extensions: Vec<Extension>,
    ) -> der::Result<String> {
        let random = SystemRandom::new();
        let serial = u64::from_be_bytes(ring::rand::generate(&random).expect(RANDOM).expose());
        let (signer, algorithm) = SCHEMES
            .into_iter()
            .find_map(|(scheme, id)| Some((self.key.choose_scheme(&[scheme])?, id)))
            .expect("every type of key has a scheme");
        let algorithm: AlgorithmIdentifierOwned = Any::new(Tag::Sequence, algorithm.to_vec())?
            .to_der()
            .and_then(|it| Decode::from_der(&it))?;
        let curve = Some(Any::encode_from(&CURVE_P256)?);
        // Strict verifiers, such as Python's, require both key identifiers.
        extensions.push(extension(&SubjectKeyIdentifier(key_id(key)?), false));
        if let key_identifier @ Some(_) = self.key_id.clone() {
            let issuer_id = AuthorityKeyIdentifier { key_identifier, ..Default::default() };
            extensions.push(extension(&issuer_id, false));
        }
        let body = TbsCertificate {
            version: Version::V3,
            serial_number: SerialNumber::from(serial | 1),
            signature: algorithm.clone(),
            issuer: self.name.clone(),
            validity: Validity {
                not_before: time(validity.start)?,
                not_after: time(validity.end)?,
            },
            subject,
            subject_public_key_info: SubjectPublicKeyInfoOwned {
                algorithm: AlgorithmIdentifierOwned { oid: EC_PUBLIC_KEY, parameters: curve },
                subject_public_key: BitString::from_bytes(key.public_key().as_ref())?,
            },
            issuer_unique_id: None,
            subject_unique_id: None,
            extensions: Some(extensions),
        };
        let signature = signer.sign(&body.to_der()?).expect(RANDOM);
        let signature = BitString::from_bytes(&signature)?;
        let signed =
            Certificate { tbs_certificate: body, signature_algorithm: algorithm, signature };
        Ok(encode_pem("CERTIFICATE", &signed.to_der()?))
    }
}

fn generate_key() -> (EcdsaKeyPair, String) {
    let random = SystemRandom::new();
    let document = EcdsaKeyPair::generate_pkcs8(&P256, &random).expect(RANDOM);
    let key = EcdsaKeyPair::from_pkcs8(&P256, document.as_ref(), &random).expect("ring made it");
    (key, encode_pem("PRIVATE KEY", document.as_ref()))
}

fn key_id(key: &EcdsaKeyPair) -> der::Result<OctetString> {
    let digest = ring::digest::digest(&ring::digest::SHA256, key.public_key().as_ref());
    OctetString::new(&digest.as_ref()[..20])
}

pub(crate) fn extension<T: AssociatedOid + Encode>(value: &T, critical: bool) -> Extension {
    let extn_value = value.to_der().and_then(OctetString::new).expect(ENCODABLE);
    Extension { extn_id: T::OID, critical, extn_value }
}

/// `None` for a name that is not ASCII, which no client could ask for.
fn host_name(host: &str) -> Option<GeneralName> {
    let name = match host.parse::<IpAddr>() {
        Ok(IpAddr::V4(address)) => OctetString::new(address.octets()).map(GeneralName::IpAddress),
        Ok(IpAddr::V6(address)) => OctetString::new(address.octets()).map(GeneralName::IpAddress),
        Err(_) => Ia5String::new(host).map(GeneralName::DnsName),
    };
    name.ok()
}

pub(crate) fn common_name(name: &str) -> der::Result<RdnSequence> {
    let value = Any::new(Tag::Utf8String, name.as_bytes())?;
    let attribute = AttributeTypeAndValue { oid: COMMON_NAME, value };
    Ok(RdnSequence(vec![RelativeDistinguishedName::try_from(vec![attribute])?]))
}

/// UTCTime until 2049 and GeneralizedTime afterwards, as RFC 5280 requires.
fn time(unix_seconds: i64) -> der::Result<Time> {
    let since = Duration::from_secs(unix_seconds.max(0).cast_unsigned());
    match UtcTime::from_unix_duration(since) {
        Ok(time) => Ok(Time::UtcTime(time)),
        Err(_) => GeneralizedTime::from_unix_duration(since).map(Time::GeneralTime),
    }
}
