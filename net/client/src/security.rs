//! The TLS and SASL settings of a client, read from Kafka's client properties.

use std::collections::BTreeMap;
use std::sync::Arc;

use sasl::client::Credentials;
use sasl::scram::Hash;
use sasl::{Mechanism, jaas};
use tls::rustls::ClientConfig;
use tls::{Setting, SettingError, Settings};

use crate::transport::Transport;

type Properties = BTreeMap<String, String>;

/// How connections are secured. The default is PLAINTEXT.
#[derive(Clone, Default)]
pub struct Security {
    pub(crate) tls: Option<Arc<ClientConfig>>,
    pub(crate) credentials: Option<Credentials>,
    /// Replaces the sockets, and with them both settings above.
    pub(crate) transport: Option<Arc<dyn Transport>>,
}

impl Security {
    /// Reads `security.protocol` and the `ssl.*` and `sasl.*` keys of the Java client, and loads
    /// the stores that they name. librdkafka's `ssl.ca.location`, `ssl.certificate.location`,
    /// `ssl.key.location`, `sasl.username` and `sasl.password` work too, and `sasl.oauthbearer.token`
    /// holds an OAuth token. Other keys are ignored.
    pub fn from_properties(properties: &Properties) -> Result<Security, SettingError> {
        let protocol = properties.get("security.protocol").map(|name| name.to_ascii_uppercase());
        let (has_tls, has_sasl) = match protocol.as_deref() {
            None | Some("PLAINTEXT") => (false, false),
            Some("SSL") => (true, false),
            Some("SASL_PLAINTEXT") => (false, true),
            Some("SASL_SSL") => (true, true),
            Some(_) => {
                let problem = "use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL";
                return Err(SettingError::new("security.protocol", problem));
            }
        };
        let tls = || Settings::collect(|key| setting(properties, key)).load()?.client();
        Ok(Security {
            tls: has_tls.then(tls).transpose()?,
            credentials: has_sasl.then(|| credentials(properties)).transpose()?,
            transport: None,
        })
    }

    /// The same settings in a form that names no file, for a link to use on other hosts: stores
    /// become PEM text, and a login becomes plain keys.
    pub fn self_contained(properties: &Properties) -> Result<Properties, SettingError> {
        let Security { tls, credentials, .. } = Security::from_properties(properties)?;
        let mut all = Properties::new();
        if tls.is_some() {
            all = Settings::collect(|key| setting(properties, key)).inlined()?;
        }
        let mut set = |key: &str, value: &str| all.insert(key.to_owned(), value.to_owned());
        let login = if credentials.is_some() { "SASL_" } else { "" };
        set(
            "security.protocol",
            &format!("{login}{}", if tls.is_some() { "SSL" } else { "PLAINTEXT" }),
        );
        if let Some(credentials) = &credentials {
            set("sasl.mechanism", credentials.mechanism().name());
            if let Credentials::Scram { is_token: true, .. } = credentials {
                set("sasl.tokenauth", "true");
            }
            match credentials {
                Credentials::Plain { user, password }
                | Credentials::Scram { user, password, .. } => {
                    set("sasl.username", user);
                    set("sasl.password", password)
                }
                Credentials::Bearer { token } => set("sasl.oauthbearer.token", token),
            };
        }
        Ok(all)
    }
}

fn setting(properties: &Properties, key: &str) -> Option<Setting> {
    Some(Setting { key: key.to_owned(), value: properties.get(key)?.clone() })
}

fn credentials(properties: &Properties) -> Result<Credentials, SettingError> {
    let parse = |jaas: Setting| jaas::parse_modules(&jaas.value).map_err(|error| jaas.error(error));
    let modules = setting(properties, "sasl.jaas.config").map(parse).transpose()?;
    let option = |name: &str| modules.as_ref()?.first()?.option(name);
    let required = |name: &str| {
        let key = format!("sasl.{name}");
        let value = properties.get(&key).map(String::as_str).or_else(|| option(name));
        let problem = format!("is missing; set it, or the option `{name}` in sasl.jaas.config");
        value.map(str::to_owned).ok_or_else(|| SettingError::new(&key, problem))
    };
    let scram = |hash| {
        let is_token = option("tokenauth").is_some_and(|it| it.eq_ignore_ascii_case("true"));
        Ok(Credentials::Scram {
            hash,
            user: required("username")?,
            password: required("password")?,
            is_token,
        })
    };
    let name = properties.get("sasl.mechanism").or(properties.get("sasl.mechanisms"));
    match name.and_then(|name| Mechanism::from_name(&name.to_ascii_uppercase())) {
        Some(Mechanism::Plain) => {
            Ok(Credentials::Plain { user: required("username")?, password: required("password")? })
        }
        Some(Mechanism::ScramSha256) => scram(Hash::Sha256),
        Some(Mechanism::ScramSha512) => scram(Hash::Sha512),
        Some(Mechanism::OAuthBearer) => Ok(Credentials::Bearer { token: token(properties)? }),
        Some(Mechanism::Gssapi) | None => Err(SettingError::new(
            "sasl.mechanism",
            "this client supports PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER",
        )),
    }
}

fn token(properties: &Properties) -> Result<String, SettingError> {
    const URL: &str = "sasl.oauthbearer.token.endpoint.url";
    if let Some(token) = properties.get("sasl.oauthbearer.token") {
        return Ok(token.clone());
    }
    let problem = "this client requests no tokens; use a file: URL, or set sasl.oauthbearer.token";
    let path = properties.get(URL).and_then(|url| url.strip_prefix("file:"));
    let value = path.ok_or_else(|| SettingError::new(URL, problem))?.to_owned();
    let content = Setting { key: URL.to_owned(), value }.read_file()?;
    Ok(String::from_utf8_lossy(&content).trim_start_matches('\u{feff}').trim().to_owned())
}
