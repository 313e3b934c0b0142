//! A throwaway certificate authority for `millrace dev --secure` and for tests. Keys are P-256.

use std::net::IpAddr;
use std::ops::Range;

use der::tag;
use der::write::{bits, certificate_time, element, field, integer, octets, oid, sequence};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING as P256, EcdsaKeyPair, KeyPair};

use crate::store::encode_pem;

const RANDOM: &str = "the operating system provides randomness";

/// A certificate and its private key, as PEM.
pub struct Issued {
    pub certificate: String,
    pub key: String,
}

/// A self-signed authority whose key exists only in memory.
pub struct Authority {
    name: String,
    key: EcdsaKeyPair,
    certificate: String,
}

impl Authority {
    /// An authority named `CN=name`. `validity` is in Unix seconds.
    pub fn new(name: &str, validity: Range<i64>) -> Authority {
        let (key, _) = generate_key();
        let mut authority = Authority { name: name.to_owned(), key, certificate: String::new() };
        let yes = element(tag::BOOLEAN, &[0xff]);
        let is_ca = octets(&sequence(std::slice::from_ref(&yes)));
        let signs_certificates = octets(&element(tag::BIT_STRING, &[2, 0x04]));
        let extensions = vec![
            sequence(&[oid(&[2, 5, 29, 19]), yes.clone(), is_ca]),
            sequence(&[oid(&[2, 5, 29, 15]), yes, signs_certificates]),
        ];
        authority.certificate = authority.sign(name, &authority.key, validity, extensions);
        authority
    }

    /// The authority's certificate, as PEM.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Issues a certificate for `CN=name` that is valid for these host names and addresses.
    pub fn issue(&self, name: &str, hosts: &[&str], validity: Range<i64>) -> Issued {
        let (key, pem) = generate_key();
        let encode = |host: &&str| match host.parse() {
            Ok(IpAddr::V4(address)) => element(tag::implicit(7), &address.octets()),
            Ok(IpAddr::V6(address)) => element(tag::implicit(7), &address.octets()),
            Err(_) => element(tag::implicit(2), host.as_bytes()),
        };
        let names: Vec<Vec<u8>> = hosts.iter().map(encode).collect();
        let names = sequence(&[oid(&[2, 5, 29, 17]), octets(&sequence(&names))]);
        let extensions = if hosts.is_empty() { Vec::new() } else { vec![names] };
        Issued { certificate: self.sign(name, &key, validity, extensions), key: pem }
    }

    fn sign(
        &self,
        subject: &str,
        key: &EcdsaKeyPair,
        validity: Range<i64>,
        mut extensions: Vec<Vec<u8>>,
    ) -> String {
        let random = SystemRandom::new();
        let serial = i64::from_be_bytes(ring::rand::generate(&random).expect(RANDOM).expose());
        let algorithm = sequence(&[oid(&[1, 2, 840, 10_045, 4, 3, 2])]);
        let curve =
            sequence(&[oid(&[1, 2, 840, 10_045, 2, 1]), oid(&[1, 2, 840, 10_045, 3, 1, 7])]);
        // Strict verifiers, such as Python's, require both key identifiers.
        let issuer_id = sequence(&[element(tag::implicit(0), &key_id(&self.key))]);
        extensions.push(sequence(&[oid(&[2, 5, 29, 14]), octets(&octets(&key_id(key)))]));
        extensions.push(sequence(&[oid(&[2, 5, 29, 35]), octets(&issuer_id)]));
        let signed = sequence(&[
            field(0, &integer(2)),
            integer(serial & i64::MAX | 1),
            algorithm.clone(),
            common_name(&self.name),
            sequence(&[certificate_time(validity.start), certificate_time(validity.end)]),
            common_name(subject),
            sequence(&[curve, bits(key.public_key().as_ref())]),
            field(3, &sequence(&extensions)),
        ]);
        let signature = self.key.sign(&random, &signed).expect(RANDOM);
        encode_pem("CERTIFICATE", &sequence(&[signed, algorithm, bits(signature.as_ref())]))
    }
}

fn generate_key() -> (EcdsaKeyPair, String) {
    let random = SystemRandom::new();
    let document = EcdsaKeyPair::generate_pkcs8(&P256, &random).expect(RANDOM);
    let key = EcdsaKeyPair::from_pkcs8(&P256, document.as_ref(), &random).expect("ring made it");
    (key, encode_pem("PRIVATE KEY", document.as_ref()))
}

fn key_id(key: &EcdsaKeyPair) -> Vec<u8> {
    ring::digest::digest(&ring::digest::SHA256, key.public_key().as_ref()).as_ref()[..20].to_vec()
}

fn common_name(name: &str) -> Vec<u8> {
    let attribute = sequence(&[oid(&[2, 5, 4, 3]), element(tag::UTF8_STRING, name.as_bytes())]);
    sequence(&[element(tag::SET, &attribute)])
}
