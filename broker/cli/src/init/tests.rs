//! What the command writes and rejects. `tools/deploy/clusters.py` runs the written clusters, also
//! with authorities from OpenSSL.

use super::folder;
use clap::Parser;
use config::NodeConfig;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use tls::{Identity, Issuer};

#[derive(Parser)]
struct Program {
    #[command(flatten)]
    args: super::Args,
}

/// A directory in which the cluster's folder is `c`. In a command line, `~` stands for it.
struct Home(tempfile::TempDir);

impl Home {
    fn new() -> Home {
        Home(tempfile::tempdir().unwrap())
    }

    fn with(line: &str) -> Home {
        let home = Home::new();
        home.init(line).unwrap();
        home
    }

    fn init(&self, line: &str) -> anyhow::Result<()> {
        let line = format!("init --dir ~/c {line}");
        let words = line.split(' ').map(|it| it.replace('~', self.0.path().to_str().unwrap()));
        super::command::write(&Program::try_parse_from(words)?.args).map(drop)
    }

    fn assert_rejects(&self, line: &str, reason: &str) {
        let before = self.files();
        let error = format!("{:#}", self.init(line).unwrap_err());
        assert!(error.contains(reason), "{line}: {error}");
        assert_eq!(self.files(), before, "{line}");
    }

    /// Every file, each of which must be private.
    fn files(&self) -> BTreeMap<String, String> {
        let (mut files, mut dirs) = (BTreeMap::new(), vec![self.0.path().to_owned()]);
        while let Some(dir) = dirs.pop() {
            for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
                assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "{path:?}");
                if path.is_dir() {
                    dirs.push(path);
                } else {
                    let name = path.strip_prefix(self.0.path()).unwrap().display().to_string();
                    files.insert(name, fs::read_to_string(path).unwrap());
                }
            }
        }
        files
    }

    fn files_with(&self, text: &str) -> Vec<String> {
        self.files().into_iter().filter(|it| it.1.contains(text)).map(|it| it.0).collect()
    }

    fn config(&self, host: &str) -> NodeConfig {
        let text = &self.files()[&format!("c/hosts/{host}/server.properties")];
        let (config, warnings) = NodeConfig::from_properties(text).unwrap();
        assert!(warnings.is_empty(), "{warnings:?}");
        config
    }

    fn names(&self, host: &str) -> Vec<String> {
        Identity::of_key_store(&self.files()[&format!("c/hosts/{host}/node.pem")]).unwrap().names
    }
}

#[test]
fn hosts_may_be_names_or_addresses() {
    let home = Home::with("A.Example. 10.0.0.2 [fd00:0::3] --port 7000 --alt-name lb");
    let voters = home.config("fd00__3").quorum.voters;
    let addresses: Vec<_> = voters.iter().map(|it| it.address.to_string()).collect();
    assert_eq!(addresses, ["a.example:7001", "10.0.0.2:7001", "[fd00::3]:7001"]);
    assert_eq!(home.names("fd00__3"), ["fd00::3", "lb"]);
    assert_eq!(home.files_with("=a.example:7000,10.0.0.2:7000,[fd00::3]:7000\n").len(), 3);
}

#[test]
fn the_voters_are_odd_and_survive_a_rack_if_they_can() {
    for (line, expected) in [
        ("a", &[1][..]),
        ("a b c d e f", &[1, 2, 3, 4, 5]),
        ("a b c d --racks x,x,y,z", &[1, 3, 4]),
        ("a b c d e --racks x,x,x,y,z", &[1, 4, 5]),
    ] {
        let voters = Home::with(line).config("a").quorum.voters;
        assert_eq!(voters.iter().map(|it| it.node_id).collect::<Vec<_>>(), expected, "{line}");
    }
}

#[test]
fn a_secret_is_only_where_it_is_needed_and_no_file_names_the_folder() {
    let home = Home::with("a b c d");
    let files = home.files();
    for file in ["c/ca.key", "c/hosts/a/node.pem"] {
        assert_eq!(home.files_with(files[file].lines().nth(2).unwrap()), [file]);
    }
    let mut lines = files["c/admin/librdkafka.properties"].lines();
    let password = lines.find_map(|line| line.strip_prefix("sasl.password=")).unwrap();
    assert!(home.files_with(password).iter().all(|file| file.starts_with("c/admin/")));
    assert_eq!(["c", "d"].map(|host| home.config(host).access.bootstrap_users.len()), [1, 0]);
    assert!(home.files_with(home.0.path().to_str().unwrap()).is_empty());
}

#[test]
fn bad_input_writes_nothing() {
    for (line, reason) in [
        ("a b", "two hosts"),
        ("a b A", "listed twice"),
        ("a,b,c", "one name"),
        ("../a", "one name"),
        ("a:9092", "a port"),
        ("10.0.0.256", "one IP address"),
        ("::", "cannot connect"),
        ("a b c --racks x,y", "one rack for each"),
        ("a --set log.dirs=data", "absolute"),
        ("a --set num.partitions=many", "num.partitions"),
        ("a --set num.partitons=1", "num.partitons"),
        ("a --set node.id=7", "cannot change node.id"),
        ("a --set ssl.keystore.type=JKS", "cannot change ssl.keystore.type"),
        ("a --set sasl.enabled.mechanisms=SCRAM-SHA-256", "the administrator logs in"),
        ("a --node-id 7", "--add"),
        ("a --add", "--dir"),
    ] {
        Home::new().assert_rejects(line, reason);
    }
}

#[test]
fn no_two_services_share_a_port() {
    let home = Home::new();
    home.assert_rejects("a --port 9643", "the port between nodes would both use port 9644");
    home.assert_rejects("a --port 9644", "the port for clients would both use port 9644");
    home.assert_rejects("a --set millrace.console.listen=0.0.0.0:9644", "and millrace.metrics");
    home.assert_rejects("a --set millrace.shard.direct.listeners=SASL_SSL", "cannot change");
    home.init("a --port 9643 --set millrace.metrics.listen=127.0.0.1:9700").unwrap();
    home.assert_rejects("--add b --set millrace.gateway.listen=127.0.0.1:9700", "port 9700");
    home.init("--add b --set millrace.gateway.listen=10.0.0.2:9700").unwrap();
}

#[test]
fn only_a_single_host_may_be_a_loopback_address() {
    for host in ["LocalHost.", "x.localhost", "localhost.localdomain", "127.0.1.1", "::1"] {
        Home::new().assert_rejects(&format!("a b {host}"), "other hosts cannot reach");
    }
    Home::with("localhost").assert_rejects("--add b", "cannot reach localhost");
    Home::with("a --alt-name localhost").assert_rejects("--add ::1", "cannot reach ::1");
}

#[test]
fn no_setting_turns_security_off_or_locks_the_administrator_out() {
    let home = Home::new();
    for (pair, reason) in [
        ("ssl.client.auth=none", "must stay required"),
        ("ssl.client.auth=${env:AUTH}", "must stay required"),
        ("listener.name.controller.ssl.client.auth=requested", "must stay required"),
        ("ssl.endpoint.identification.algorithm=", "must stay https"),
        ("millrace.peer.security.optional=true", "only with TLS"),
        ("authorizer.class.name=", "need ACLs"),
        ("allow.everyone.if.no.acl.found=true", "need ACLs"),
        ("listener.name.controller.ssl.truststore.location=/x", "cannot change"),
        ("listener.name.sasl_ssl.ssl.client.auth=required", "the administrator"),
        ("listener.name.sasl_ssl.sasl.enabled.mechanisms=PLAIN", "the administrator"),
    ] {
        home.assert_rejects(&format!("a --set {pair}"), reason);
    }
    home.init("a --set ssl.client.auth=required --set listener.name.http.ssl.client.auth=none")
        .unwrap();
}

#[test]
fn replicas_do_not_outnumber_the_hosts() {
    let (home, three) = (Home::new(), "--set default.replication.factor=3");
    home.assert_rejects(&format!("a {three}"), "hosts, which is 1");
    home.assert_rejects("a --set default.replication.factor=0", "at least 1");
    home.assert_rejects("a b c --set min.insync.replicas=4", "hosts, which is 3");
    home.init("a").unwrap();
    home.assert_rejects(&format!("--add b {three}"), "hosts, which is 2");
    home.init(&format!("--add b c {three}")).unwrap();
}

#[test]
fn a_failure_half_way_leaves_nothing() {
    let home = Home::new();
    let files = ["a", "a/b"].map(|name| (PathBuf::from(name), String::new()));
    assert!(folder::create(&home.0.path().join("c"), &files).is_err());
    assert_eq!(fs::read_dir(home.0.path()).unwrap().count(), 0);
}

#[test]
fn an_added_host_inherits_the_settings_and_changes_no_other_file() {
    let home = Home::with("a b c --racks x,y,z --set log.dirs=/a,/b --alt-name lb");
    home.init("--renew c --alt-name only-c").unwrap();
    home.assert_rejects("a b c", "already exists");
    home.assert_rejects("--add d", "--racks");
    home.assert_rejects("--add d c --racks x,y", "c already has a folder");
    home.assert_rejects("--add d --racks x --node-id 2", "b already has node.id 2");
    let before = home.files();
    home.init("--add fd00::4 --racks x\nnode.id=9").unwrap();
    let (after, added) = (home.files(), home.config("fd00__4"));
    assert!(before.iter().all(|(name, text)| after[name] == *text));
    assert_eq!((added.node_id, added.drives.dirs.len(), added.quorum.voters.len()), (4, 2, 3));
    assert_eq!(added.quorum.peer_advertised.unwrap().to_string(), "[fd00::4]:9093");
    assert!(added.access.bootstrap_users.is_empty());
    assert_eq!(home.names("fd00__4"), ["lb", "fd00::4"]);
}

#[test]
fn a_renewal_keeps_the_names_and_the_old_key_store() {
    let home = Home::with("a b c --alt-name 10.0.0.9");
    let before = home.files();
    home.assert_rejects("--renew a d", "d has no folder");
    home.init("--renew a --alt-name lb").unwrap();
    home.init("--renew").unwrap();
    assert_eq!(home.names("a"), ["a", "10.0.0.9", "lb"]);
    assert_eq!(home.files_with(&before["c/hosts/a/node.pem"]), ["c/replaced/1/a/node.pem"]);
    assert_eq!(home.files_with(&before["c/hosts/b/node.pem"]), ["c/replaced/2/b/node.pem"]);
}

#[test]
fn an_own_authority_is_checked_and_its_key_is_not_copied() {
    let home = Home::new();
    for name in ["own", "other"] {
        let new = Issuer::generate(name);
        let files = [("pem".into(), new.key + &new.certificate)];
        folder::create(&home.0.path().join(name), &files).unwrap();
    }
    let by = |file: &str| format!("--ca-cert ~/{file} --ca-key ~/{file}");
    home.init(&format!("a {}", by("own/pem"))).unwrap();
    assert_eq!(home.files_with("PRIVATE KEY"), ["c/hosts/a/node.pem", "other/pem", "own/pem"]);
    home.assert_rejects("--renew", "--ca-key");
    home.assert_rejects(&format!("--add b {}", by("other/pem")), "this authority's root");
    home.assert_rejects(&format!("--add b {}", by("c/hosts/a/node.pem")), "CA:TRUE");
    home.init(&format!("--renew {}", by("own/pem"))).unwrap();
}
