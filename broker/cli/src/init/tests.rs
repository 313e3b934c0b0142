//! What the command writes and rejects. `tools/deploy/clusters.py` runs the written clusters, also
//! with authorities from OpenSSL.

use super::folder;
use clap::Parser;
use config::NodeConfig;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;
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
        let dir = if line.contains("--dir") { "" } else { "--dir ~/c " };
        let line = format!("init {dir}{line}");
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

    /// The value of a key in a file.
    fn value(&self, file: &str, key: &str) -> String {
        let properties = config::parse_properties(&self.files()[file]).unwrap();
        properties.into_iter().rfind(|it| it.key == key).map(|it| it.value).unwrap_or_default()
    }

    /// The `bootstrap.servers` of the profile, of Java and of librdkafka.
    fn bootstrap(&self, dir: &str) -> [String; 3] {
        ["profile", "client", "librdkafka"]
            .map(|name| self.value(&format!("{dir}/admin/{name}.properties"), "bootstrap.servers"))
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
    for line in ["a --port 8079", "a --port 8080"] {
        Home::new().init(line).unwrap();
    }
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
fn an_added_host_inherits_the_settings_and_changes_no_other_host() {
    let home = Home::with("a b c --racks x,y,z --set log.dirs=/a,/b --alt-name lb");
    home.init("--renew c --alt-name only-c").unwrap();
    home.assert_rejects("a b c", "already exists");
    home.assert_rejects("--add d", "--racks");
    home.assert_rejects("--add d c --racks x,y", "c already has a folder");
    home.assert_rejects("--add c", "run its install.sh again");
    home.assert_rejects("--add d --racks x --node-id 2", "b already has node.id 2");
    let before = home.files();
    home.init("--add fd00::4 --racks x\nnode.id=9").unwrap();
    let (after, added) = (home.files(), home.config("fd00__4"));
    assert!(before.iter().all(|(name, text)| after[name] == *text || name.starts_with("c/admin/")));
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

#[test]
fn a_node_serves_the_console_under_its_names_and_creates_no_topic_by_itself() {
    let home = Home::with("a --name Zürich --alt-name lb");
    home.init("--add b --alt-name lb --alt-name other").unwrap();
    let value = |key| home.value("c/hosts/b/server.properties", key);
    assert_eq!(value("millrace.console.listen"), ":8080");
    assert_eq!(value("millrace.console.cluster.name"), "Zürich");
    assert_eq!(value("millrace.console.hosts"), "lb,other");
    assert_eq!(value("auto.create.topics.enable"), "false");
}

#[test]
fn clients_wait_ten_seconds_for_a_silent_host() {
    let home = Home::with("a");
    assert_eq!(home.value("c/admin/client.properties", "request.timeout.ms"), "10000");
    assert_eq!(home.value("c/admin/librdkafka.properties", "socket.timeout.ms"), "10000");
}

#[test]
fn the_client_settings_list_the_hosts_that_have_a_folder_and_keep_their_edits() {
    let home = Home::with("a b c d");
    assert_eq!(home.bootstrap("c"), ["a:9092,b:9092,c:9092,d:9092"; 3]);
    let edited = "bootstrap.servers = a:9092,\\\r\n  b:9092\r\nlinger.ms=5\r\n";
    fs::write(home.0.path().join("c/admin/client.properties"), edited).unwrap();
    home.init("--add e").unwrap();
    home.assert_rejects("--remove a x", "x has no folder");
    home.assert_rejects("--remove a b c d e", "must keep a host");
    let key_store = home.files()["c/hosts/e/node.pem"].clone();
    home.init("--remove a e").unwrap();
    assert_eq!(home.bootstrap("c"), ["b:9092,c:9092,d:9092"; 3]);
    assert_eq!(home.files_with(&key_store), ["c/removed/5/e/node.pem"]);
    home.init("--add a").unwrap();
    assert_eq!(home.config("a").node_id, 6);
    let expected = "bootstrap.servers=b:9092,c:9092,d:9092,a:9092\nlinger.ms=5\n";
    assert_eq!(home.files()["c/admin/client.properties"], expected);
    home.init("--add e --node-id 5").unwrap();
    home.init("--remove e").unwrap();
    assert_eq!(home.files_with(&key_store), ["c/removed/5/e/node.pem"]);
}

#[test]
fn a_new_site_keeps_the_trust_and_the_settings_but_not_the_nodes_of_the_lost_one() {
    let home = Home::new();
    home.init("a b c --dir ~/old --port 7000 --alt-name lb --set min.insync.replicas=2").unwrap();
    home.assert_rejects("x --from ~/old", "default.replication.factor=3 must be");
    home.assert_rejects("x --from ~/none", "has no hosts");
    let before = home.files();
    home.init("x y a --from ~/old").unwrap();
    let files = home.files();
    assert!(before.iter().all(|(name, text)| files[name] == *text));
    for name in ["ca.pem", "ca.key", "admin/client.properties", "admin/librdkafka.properties"] {
        let old = files[&format!("old/{name}")].replace("a:7000,b:7000,c:", "x:7000,y:7000,a:");
        assert_eq!(files[&format!("c/{name}")], old, "{name}");
    }
    let (new, old) = ("c/hosts/a/server.properties", "old/hosts/a/server.properties");
    assert_eq!(home.value(new, "controller.quorum.voters"), "1@x:7001,2@y:7001,3@a:7001");
    assert_eq!(home.value(new, "min.insync.replicas"), "2");
    let super_users = home.value(new, "super.users");
    assert!(super_users.starts_with("User:admin;") && super_users.split(';').count() == 2);
    assert_ne!(super_users, home.value(old, "super.users"));
    assert_eq!(home.config("a").access.bootstrap_users.len(), 1);
    assert_eq!(home.names("x"), ["lb", "x"]);
    home.init("--add z").unwrap();
}

#[test]
fn the_script_finds_the_same_data_directories_as_the_node() {
    let script = include_str!("install.sh");
    let functions = &script[script.find("value() {").unwrap()..script.find("[ \"$(id").unwrap()];
    let (home, text) = (Home::new(), "log.dirs=/a,/b\nnode.id=1\n");
    let utf16 = Vec::from_iter(format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16());
    let variants = [
        text,
        "node.id=1\rlog.dirs=/a,/b\rnum.partitions=1\r",
        "\u{feff}log.dirs : /a , /b \r\nnode.id=1\r\n",
        "node.id=1\n\tlog.dirs\t/a,\\\r\n  /b",
        "node.id=1\nlog.dirs=/old\n# log.dirs=/x \\\nlog.dirs=/a,/b\nlog.dir=/other\n",
        "node.id=1\nlog.dir=/a,/b\n",
    ];
    let variants = variants.iter().map(|it| it.as_bytes().to_vec());
    for bytes in variants.chain([utf16.iter().flat_map(|it| it.to_le_bytes()).collect()]) {
        let (path, text) = (home.0.path().join("file"), config::decode_properties(&bytes));
        fs::write(&path, bytes).unwrap();
        let line = format!("set -euf\n{functions}data_dirs \"$0\"");
        let output = Command::new("sh").args(["-c", &line]).arg(path).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), "/a\n/b\n", "{text:?}");
        let dirs = NodeConfig::from_properties(&text).unwrap().0.drives.dirs;
        assert_eq!(dirs, ["/a", "/b"].map(PathBuf::from), "{text:?}");
    }
}
