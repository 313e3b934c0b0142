//! The `ssl.*` keys of one listener or client, and the stores that they name.
//!
//! Kafka's keys are joined by librdkafka's three PEM file keys, which the command line uses.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::Read;
use std::path::Path;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::signing_key::Keys;
use crate::store::encode_pem;
use crate::{Context, KeyEntry, Store, StoreError};

const STORE_BYTES_MAX: u64 = 16 << 20;

const KEY_FILES: [&str; 3] =
    ["ssl.keystore.location", "ssl.key.location", "ssl.certificate.location"];
const KEY_TEXTS: [&str; 2] = ["ssl.keystore.key", "ssl.keystore.certificate.chain"];
const TRUST_FILES: [&str; 2] = ["ssl.truststore.location", "ssl.ca.location"];
const TRUST_TEXTS: [&str; 1] = ["ssl.truststore.certificates"];
const OTHER_KEYS: [&str; 7] = [
    "ssl.keystore.password",
    "ssl.key.password",
    "ssl.truststore.password",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.cipher.suites",
    "ssl.endpoint.identification.algorithm",
];
/// A key that is not inherited, and the listener's own key that names the same store.
const REPLACED_BY: [(&str, &str); 5] = [
    (TRUST_FILES[0], TRUST_TEXTS[0]),
    (TRUST_TEXTS[0], TRUST_FILES[0]),
    (KEY_FILES[0], KEY_TEXTS[0]),
    (KEY_TEXTS[0], KEY_FILES[0]),
    (KEY_TEXTS[1], KEY_FILES[0]),
];
/// Where distributions keep the host's trusted certificates.
const SYSTEM_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The decrypted keys and the certificates of the key stores.
type KeyMaterial = (Vec<KeyEntry>, Vec<CertificateDer<'static>>);

/// A configured value with the key that set it, which may have a listener prefix.
#[derive(Clone, PartialEq, Eq)]
pub struct Setting {
    pub key: String,
    pub value: String,
}

impl Setting {
    /// An error about this setting. It does not contain the value.
    pub fn error(&self, problem: impl Display) -> SettingError {
        SettingError::new(&self.key, problem)
    }

    /// An error about the file that this setting names.
    pub fn file_error(&self, problem: impl Display) -> SettingError {
        SettingError::new(&format!("{}={}", self.key, self.value), problem)
    }

    /// Reads the file that this setting names.
    pub fn read_file(&self) -> Result<Vec<u8>, SettingError> {
        read(&self.value).map_err(|cause| self.file_error(format!("cannot read the file: {cause}")))
    }
}

#[expect(clippy::disallowed_methods, reason = "stores are loaded outside the shards")]
fn read(path: &str) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match std::fs::File::open(path)?.take(STORE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 {
        0..=STORE_BYTES_MAX => Ok(bytes),
        _ => Err(std::io::ErrorKind::FileTooLarge.into()),
    }
}

/// A security setting that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {problem}")]
pub struct SettingError {
    pub key: String,
    pub problem: String,
}

impl SettingError {
    pub fn new(key: &str, problem: impl Display) -> SettingError {
        SettingError { key: key.to_owned(), problem: problem.to_string() }
    }
}

/// The TLS settings of one listener or client, by key without prefix.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Settings(BTreeMap<&'static str, Setting>);

impl Settings {
    /// Collects the settings from `lookup`, which is called with each key.
    pub fn collect(lookup: impl Fn(&str) -> Option<Setting>) -> Settings {
        let names = [&KEY_FILES[..], &KEY_TEXTS, &TRUST_FILES, &TRUST_TEXTS, &OTHER_KEYS].concat();
        Settings(names.into_iter().filter_map(|name| Some((name, lookup(name)?))).collect())
    }

    /// Collects the settings of a listener. A store of its `own` replaces the `inherited` one, even
    /// if one is a file and the other is text; other keys are inherited one by one.
    pub fn inheriting(
        own: impl Fn(&str) -> Option<Setting>,
        inherited: impl Fn(&str) -> Option<Setting>,
    ) -> Settings {
        let is_own = |name: &str| own(name).is_some_and(|setting| !setting.value.is_empty());
        let is_replaced =
            |name: &str| REPLACED_BY.iter().any(|(replaced, by)| *replaced == name && is_own(by));
        Settings::collect(|name| {
            own(name).or_else(|| inherited(name).filter(|_| !is_replaced(name)))
        })
    }

    /// The keys of a file and a text that both name the trust store.
    pub fn competing_trust_stores(&self) -> Option<[&str; 2]> {
        Some([self.get(TRUST_FILES[0])?.key.as_str(), self.get(TRUST_TEXTS[0])?.key.as_str()])
    }

    /// The files that [`Self::load`] reads.
    pub fn files(&self) -> impl Iterator<Item = &Path> {
        let names = KEY_FILES.iter().chain(&TRUST_FILES);
        names.filter_map(|name| self.get(name)).map(|setting| Path::new(&setting.value))
    }

    /// Reads and decrypts the stores. Blocks.
    pub fn load(&self) -> Result<Context, SettingError> {
        Context::new(self.clone(), self.keys()?, self.trusted()?)
    }

    /// The settings of a client with its stores as unencrypted PEM text, by key. Blocks.
    pub fn inlined(&self) -> Result<BTreeMap<String, String>, SettingError> {
        let pem = |all: &[CertificateDer<'_>]| {
            all.iter().map(|it| encode_pem("CERTIFICATE", it)).collect()
        };
        let (keys, _) = self.key_material()?;
        // Only the chains, since PEM cannot say which key another certificate belongs to.
        let certificates: Vec<_> = self.keys()?.0.iter().flat_map(|key| key.cert.clone()).collect();
        let key_pem = |key: &PrivateKeyDer<'_>| match key {
            PrivateKeyDer::Pkcs1(_) => encode_pem("RSA PRIVATE KEY", key.secret_der()),
            PrivateKeyDer::Sec1(_) => encode_pem("EC PRIVATE KEY", key.secret_der()),
            _ => encode_pem("PRIVATE KEY", key.secret_der()),
        };
        let stores: [(&str, String); 3] = [
            (KEY_TEXTS[0], keys.iter().map(|entry| key_pem(&entry.key)).collect()),
            (KEY_TEXTS[1], pem(&certificates)),
            (TRUST_TEXTS[0], pem(&self.trusted()?)),
        ];
        let options =
            ["ssl.enabled.protocols", "ssl.cipher.suites", "ssl.endpoint.identification.algorithm"];
        let options =
            options.into_iter().filter_map(|key| Some((key, self.value(key)?.to_owned())));
        let all = stores.into_iter().filter(|(_, text)| !text.is_empty()).chain(options);
        Ok(all.map(|(key, value)| (key.to_owned(), value)).collect())
    }

    /// The setting, unless it is empty.
    pub(crate) fn get(&self, name: &str) -> Option<&Setting> {
        self.0.get(name).filter(|setting| !setting.value.is_empty())
    }

    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|setting| setting.value.as_str())
    }

    /// The configured stores among `files` and `texts`, each with its label for errors.
    fn stores(
        &self,
        files: &[&str],
        texts: &[&str],
        password_key: &str,
    ) -> Result<Vec<(String, Store)>, SettingError> {
        let mut stores = Vec::new();
        for name in files.iter().chain(texts) {
            let Some(setting) = self.get(name) else { continue };
            let (label, bytes) = match files.contains(name) {
                true => (format!("{}={}", setting.key, setting.value), setting.read_file()?),
                false => (setting.key.clone(), setting.value.clone().into_bytes()),
            };
            let store = Store::parse(&bytes, self.value(password_key));
            let store = store.map_err(|error| self.explain(&label, &error, password_key))?;
            stores.push((label, store));
        }
        Ok(stores)
    }

    fn explain(&self, label: &str, error: &StoreError, password_key: &str) -> SettingError {
        let key = self.0.get(password_key).map_or(password_key, |setting| &setting.key);
        match error {
            StoreError::StorePassword | StoreError::KeyPassword => {
                SettingError::new(label, format!("{error}; check {key}"))
            }
            _ => SettingError::new(label, error),
        }
    }

    fn keys(&self) -> Result<Keys, SettingError> {
        let first =
            KEY_FILES.iter().chain(&KEY_TEXTS).find_map(|name| Some((name, self.get(name)?)));
        let Some((name, first)) = first else { return Ok(Keys::default()) };
        let (keys, certificates) = self.key_material()?;
        Keys::new(&keys, &certificates).map_err(|error| match KEY_FILES.contains(name) {
            true => first.file_error(error),
            false => first.error(error),
        })
    }

    fn key_material(&self) -> Result<KeyMaterial, SettingError> {
        let stores = self.stores(&KEY_FILES, &KEY_TEXTS, "ssl.keystore.password")?;
        let password = self.value("ssl.key.password").or(self.value("ssl.keystore.password"));
        let (mut keys, mut certificates) = (Vec::new(), Vec::new());
        for (label, store) in &stores {
            let decrypted = store.keys(password);
            keys.extend(
                decrypted.map_err(|error| self.explain(label, &error, "ssl.key.password"))?,
            );
            certificates.extend(store.certificates.iter().cloned());
        }
        Ok((keys, certificates))
    }

    fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, SettingError> {
        let mut trusted = Vec::new();
        for (label, store) in self.stores(&TRUST_FILES, &TRUST_TEXTS, "ssl.truststore.password")? {
            if store.trusted.is_empty() {
                return Err(SettingError::new(&label, StoreError::NoCertificate));
            }
            trusted.extend(store.trusted);
        }
        Ok(trusted)
    }
}

/// The host's trusted certificates, or those of the file in `SSL_CERT_FILE`.
pub(crate) fn system_certificates() -> Vec<CertificateDer<'static>> {
    let paths = std::env::var("SSL_CERT_FILE").into_iter().chain(SYSTEM_BUNDLES.map(String::from));
    let mut stores = paths.filter_map(|path| Store::parse(&read(&path).ok()?, None).ok());
    stores.next().map(|store| store.trusted).unwrap_or_default()
}
