//! PKCS12 key stores (RFC 7292) with password integrity and password privacy.

use der::{Reader, tag};
use pkcs12::kdf::Pkcs12KeyType;
use ring::hmac;
use rustls::pki_types::PrivateKeyDer;
use sha1::Sha1;
use sha2::{Sha256, Sha384, Sha512};

use super::contents::{Store, StoreError, StoredKey};
use super::password_encryption::{decrypt, iterations, pkcs12_key};

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const SHROUDED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
/// The attribute with which `keytool` marks a trusted certificate.
const JAVA_TRUSTED: &str = "2.16.840.1.113894.746875.1.1";

/// Without a password the MAC is not checked, as in Java.
pub(super) fn parse(bytes: &[u8], password: Option<&str>) -> Result<Store, StoreError> {
    let mut pfx = Reader::new(bytes).sequence()?;
    let _version = pfx.integer()?;
    let mut content = pfx.sequence()?;
    if content.oid()? != DATA {
        return Err(StoreError::Malformed);
    }
    let safes = content.field(0)?.octets()?;
    if let (Some(mac), Some(password)) = (pfx.optional(tag::SEQUENCE)?, password) {
        verify_mac(mac, safes, password)?;
    }
    let (mut safes, mut store) = (Reader::new(safes).sequence()?, Store::default());
    while !safes.is_empty() {
        let mut safe = safes.sequence()?;
        match safe.oid()?.as_str() {
            DATA => read_bags(safe.field(0)?.octets()?, &mut store)?,
            ENCRYPTED_DATA => {
                let mut encrypted = safe.field(0)?.sequence()?;
                let _version = encrypted.integer()?;
                let mut info = encrypted.sequence()?;
                let (_type, algorithm) = (info.oid()?, info.sequence()?);
                let ciphertext = info.bytes(tag::implicit(0))?;
                let bags = decrypt(algorithm, ciphertext, password.unwrap_or_default())?;
                read_bags(&bags.ok_or(StoreError::StorePassword)?, &mut store)?;
            }
            _ => return Err(StoreError::Malformed),
        }
    }
    // OpenSSL marks no certificate as trusted.
    if store.trusted.is_empty() {
        store.trusted = store.certificates.clone();
    }
    Ok(store)
}

fn verify_mac(mut mac: Reader<'_>, content: &[u8], password: &str) -> Result<(), StoreError> {
    let mut info = mac.sequence()?;
    let (algorithm, derive): (_, fn(_, _, _, _, _) -> _) = match info.sequence()?.oid()?.as_str() {
        "1.3.14.3.2.26" => (hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, pkcs12_key::<Sha1>),
        "2.16.840.1.101.3.4.2.1" => (hmac::HMAC_SHA256, pkcs12_key::<Sha256>),
        "2.16.840.1.101.3.4.2.2" => (hmac::HMAC_SHA384, pkcs12_key::<Sha384>),
        "2.16.840.1.101.3.4.2.3" => (hmac::HMAC_SHA512, pkcs12_key::<Sha512>),
        other => return Err(StoreError::Algorithm(format!("the MAC algorithm {other}"))),
    };
    let (expected, salt) = (info.octets()?, mac.octets()?);
    let rounds = iterations(if mac.is_empty() { 1 } else { mac.integer()? })?;
    let key_bytes = algorithm.digest_algorithm().output_len();
    let key = derive(Pkcs12KeyType::Mac, password, salt, rounds, key_bytes);
    hmac::verify(&hmac::Key::new(algorithm, &key), content, expected)
        .map_err(|_| StoreError::StorePassword)
}

fn read_bags(bytes: &[u8], store: &mut Store) -> Result<(), StoreError> {
    let mut bags = Reader::new(bytes).sequence()?;
    while !bags.is_empty() {
        let mut bag = bags.sequence()?;
        let (kind, mut value) = (bag.oid()?, bag.field(0)?);
        match kind.as_str() {
            KEY_BAG => {
                let key = PrivateKeyDer::Pkcs8(value.rest().to_vec().into());
                store.keys.push(StoredKey::Plain(key));
            }
            SHROUDED_KEY_BAG => store.keys.push(StoredKey::Encrypted(value.rest().to_vec())),
            CERTIFICATE_BAG => {
                let mut is_trusted = false;
                let mut attributes = bag.optional(tag::SET)?.unwrap_or(Reader::new(&[]));
                while !attributes.is_empty() {
                    let name = attributes.sequence()?.oid()?;
                    is_trusted |= name == JAVA_TRUSTED || name == LOCAL_KEY_ID;
                }
                let mut certificate = value.sequence()?;
                let _type = certificate.oid()?;
                store.add_certificate(certificate.field(0)?.octets()?, is_trusted)?;
            }
            _ => {}
        }
    }
    Ok(())
}
