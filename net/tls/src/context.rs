//! Loaded keys and trusted certificates, and the rustls configurations made from them.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};

use crate::settings::system_certificates;
use crate::signing_key::Keys;
use crate::verifier::Verifier;
use crate::{Certificate, SettingError, Settings};

/// The result of [`Settings::load`].
pub struct Context {
    settings: Settings,
    keys: Arc<Keys>,
    /// Empty without a trust store.
    trusted: Vec<CertificateDer<'static>>,
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
}

impl Context {
    pub(crate) fn new(
        settings: Settings,
        keys: Keys,
        trusted: Vec<CertificateDer<'static>>,
    ) -> Result<Context, SettingError> {
        #[allow(deprecated, reason = "the post-quantum provider, aws-lc, takes minutes to build")]
        let mut provider = rustls::crypto::ring::default_provider();
        let suites = &mut provider.cipher_suites;
        for (key, name_of) in [
            ("ssl.enabled.protocols", protocol_name as fn(&SupportedCipherSuite) -> String),
            ("ssl.cipher.suites", suite_name),
        ] {
            let Some(setting) = settings.get(key) else { continue };
            let mut available: Vec<String> = suites.iter().map(name_of).collect();
            available.dedup();
            suites
                .retain(|suite| setting.value.split(',').any(|name| name.trim() == name_of(suite)));
            if suites.is_empty() {
                let available = available.join(", ");
                return Err(setting.error(format!("no entry is supported; use {available}")));
            }
        }
        let mut versions = vec![&TLS13, &TLS12];
        versions.retain(|version| suites.iter().any(|suite| suite.version() == *version));
        Ok(Context {
            settings,
            keys: Arc::new(keys),
            trusted,
            provider: Arc::new(provider),
            versions,
        })
    }

    /// The configuration for accepting connections. Sessions are not resumed: Kafka's connections
    /// are long-lived, and a resumed session would outlive its client certificate.
    pub fn server(&self) -> Result<Arc<ServerConfig>, SettingError> {
        if self.keys.0.is_empty() {
            let problem = "a TLS listener needs a key store; set this key, or ssl.keystore.key and \
                           ssl.keystore.certificate.chain";
            return Err(SettingError::new("ssl.keystore.location", problem));
        }
        let builder = ServerConfig::builder_with_provider(Arc::clone(&self.provider));
        let builder = builder.with_protocol_versions(&self.versions).expect("each has a suite");
        let builder = match self.client_verifier()? {
            None => builder.with_no_client_auth(),
            Some(verifier) => builder.with_client_cert_verifier(verifier),
        };
        let mut config = builder.with_cert_resolver(self.keys.clone());
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }

    /// Checks the certificates of clients; `None` if `ssl.client.auth` asks for none.
    pub fn client_verifier(&self) -> Result<Option<Arc<dyn ClientCertVerifier>>, SettingError> {
        let mode = self.settings.value("ssl.client.auth");
        let Some(mode) = mode.filter(|mode| *mode != "none") else { return Ok(None) };
        let mut verifier = self.verifier()?;
        verifier.requires_client_certificate = mode != "requested";
        Ok(Some(Arc::new(verifier)))
    }

    /// The configuration for opening connections.
    pub fn client(&self) -> Result<Arc<ClientConfig>, SettingError> {
        let verifier = self.server_verifier()?;
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&self.versions)
            .expect("each has a suite")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(self.keys.clone());
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }

    /// Checks that a peer with these settings would accept the key store at `now`, in Unix seconds:
    /// from a server at `host`, if that is known, and from a client, if it asks for a certificate.
    pub fn verify_as_peer(&self, host: Option<&str>, now: i64) -> Result<(), rustls::Error> {
        let unusable = |error: SettingError| rustls::Error::General(error.to_string());
        let mut of_servers = self.server_verifier().map_err(unusable)?;
        let of_clients = self.client_verifier().map_err(unusable)?;
        let name = host.and_then(|host| ServerName::try_from(host).ok());
        of_servers.checks_host_name &= name.is_some();
        let name = name.unwrap_or(ServerName::from(std::net::Ipv4Addr::UNSPECIFIED));
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now.max(0) as u64));
        for (leaf, issuers) in self.keys.0.iter().filter_map(|key| key.cert.split_first()) {
            of_servers.verify_server_cert(leaf, issuers, &name, &[], now)?;
            if let Some(of_clients) = &of_clients {
                of_clients.verify_client_cert(leaf, issuers, now)?;
            }
        }
        Ok(())
    }

    fn server_verifier(&self) -> Result<Verifier, SettingError> {
        let mut verifier = self.verifier()?;
        let identification = self.settings.value("ssl.endpoint.identification.algorithm");
        verifier.checks_host_name = !matches!(identification, Some("" | "none"));
        Ok(verifier)
    }

    /// Without a trust store the host's certificates are trusted, as the JVM's are in Kafka.
    fn verifier(&self) -> Result<Verifier, SettingError> {
        let trusted =
            if self.trusted.is_empty() { system_certificates() } else { self.trusted.clone() };
        let own_issuers = self.keys.0.iter().flat_map(|key| key.cert.iter().skip(1)).cloned();
        Verifier::new(trusted, own_issuers.collect(), &self.provider).map_err(|_| {
            SettingError::new(
                "ssl.truststore.location",
                "no trusted certificate; set a trust store",
            )
        })
    }

    /// The certificate of each private key.
    pub fn own_certificates(&self) -> impl Iterator<Item = Certificate<'_>> {
        self.keys.0.iter().filter_map(|key| Certificate::parse(key.cert.first()?).ok())
    }

    /// How many certificates of the trust store have no effect, because they are not strict DER.
    pub fn unusable_trusted_count(&self) -> usize {
        self.trusted.iter().filter(|encoded| Certificate::parse(encoded).is_err()).count()
    }

    /// When the first certificate of the key store's chains expires, in Unix seconds.
    pub fn key_store_expiry(&self) -> Option<i64> {
        first_expiry(self.keys.0.iter().flat_map(|key| &key.cert))
    }

    /// When the first certificate of the trust store expires, in Unix seconds.
    pub fn trust_store_expiry(&self) -> Option<i64> {
        first_expiry(self.trusted.iter())
    }
}

fn first_expiry<'a>(all: impl Iterator<Item = &'a CertificateDer<'static>>) -> Option<i64> {
    all.filter_map(|der| Some(Certificate::parse(der).ok()?.not_after)).min()
}

fn protocol_name(suite: &SupportedCipherSuite) -> String {
    if suite.version() == &TLS13 { "TLSv1.3" } else { "TLSv1.2" }.to_owned()
}

/// The IANA name, which Java uses.
fn suite_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}
