//! The cached JSON Web Key Set of an identity provider, from a file, a URL or discovery.
//!
//! A failed refresh keeps the cached keys, so an outage of the provider blocks no login. A token
//! with an unknown key id fails, and causes an early refresh, as in Kafka. Unlike in Kafka, a node
//! starts during an outage: it has no keys then, and rejects every token until a refresh succeeds.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, RwLock};

use sasl::jaas::Module;
use sasl::oauth::{KeySet, TokenError, Validator, discovery_url, key_set_url};
use sasl::{Login, Mechanism};
use tls::{Setting, SettingError, Settings};
use tracing::{info, warn};

use crate::http_get;
use crate::scope::Scope;

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
/// The least time between two requests, whatever key ids clients send.
const EARLY_REFRESH_MS: i64 = 10_000;
const NO_PANIC: &str = "no panic while locked";

/// The key sources of a node, by key and URL.
#[derive(Default)]
pub(crate) struct KeySources(Mutex<BTreeMap<(String, String), Arc<KeySource>>>);

pub(crate) struct KeySource {
    /// Of the key set, or else of the issuer.
    pub url: Setting,
    /// The `ssl.*` options of the JAAS module, for HTTPS.
    pub tls: Settings,
    refresh_ms: i64,
    keys: RwLock<Arc<KeySet>>,
    is_outdated: AtomicBool,
    last_attempt_ms: Mutex<Option<i64>>,
}

impl KeySources {
    /// The listener's source. The first call fetches its keys.
    pub fn open(
        &self,
        scope: Scope<'_>,
        module: Option<&Module>,
    ) -> Result<Arc<KeySource>, SettingError> {
        let get = |name| scope.of_mechanism(Mechanism::OAuthBearer, name);
        let issuer = || get(ISSUER).filter(|it| http_get::is_web_url(&it.value));
        let url = get(URL).or_else(issuer).ok_or_else(|| {
            let problem = "OAUTHBEARER is enabled, and unsigned tokens are never accepted; set \
                           this key to the https: or file: URL of the provider's key set, or \
                           sasl.oauthbearer.expected.issuer to the provider's https: URL";
            SettingError::new(URL, problem)
        })?;
        let id = (url.key.clone(), url.value.clone());
        if let Some(source) = self.0.lock().expect(NO_PANIC).get(&id) {
            return Ok(Arc::clone(source));
        }
        let tls = Settings::collect(|name| {
            let key = format!("{} {name}", scope.jaas_key(Mechanism::OAuthBearer));
            Some(Setting { key, value: module?.option(name)?.to_owned() })
        });
        if url.value.starts_with("http:") {
            warn!("{} uses http; an attacker on that connection can forge tokens", url.key);
        }
        // An unusable trust store is this node's own mistake, which waiting does not correct.
        if url.value.starts_with("https:") {
            tls.load()?;
        }
        let keys = match fetch(&url, &tls) {
            Err(error) if http_get::is_web_url(&url.value) => {
                warn!(
                    "OAuth logins fail until the identity provider responds; will retry: {error}"
                );
                KeySet::default()
            }
            fetched => fetched?,
        };
        let source = Arc::new(KeySource {
            refresh_ms: Scope::number(get("sasl.oauthbearer.jwks.endpoint.refresh.ms")),
            is_outdated: AtomicBool::new(keys.is_empty()),
            keys: RwLock::new(Arc::new(keys)),
            last_attempt_ms: Mutex::new(None),
            url,
            tls,
        });
        self.0.lock().expect(NO_PANIC).insert(id, Arc::clone(&source));
        Ok(source)
    }

    /// The config keys of the sources that have never been fetched.
    pub fn missing(&self) -> Vec<String> {
        let all = self.0.lock().expect(NO_PANIC);
        all.values().filter(|it| it.keys().is_empty()).map(|it| it.url.key.clone()).collect()
    }

    /// Refreshes the sources that are due, and forgets those that no listener uses.
    pub fn refresh(&self, now_ms: i64) {
        let mut all = self.0.lock().expect(NO_PANIC);
        all.retain(|_, source| Arc::strong_count(source) > 1);
        let sources: Vec<_> = all.values().cloned().collect();
        drop(all);
        sources.iter().for_each(|source| source.refresh(now_ms));
    }
}

impl KeySource {
    pub fn validate(
        &self,
        validator: &Validator,
        token: &str,
        now_ms: i64,
    ) -> Result<Login, TokenError> {
        let login = validator.validate(token, &self.keys(), now_ms);
        if login == Err(TokenError::UnknownKey) {
            self.mark_outdated();
        }
        login
    }

    pub fn keys(&self) -> Arc<KeySet> {
        Arc::clone(&self.keys.read().expect(NO_PANIC))
    }

    /// Brings the next refresh forward.
    pub fn mark_outdated(&self) {
        self.is_outdated.store(true, Ordering::Relaxed);
    }

    /// Fetches the keys now if there are none, for a caller that has just reached the provider.
    pub fn fetch_first_keys(&self) {
        let _attempt = self.last_attempt_ms.lock().expect(NO_PANIC);
        if self.keys().is_empty() {
            self.update();
        }
    }

    /// Fetches the keys if that is due.
    pub fn refresh(&self, now_ms: i64) {
        let mut last_attempt_ms = self.last_attempt_ms.lock().expect(NO_PANIC);
        let is_early =
            self.is_outdated.load(Ordering::Relaxed) || self.url.value.starts_with("file:");
        let interval_ms =
            if is_early { self.refresh_ms.min(EARLY_REFRESH_MS) } else { self.refresh_ms };
        // The absolute value covers a wall clock that was set back.
        if (now_ms - *last_attempt_ms.get_or_insert(now_ms)).abs() < interval_ms {
            return;
        }
        *last_attempt_ms = Some(now_ms);
        self.update();
    }

    fn update(&self) {
        let fetched = fetch(&self.url, &self.tls);
        self.is_outdated.store(fetched.is_err(), Ordering::Relaxed);
        match fetched {
            Ok(keys) if keys == **self.keys.read().expect(NO_PANIC) => {}
            Ok(keys) => {
                *self.keys.write().expect(NO_PANIC) = Arc::new(keys);
                info!("loaded new OAuth signing keys from {}", self.url.key);
            }
            Err(error) => warn!("failed to refresh the OAuth signing keys; will retry: {error}"),
        }
    }
}

fn fetch(url: &Setting, tls: &Settings) -> Result<KeySet, SettingError> {
    let get = |what: &str, address: &str| {
        http_get::get(address, tls)
            .map_err(|error| url.error(format!("cannot fetch {what}: {error}")))
    };
    let document = match url.value.strip_prefix("file:") {
        Some(path) => {
            let value = path.strip_prefix("//").unwrap_or(path).to_owned();
            let bytes = Setting { key: url.key.clone(), value }.read_file()?;
            config::decode_properties(&bytes).into_bytes()
        }
        None if url.key.ends_with(ISSUER) => {
            let discovered = get("the discovery document", &discovery_url(&url.value))?;
            let address = key_set_url(&url.value, &discovered)
                .map_err(|problem| url.error(format!("invalid discovery document: {problem}")))?;
            get("the key set", &address)?
        }
        None => get("the key set", &url.value)?,
    };
    KeySet::parse(&document).map_err(|error| url.error(error))
}
