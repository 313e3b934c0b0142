//! Key stores and trust stores: PEM, PKCS12 and JKS, with encrypted keys.

mod contents;
mod jks;
mod password_encryption;
mod pem;
mod pkcs12;

pub use contents::{KeyEntry, Store, StoreError};
pub(crate) use pem::encode as encode_pem;
