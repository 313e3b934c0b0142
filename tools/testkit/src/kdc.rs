//! An MIT Kerberos KDC for the realm `TEST`, on a loopback address and with files of its own.

use crate::skip::path_with_daemons;
use crate::{Process, poll};
use anyhow::{Context, Result, ensure};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Stops when it is dropped.
pub struct Kdc {
    dir: PathBuf,
    process: Option<Process>,
}

impl Kdc {
    /// The programs of MIT Kerberos that it runs.
    pub const PROGRAMS: [&str; 4] = ["kdb5_util", "krb5kdc", "kadmin.local", "kinit"];

    /// Writes `krb5.conf` and the database into `dir`, and waits until the KDC listens.
    pub fn start(dir: &Path, address: SocketAddr) -> Result<Kdc> {
        let home = dir.display();
        let config = format!(
            "[libdefaults]\ndefault_realm = TEST\ndns_canonicalize_hostname = false\n\
             dns_lookup_kdc = false\nrdns = false\nqualify_shortname = \"\"\n\
             [realms]\nTEST = {{\nkdc = {address}\nkdc_listen = {address}\n\
             kdc_tcp_listen = {address}\ndatabase_name = {home}/principals\n\
             key_stash_file = {home}/stash\n}}\n"
        );
        std::fs::write(dir.join("krb5.conf"), config)?;
        let mut kdc = Kdc { dir: dir.to_owned(), process: None };
        must(kdc.command("kdb5_util").args(["create", "-s", "-P", "master"]))
            .context("MIT Kerberos is needed (apt-get install krb5-kdc krb5-admin-server)")?;
        kdc.process = Some(Process::spawn(kdc.command("krb5kdc").arg("-n").stderr(Stdio::null()))?);
        poll(START_TIMEOUT, || TcpStream::connect(address).ok())
            .context("the KDC does not listen")?;
        Ok(kdc)
    }

    /// The variables that make Kerberos programs use only this KDC's files.
    pub fn environment(&self) -> [(&'static str, PathBuf); 3] {
        [("KRB5_CONFIG", "krb5.conf"), ("KRB5_KDC_PROFILE", "krb5.conf"), ("KRB5CCNAME", "tickets")]
            .map(|(name, file)| (name, self.dir.join(file)))
    }

    /// A program that uses this KDC.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env("PATH", path_with_daemons());
        command.envs(self.environment()).stdin(Stdio::null());
        command
    }

    /// Creates a principal whose key and session keys have this type, and adds it to `keytab`.
    pub fn add(&self, principal: &str, encryption: &str, keytab: &str) -> Result<()> {
        let keys = format!("{encryption}:normal");
        // Without `-p` it needs the user's name, which a user id in a container may lack.
        let admin =
            |args: &[&str]| must(self.command("kadmin.local").args(["-p", "admin"]).args(args));
        admin(&["addprinc", "-randkey", "-e", &keys, principal])?;
        admin(&["setstr", principal, "session_enctypes", encryption])?;
        admin(&["ktadd", "-k", keytab, "-e", &keys, principal])
    }

    /// Replaces the cached tickets with one for `principal`.
    pub fn log_in(&self, principal: &str, keytab: &str) -> Result<()> {
        must(self.command("kinit").args(["-k", "-t", keytab, principal]))
    }
}

fn must(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
