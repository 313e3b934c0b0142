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
pub(super) use provisioning::CLIENT_LISTENER as LISTENER;
use provisioning::{Admin, Settings, Trust, node_security, properties_text, shell_word};

const NODE_NAME: &str = "millrace-node";
const VALIDITY_SECONDS: i64 = 800 * 86_400;

pub(super) struct DevSecurity {
    dir: PathBuf,
    admin: Admin,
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
            properties_text(&security.java_settings()),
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
            let node = authority.issue(NODE_NAME, &["localhost", "127.0.0.1"], validity);
            fs::write(dir.join("ca.pem"), authority.certificate())?;
            fs::write(dir.join("node.pem"), node.key + &node.certificate)?;
        }
        if !dir.join("password").exists() {
            fs::write(dir.join("password"), random_text())?;
        }
        let password = fs::read_to_string(dir.join("password"))?.trim().to_owned();
        let security = DevSecurity { dir, admin: Admin { password } };
        fs::write(
            security.dir.join("client.properties"),
            properties_text(&security.java_settings()),
        )?;
        let librdkafka = security.admin.librdkafka_text(&security.authority_path());
        fs::write(security.dir.join("librdkafka.properties"), librdkafka)?;
        Ok(security)
    }

    fn authority_path(&self) -> String {
        self.dir.join("ca.pem").display().to_string()
    }

    fn java_settings(&self) -> Settings {
        self.admin.java_settings(Trust::File(&self.authority_path()))
    }

    /// The user's connection settings.
    pub fn client(&self) -> Result<Security, String> {
        let properties = self.java_settings().into_iter().collect();
        Security::from_properties(&properties).map_err(|e| e.to_string())
    }

    /// The lines that a node's configuration needs besides its listeners.
    pub fn node_properties(&self) -> String {
        let mut settings = node_security(&self.dir.to_string_lossy(), NODE_NAME);
        settings.push(self.admin.bootstrap_setting());
        properties_text(&settings)
    }
}
