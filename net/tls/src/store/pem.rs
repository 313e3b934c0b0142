//! PEM (RFC 7468). Line breaks are optional, because a value in a properties file has none.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use der::{Reader, SliceReader};
use rustls::pki_types::PrivateKeyDer;

use super::contents::{Store, StoreError, StoredKey};

pub(super) fn parse(bytes: &[u8]) -> Result<Store, StoreError> {
    let text = String::from_utf8_lossy(bytes);
    if !text.contains("-----BEGIN ") {
        return Err(StoreError::Malformed);
    }
    let mut store = Store::default();
    for block in text.split("-----BEGIN ").skip(1) {
        let (label, rest) = block.split_once("-----").ok_or(StoreError::Malformed)?;
        let (body, _) = rest.split_once("-----END ").ok_or(StoreError::Malformed)?;
        if body.contains("Proc-Type:") {
            return Err(StoreError::TraditionalEncryption);
        }
        let body: String = body.split_whitespace().collect();
        let der = STANDARD.decode(body).map_err(|_| StoreError::Malformed)?;
        match label {
            "CERTIFICATE" => store.add_certificate(&der, true)?,
            // OpenSSL's trust settings follow the certificate.
            "TRUSTED CERTIFICATE" => {
                store.add_certificate(SliceReader::new(&der)?.tlv_bytes().unwrap_or(&der), true)?;
            }
            "ENCRYPTED PRIVATE KEY" => store.add_key(StoredKey::Encrypted(der)),
            "PRIVATE KEY" => store.add_key(StoredKey::Plain(PrivateKeyDer::Pkcs8(der.into()))),
            "RSA PRIVATE KEY" => store.add_key(StoredKey::Plain(PrivateKeyDer::Pkcs1(der.into()))),
            "EC PRIVATE KEY" => store.add_key(StoredKey::Plain(PrivateKeyDer::Sec1(der.into()))),
            _ => {}
        }
    }
    Ok(store)
}

pub(crate) fn encode(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}
