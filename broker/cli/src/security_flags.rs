//! The TLS and SASL flags of every client command. Flags override the properties file, which
//! replaces the security settings of a profile.

use anyhow::{Context, Result};
use clap::Args;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

const HEADING: &str = "Security";

pub type Properties = BTreeMap<String, String>;

#[derive(Args)]
pub struct SecurityFlags {
    /// A Kafka client properties file with security.protocol and the ssl.* and sasl.* keys
    #[arg(long, value_name = "FILE", env = "MILLRACE_COMMAND_CONFIG", help_heading = HEADING)]
    command_config: Option<PathBuf>,
    /// Use TLS; without --tls-ca, the host's certificate authorities are trusted
    #[arg(long, help_heading = HEADING)]
    tls: bool,
    /// Use TLS and trust the certificates in this PEM file
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    tls_ca: Option<String>,
    /// Use TLS and present the client certificate in this PEM file
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    tls_cert: Option<String>,
    /// The PEM private key of --tls-cert, if that file does not contain it
    #[arg(long, value_name = "FILE", requires = "tls_cert", help_heading = HEADING)]
    tls_key: Option<String>,
    /// PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 (the default with --sasl-user) or OAUTHBEARER
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    sasl_mechanism: Option<String>,
    /// Log in as this user
    #[arg(long, value_name = "NAME", env = "MILLRACE_SASL_USER", help_heading = HEADING)]
    sasl_user: Option<String>,
    /// The user's password; the variable keeps it out of the process list
    #[arg(long, value_name = "PASSWORD", env = "MILLRACE_SASL_PASSWORD", hide_env_values = true, help_heading = HEADING)]
    sasl_password: Option<String>,
    /// Log in with this OAuth token
    #[arg(long, value_name = "TOKEN", env = "MILLRACE_SASL_TOKEN", hide_env_values = true, help_heading = HEADING)]
    sasl_token: Option<String>,
}

/// Omits the values, which include secrets.
impl fmt::Debug for SecurityFlags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecurityFlags").finish_non_exhaustive()
    }
}

impl SecurityFlags {
    /// The client properties that result from these flags and a profile.
    pub fn apply(&self, profile: Properties) -> Result<Properties> {
        let Some(path) = &self.command_config else { return Ok(self.properties(profile)) };
        let name = || format!("--command-config {}", path.display());
        Ok(self.properties(read_properties(path).with_context(name)?))
    }

    fn properties(&self, mut properties: Properties) -> Properties {
        for (flag, replaced) in
            [(&self.tls_ca, "ssl.truststore."), (&self.tls_cert, "ssl.keystore.")]
        {
            properties.retain(|key, _| flag.is_none() || !key.starts_with(replaced));
        }
        let implied = self.sasl_user.as_ref().map(|_| "SCRAM-SHA-512".to_owned());
        let implied =
            implied.filter(|_| !properties.keys().any(|key| key.starts_with("sasl.mechanism")));
        let implied = self.sasl_token.as_ref().map(|_| "OAUTHBEARER".to_owned()).or(implied);
        let mechanism = self.sasl_mechanism.clone().or(implied);
        let written = properties.get("security.protocol").map_or("PLAINTEXT", String::as_str);
        let mut protocol = written.to_ascii_uppercase();
        if self.tls || self.tls_ca.is_some() || self.tls_cert.is_some() {
            protocol = protocol.replace("PLAINTEXT", "SSL");
        }
        if (mechanism.is_some() || self.sasl_user.is_some()) && !protocol.starts_with("SASL_") {
            protocol.insert_str(0, "SASL_");
        }
        for (key, value) in [
            ("security.protocol", &Some(protocol)),
            ("ssl.ca.location", &self.tls_ca),
            ("ssl.certificate.location", &self.tls_cert),
            ("ssl.key.location", &self.tls_key),
            ("sasl.mechanism", &mechanism),
            ("sasl.username", &self.sasl_user),
            ("sasl.password", &self.sasl_password),
            ("sasl.oauthbearer.token", &self.sasl_token),
        ] {
            properties.extend(value.clone().map(|value| (key.to_owned(), value)));
        }
        properties
    }
}

pub fn read_properties(path: &Path) -> Result<Properties> {
    let properties = config::parse_properties(&config::decode_properties(&std::fs::read(path)?))?;
    Ok(properties.into_iter().map(|it| (it.key, it.value.trim().to_owned())).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Program {
        #[command(flatten)]
        flags: SecurityFlags,
    }

    #[test]
    fn flags_add_to_the_protocol_of_the_file_and_never_weaken_it() {
        for (file, line, protocol, mechanism) in [
            ("", "", "PLAINTEXT", None),
            ("", "--tls", "SSL", None),
            ("", "--sasl-user a", "SASL_PLAINTEXT", Some("SCRAM-SHA-512")),
            ("", "--tls-ca f --sasl-token t", "SASL_SSL", Some("OAUTHBEARER")),
            ("security.protocol=ssl", "--sasl-mechanism PLAIN", "SASL_SSL", Some("PLAIN")),
            ("sasl.mechanism=PLAIN", "--sasl-user a --tls", "SASL_SSL", Some("PLAIN")),
        ] {
            let flags = Program::parse_from(format!("millrace {line}").split_whitespace()).flags;
            let file = file.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
            let merged = flags.properties(file.into_iter().collect());
            assert_eq!(merged["security.protocol"], protocol, "{line}");
            assert_eq!(merged.get("sasl.mechanism").map(String::as_str), mechanism, "{line}");
        }
    }
}
