//! `check` and `start` agree about a data directory with files that the user may not use.

use std::fs::{self, Permissions};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::node::Node;
use crate::node::place::sentence;
use crate::node::process::{binary, rejected};
use crate::node::records::create;
use crate::node::requests::{batch, produce};

const NOBODY: u32 = 65534;
const BY_DATA: [&str; 2] = ["--data", "data"];
const BY_CONFIG: [&str; 2] = ["--config", "server.properties"];

/// A stopped node with one record. Root may use any file, so its commands run as `nobody`.
struct Site {
    dir: TempDir,
    is_root: bool,
    /// Run through its descriptor, because `nobody` cannot reach a build in root's home directory.
    binary: fs::File,
}

impl Site {
    fn new(log_dirs: &str) -> Option<Site> {
        let site = Site {
            dir: tempfile::tempdir().unwrap(),
            is_root: rustix::process::geteuid().is_root(),
            binary: fs::File::open(binary()).unwrap(),
        };
        let keys = "node.id=1\nlisteners=PLAINTEXT://127.0.0.1:0\nmillrace.shards=1";
        let file = site.dir.path().join("server.properties");
        fs::write(&file, format!("{keys}\nlog.dirs={log_dirs}\n")).unwrap();
        if site.is_root {
            chown(site.dir.path(), Some(NOBODY), None).unwrap();
            chown(file, Some(NOBODY), None).unwrap();
        }
        if site.command("--version", &[]).output().is_err() {
            testkit::skip("the user nobody cannot run the binary");
            return None;
        }
        let node = Node::run(site.command("start", &BY_CONFIG));
        create(&node, "t", 1, &[]);
        assert_eq!(produce(&mut node.connect(), "t", [0], &batch(1, None)), [0]);
        assert!(node.stop().success());
        Some(site)
    }

    fn command(&self, name: &str, args: &[&str]) -> Command {
        let mut command = Command::new(format!("/proc/self/fd/{}", self.binary.as_raw_fd()));
        command.arg(name).args(args).current_dir(self.dir.path());
        if self.is_root {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }

    /// The texts of the findings of one level about the data.
    fn check(&self, args: &[&str], level: &str) -> Vec<String> {
        let output = self.command("check", args).args(["-o", "json"]).output().unwrap();
        let findings: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap();
        let is_fatal = findings.iter().any(|finding| finding["level"] == "FATAL");
        assert_eq!(output.status.code(), Some(i32::from(is_fatal)), "{findings:?}");
        let found = findings.iter().filter(|it| it["subject"] == "data" && it["level"] == level);
        found.map(|finding| finding["text"].as_str().unwrap().to_owned()).collect()
    }

    /// Gives a file to root or, without the right to, leaves it the `mode` of another user.
    fn deny(&self, file: &str, mode: u32) -> Denied {
        let path = self.dir.path().join(file);
        let before = path.metadata().unwrap();
        if self.is_root {
            chown(&path, Some(0), None).unwrap();
        }
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        Denied { path, before }
    }

    fn assert_rejected(&self, file: &str) {
        let message = sentence(rejected(self.command("start", &BY_CONFIG)));
        assert!(message.contains(&format!("{file}: ")), "{message}");
        assert!(message.contains(if self.is_root { "belongs to user 0" } else { "chmod" }));
        for args in [BY_DATA, BY_CONFIG] {
            assert_eq!(self.check(&args, "FATAL"), std::slice::from_ref(&message), "{args:?}");
        }
    }

    fn assert_starts_with_advice(&self, args: &[&str], file: &str) {
        assert_eq!(self.check(args, "FATAL"), [""; 0]);
        let advice = self.check(args, "advice").concat();
        assert!(advice.contains(&format!("{file}: ")), "{advice}");
        Node::run(self.command("start", &BY_CONFIG)).kill();
    }
}

/// Guard that restores the owner and mode of a file.
struct Denied {
    path: PathBuf,
    before: fs::Metadata,
}

impl Drop for Denied {
    fn drop(&mut self) {
        let _ = chown(&self.path, Some(self.before.uid()), None);
        let _ = fs::set_permissions(&self.path, self.before.permissions());
    }
}

fn wal_file(site: &Site) -> String {
    let stream = Path::new("data/.millrace/wal-0");
    let files = fs::read_dir(site.dir.path().join(stream)).unwrap();
    let mut names = files.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    stream.join(names.find(|name| name.ends_with(".wal")).unwrap()).display().to_string()
}

#[test]
fn check_and_start_name_the_same_file_that_prevents_a_start() {
    let Some(site) = Site::new("data") else { return };
    for (file, mode) in [
        ("data", 0o555),
        ("data/.lock", 0o444),
        ("data/meta.properties", 0),
        ("data/millrace-wal-streams", 0),
        ("data/.millrace", 0),
        ("data/.millrace/wal-0", 0o555),
        ("data/.millrace/wal-0/checkpoint", 0),
        (&wal_file(&site), 0o444),
    ] {
        let _denied = site.deny(file, mode);
        site.assert_rejected(file);
    }
    assert_eq!(site.check(&BY_DATA, "ok").len(), 1);
}

#[test]
fn a_file_that_a_node_starts_without_is_advice() {
    let Some(site) = Site::new("data") else { return };
    let file = "data/t-0/00000000000000000000.log";
    let _denied = site.deny(file, 0o444);
    for args in [BY_DATA, BY_CONFIG] {
        site.assert_starts_with_advice(&args, file);
    }
}

#[test]
fn a_node_with_several_drives_needs_only_one_of_them() {
    let Some(site) = Site::new("data,other") else { return };
    // The first start has created the second directory; this one locks it.
    assert!(Node::run(site.command("start", &BY_CONFIG)).stop().success());
    let _first = site.deny("data/.lock", 0o444);
    let second = site.deny("other/.lock", 0o444);
    site.assert_rejected("data/.lock");
    drop(second);
    site.assert_starts_with_advice(&BY_CONFIG, "data/.lock");
}
