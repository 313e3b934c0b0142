//! `millrace dev --secure`: a certificate authority, a node certificate and a user, with the
//! settings for the nodes and their clients.
//!
//! The files are in `security/` below the data directory, readable only by their owner. A restart
//! on the same directory keeps them, since the user's password is already in the metadata.
#![allow(clippy::disallowed_methods, reason = "runs before the shards, in the main thread")]

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use authentication::{Authority, random_text};
use client::Security;

use super::run_node::escape;

/// The name and protocol of the client listener.
pub(super) const LISTENER: &str = "SASL_SSL";
const USER: &str = "admin";
const MECHANISM: &str = "SCRAM-SHA-512";
const VALIDITY_SECONDS: i64 = 800 * 86_400;

pub(super) struct DevSecurity {
    dir: PathBuf,
    password: String,
}

impl DevSecurity {
    /// Creates or reuses the files, and prints the client settings.
    pub fn prepare(data: &Path, port: u16) -> Result<DevSecurity, String> {
        let dir = data.join("security");
        let security = DevSecurity::write_files(&dir)
            .map_err(|error| format!("cannot write to {}: {error}", dir.display()))?;
        let dir = security.dir.display();
        super::logs::print_lines(&format!(
            "Client settings, also in {dir}/client.properties:\n\n{}\n\
             millrace topic list -b localhost:{port} --command-config {}\n\
             kcat -F {} -b localhost:{port} -L\n",
            security.java_properties(),
            shell_word(&security.dir.join("client.properties")),
            shell_word(&security.dir.join("librdkafka.properties"))
        ));
        Ok(security)
    }

    fn write_files(dir: &Path) -> io::Result<DevSecurity> {
        let dir = std::path::absolute(dir)?;
        fs::create_dir_all(dir.parent().unwrap_or(&dir))?;
        DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        if !dir.join("node.pem").exists() {
            let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() as i64;
            let validity = now - 3600..now + VALIDITY_SECONDS;
            let authority = Authority::new("Millrace development authority", validity.clone());
            let node = authority.issue("millrace-node", &["localhost", "127.0.0.1"], validity);
            fs::write(dir.join("ca.pem"), authority.certificate())?;
            fs::write(dir.join("node.pem"), node.key + &node.certificate)?;
        }
        if !dir.join("password").exists() {
            fs::write(dir.join("password"), random_text())?;
        }
        let password = fs::read_to_string(dir.join("password"))?.trim().to_owned();
        let security = DevSecurity { dir, password };
        fs::write(security.dir.join("client.properties"), security.java_properties())?;
        let librdkafka =
            security.librdkafka_settings().map(|(key, value)| format!("{key}={value}\n"));
        fs::write(security.dir.join("librdkafka.properties"), librdkafka.concat())?;
        Ok(security)
    }

    fn java_properties(&self) -> String {
        format!(
            "security.protocol={LISTENER}\nsasl.mechanism={MECHANISM}\n\
             sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
             username=\"{USER}\" password=\"{}\";\n\
             ssl.truststore.type=PEM\nssl.truststore.location={}\n",
            self.password,
            escape(&self.dir.join("ca.pem"))
        )
    }

    fn librdkafka_settings(&self) -> [(String, String); 5] {
        let authority = self.dir.join("ca.pem").display().to_string();
        [
            ("security.protocol", LISTENER),
            ("sasl.mechanism", MECHANISM),
            ("sasl.username", USER),
            ("sasl.password", &self.password),
            ("ssl.ca.location", &authority),
        ]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
    }

    /// The user's connection settings.
    pub fn client(&self) -> Result<Security, String> {
        Security::from_properties(&self.librdkafka_settings().into()).map_err(|e| e.to_string())
    }

    /// The lines that a node's configuration needs besides its listeners.
    pub fn node_properties(&self) -> String {
        format!(
            "ssl.keystore.type=PEM\nssl.keystore.location={}\n\
             ssl.truststore.type=PEM\nssl.truststore.location={}\nssl.client.auth=required\n\
             sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512\n\
             millrace.bootstrap.scram.users={MECHANISM}=[name={USER},password={}]\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users=User:{USER}\n",
            escape(&self.dir.join("node.pem")),
            escape(&self.dir.join("ca.pem")),
            self.password
        )
    }
}

/// The path as one word of a shell command, quoted if necessary.
fn shell_word(path: &Path) -> String {
    let text = path.display().to_string();
    match text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c)) {
        true => text,
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_in_a_printed_command_is_one_shell_word() {
        assert_eq!(shell_word(Path::new("/data/client.properties")), "/data/client.properties");
        assert_eq!(shell_word(Path::new("/dev dir/$x")), "'/dev dir/$x'");
        assert_eq!(shell_word(Path::new("/ada's")), r"'/ada'\''s'");
    }
}
