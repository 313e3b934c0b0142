//! PKCS12 key stores (RFC 7292) with password integrity and password privacy.

use cms::content_info::ContentInfo;
use cms::encrypted_data::EncryptedData;
use der::asn1::{AnyRef, OctetStringRef};
use der::{Decode, SliceReader};
use pkcs12::cert_type::CertBag;
use pkcs12::kdf::Pkcs12KeyType;
use pkcs12::mac_data::MacData;
use pkcs12::pfx::Pfx;
use pkcs12::safe_bag::SafeBag;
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
    let Pfx { auth_safe, mac_data, .. } = Pfx::decode(&mut SliceReader::new(bytes)?)?;
    if auth_safe.content_type.to_string() != DATA {
        return Err(StoreError::Malformed);
    }
    let safes = data(&auth_safe)?;
    if let (Some(mac), Some(password)) = (&mac_data, password) {
        verify_mac(mac, safes, password)?;
    }
    let mut bags = Vec::new();
    for safe in Vec::<ContentInfo>::from_der(safes)? {
        let contents = match safe.content_type.to_string().as_str() {
            DATA => data(&safe)?.to_vec(),
            ENCRYPTED_DATA => {
                let info = safe.content.decode_as::<EncryptedData>()?.enc_content_info;
                let ciphertext = info.encrypted_content.ok_or(StoreError::Malformed)?;
                decrypt(&info.content_enc_alg, ciphertext.as_bytes(), password.unwrap_or_default())?
                    .ok_or(StoreError::StorePassword)?
            }
            _ => return Err(StoreError::Malformed),
        };
        bags.extend(Vec::<SafeBag>::from_der(&contents)?);
    }
    // A chain takes the first certificate that fits, so those of key entries go first.
    bags.sort_by_key(|bag| (!has_attribute(bag, LOCAL_KEY_ID), has_attribute(bag, JAVA_TRUSTED)));
    let mut store = Store::default();
    for bag in &bags {
        read_bag(bag, &mut store)?;
    }
    // OpenSSL marks no certificate as trusted.
    if store.trusted.is_empty() {
        store.trusted = store.certificates.clone();
    }
    Ok(store)
}

fn data(info: &ContentInfo) -> der::Result<&[u8]> {
    Ok(info.content.decode_as::<OctetStringRef<'_>>()?.as_bytes())
}

fn verify_mac(mac: &MacData, content: &[u8], password: &str) -> Result<(), StoreError> {
    let hash = mac.mac.algorithm.oid.to_string();
    let (algorithm, derive): (_, fn(_, _, _, _, _) -> _) = match hash.as_str() {
        "1.3.14.3.2.26" => (hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, pkcs12_key::<Sha1>),
        "2.16.840.1.101.3.4.2.1" => (hmac::HMAC_SHA256, pkcs12_key::<Sha256>),
        "2.16.840.1.101.3.4.2.2" => (hmac::HMAC_SHA384, pkcs12_key::<Sha384>),
        "2.16.840.1.101.3.4.2.3" => (hmac::HMAC_SHA512, pkcs12_key::<Sha512>),
        other => return Err(StoreError::Algorithm(format!("the MAC algorithm {other}"))),
    };
    let (expected, salt) = (mac.mac.digest.as_bytes(), mac.mac_salt.as_bytes());
    let rounds = iterations(mac.iterations.into())?;
    let key_bytes = algorithm.digest_algorithm().output_len();
    let key = derive(Pkcs12KeyType::Mac, password, salt, rounds, key_bytes);
    hmac::verify(&hmac::Key::new(algorithm, &key), content, expected)
        .map_err(|_| StoreError::StorePassword)
}

fn has_attribute(bag: &SafeBag, id: &str) -> bool {
    bag.bag_attributes.as_ref().is_some_and(|all| all.iter().any(|it| it.oid.to_string() == id))
}

fn read_bag(bag: &SafeBag, store: &mut Store) -> der::Result<()> {
    // `bag_value` includes its explicit tag.
    let value = AnyRef::from_der(&bag.bag_value)?.value();
    match bag.bag_id.to_string().as_str() {
        KEY_BAG => store.add_key(StoredKey::Plain(PrivateKeyDer::Pkcs8(value.to_vec().into()))),
        SHROUDED_KEY_BAG => store.add_key(StoredKey::Encrypted(value.to_vec())),
        CERTIFICATE_BAG => {
            let is_trusted = has_attribute(bag, JAVA_TRUSTED) || has_attribute(bag, LOCAL_KEY_ID);
            store.add_certificate(CertBag::from_der(value)?.cert_value.as_bytes(), is_trusted)?;
        }
        _ => {}
    }
    Ok(())
}
