//! The first user of a secured cluster, and the matching settings of nodes and clients.

use base64::prelude::{BASE64_STANDARD, Engine};
use security::ScramMechanism;

use crate::{Settings, random_text, settings};

/// The name and protocol of the client listener.
pub const CLIENT_LISTENER: &str = "SASL_SSL";
const USER: &str = "admin";
const MECHANISM: ScramMechanism = ScramMechanism::Sha512;
const ITERATIONS: u32 = 4096;
/// How long a client waits for a host that has gone silent; the defaults are 30 and 60 s. Clients
/// allow a rebalance its own time. A shorter time would cut off large batches on a slow network.
const REQUEST_TIMEOUT_MS: &str = "10000";
/// Java asks no other node for the new leader while it connects to the silent one.
const CONNECT_TIMEOUT_MS: &str = "5000";

/// The super user `admin`.
pub struct Admin {
    /// Without quotes, backslashes and line ends, as from [`random_text`].
    pub password: String,
}

/// Where a client finds the authority's certificate.
#[derive(Clone, Copy)]
pub enum Trust<'a> {
    File(&'a str),
    /// In the settings themselves, which then work on any machine.
    Pem(&'a str),
}

impl Admin {
    /// The node setting that creates the user. It does not contain the password.
    pub fn bootstrap_setting(&self) -> (String, String) {
        let salt = random_text().into_bytes();
        let salted = MECHANISM.salted_password(self.password.as_bytes(), &salt, ITERATIONS);
        let [salt, salted] = [salt, salted].map(|bytes| BASE64_STANDARD.encode(bytes));
        let fields =
            format!("name={USER},iterations={ITERATIONS},salt={salt},saltedpassword={salted}");
        ("millrace.bootstrap.scram.users".to_owned(), format!("{}=[{fields}]", MECHANISM.name()))
    }

    pub fn java_settings(&self, trust: Trust<'_>) -> Settings {
        let login = format!(
            "org.apache.kafka.common.security.scram.ScramLoginModule required \
             username=\"{USER}\" password=\"{}\";",
            self.password
        );
        settings(&[
            ("security.protocol", CLIENT_LISTENER),
            ("sasl.mechanism", MECHANISM.name()),
            ("sasl.jaas.config", &login),
            ("request.timeout.ms", REQUEST_TIMEOUT_MS),
            ("socket.connection.setup.timeout.ms", CONNECT_TIMEOUT_MS),
            ("ssl.truststore.type", "PEM"),
            match trust {
                Trust::File(path) => ("ssl.truststore.location", path),
                Trust::Pem(text) => ("ssl.truststore.certificates", text),
            },
        ])
    }

    /// The lines of a file for `kcat -F`, which has no escapes and so cannot hold a certificate.
    pub fn librdkafka_text(&self, authority_path: &str) -> String {
        format!(
            "security.protocol={CLIENT_LISTENER}\nsasl.mechanism={}\nsasl.username={USER}\n\
             sasl.password={}\nssl.ca.location={authority_path}\n\
             socket.timeout.ms={REQUEST_TIMEOUT_MS}\n",
            MECHANISM.name(),
            self.password
        )
    }
}

/// The security settings of a node that has `node.pem` and `ca.pem` in `dir`. Clients log in with
/// a password, and nodes with a certificate for `CN=node_name`.
pub fn node_security(dir: &str, node_name: &str) -> Settings {
    settings(&[
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &format!("{dir}/node.pem")),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", &format!("{dir}/ca.pem")),
        // Without a listener's prefix, this key does not apply to SASL_SSL.
        ("ssl.client.auth", "required"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", &format!("User:{USER};User:CN={node_name}")),
    ])
}
