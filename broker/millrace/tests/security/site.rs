//! A directory with a certificate authority, and secured nodes and clients that trust it.

use std::ops::Range;
use std::process::{Command, Output};

use client::{Client, ClientError, Security};
use tempfile::TempDir;
use tls::Authority;

use crate::node::Node;
use crate::node::process::{CapturedLog, binary};

pub const VALID: Range<i64> = 0..4_000_000_000;
pub const PLAIN: &str = "sasl.enabled.mechanisms=PLAIN";
pub const USERS: &str = "sasl.jaas.config=PlainLoginModule required user_ada=\"right-secret\";";
pub const ADA: &str = "sasl.mechanism=PLAIN\nsasl.username=ada\nsasl.password=right-secret";

pub struct Site {
    dir: TempDir,
    pub authority: Authority,
}

impl Site {
    /// Has `ca.pem`, and `node.pem` for 127.0.0.1.
    pub fn new() -> Site {
        let site =
            Site { dir: tempfile::tempdir().unwrap(), authority: Authority::new("ca", VALID) };
        site.write("ca.pem", site.authority.certificate());
        site.issue("node.pem", "node", &["127.0.0.1", "localhost"], VALID);
        site
    }

    pub fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// Replaces a file atomically, and returns its path.
    pub fn write(&self, name: &str, text: &str) -> String {
        std::fs::write(self.path("new"), text).unwrap();
        std::fs::rename(self.path("new"), self.path(name)).unwrap();
        self.path(name)
    }

    /// Writes a key with its certificate, and returns the path.
    pub fn issue(&self, file: &str, name: &str, hosts: &[&str], validity: Range<i64>) -> String {
        let issued = self.authority.issue(name, hosts, validity);
        self.write(file, &(issued.key + &issued.certificate))
    }

    /// The command for a node with one listener named after its protocol.
    pub fn command(&self, protocol: &str, settings: &[&str]) -> Command {
        let text = format!(
            "node.id=1\nlisteners={protocol}://127.0.0.1:0\nlog.dirs={}\nmillrace.shards=2\n\
             millrace.wal.file.bytes=4194304\nssl.keystore.location={}\nssl.truststore.location={}\n\
             connection.failed.authentication.delay.ms=0\n{}\n",
            self.path("data"),
            self.path("node.pem"),
            self.path("ca.pem"),
            settings.join("\n")
        );
        let mut command = Command::new(binary());
        command.args(["start", "--config", &self.write("server.properties", &text)]);
        command
    }

    pub fn start(&self, protocol: &str, settings: &[&str]) -> (Node, CapturedLog) {
        Node::run_listening(self.command(protocol, settings))
    }

    /// The error of a start that fails.
    pub fn startup_error(&self, protocol: &str, settings: &[&str]) -> String {
        crate::node::place::sentence(crate::node::process::rejected(
            self.command(protocol, settings),
        ))
    }

    /// Client settings that trust the authority, with more lines of properties.
    pub fn security(&self, protocol: &str, more: &str) -> Security {
        let text = format!(
            "security.protocol={protocol}\nssl.ca.location={}\n{more}",
            self.path("ca.pem")
        );
        let properties = config::parse_properties(&text).unwrap().into_iter();
        Security::from_properties(&properties.map(|it| (it.key, it.value)).collect()).unwrap()
    }

    pub fn connect(&self, node: &Node, protocol: &str, more: &str) -> Result<Client, ClientError> {
        Client::connect_with(&node.address, &self.security(protocol, more))
    }
}

/// Runs a client command of the binary with this standard input.
pub fn millrace(words: &[&str], input: &str) -> Output {
    use std::io::Write;
    use std::process::Stdio;
    let mut command = Command::new(binary());
    command.args(words).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    child.wait_with_output().unwrap()
}

/// The standard output of a command that must succeed.
pub fn stdout(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}
