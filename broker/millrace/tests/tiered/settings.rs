//! The restore of schemas, users, ACLs, roles, quotas and broker configs.

use std::fs;

use client::{ConfigResource, Configs};
use remote_log::{ClusterCatalog, decode_object};
use security::{AclFilter, ScramMechanism};

use super::backup::RARELY;
use super::site::{Site, finalize, objects, succeeds};
use super::tiers::*;
use crate::access::guarded::AUTHORIZER;
use crate::node::Node;
use crate::node::records::create;
use crate::security::site::stdout;

const KEY: &str = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";
/// A key that no release knows counts as a secret.
const SECRET: &str = "plugin.password=very-secret";

fn guarded(key: Option<&str>) -> Site {
    let mut site = Site::new();
    site.settings.extend([AUTHORIZER, "super.users=User:ANONYMOUS"].map(str::to_owned));
    site.settings.extend(key.map(|key| format!("{}={key}", config::SECRETS_KEY)));
    site
}

fn run(node: &Node, line: &str, input: &str) -> String {
    let words = [line.split(' ').collect(), vec!["--bootstrap", &node.address]].concat();
    stdout(crate::security::site::millrace(&words, input))
}

/// Fills a cluster of the site, backs it up and kills it.
fn lose_a_cluster(site: &Site) {
    let (node, _log) = site.start("lost");
    create(&node, "t", 1, &RARELY);
    write(&mut node.connect(), 0..3);
    for (subject, schema) in [("a", "\"int\""), ("b", "\"long\"")] {
        run(&node, &format!("schema register {subject} -"), schema);
    }
    for mechanism in ScramMechanism::ALL {
        node.client().access().set_password("alice", mechanism, "old", 4096).unwrap();
    }
    for line in [
        "acl add --allow Role:traders --producer --topic t",
        "role add traders alice bob",
        "quota set --user alice producer_byte_rate=1000 consumer_byte_rate=2000",
        "cluster config set log.retention.bytes=123456789",
        &format!("cluster config set {SECRET}"),
        "backup now",
    ] {
        run(&node, line, "");
    }
    node.kill();
}

/// The catalog of the only cluster in a site's store.
fn catalog(site: &Site) -> ClusterCatalog {
    let bytes = fs::read(site.directory().join("catalog/cluster")).unwrap();
    ClusterCatalog { written_ms: 0, ..decode_object(&bytes).unwrap() }
}

fn acls(node: &Node) -> usize {
    node.client().access().acls(&AclFilter::default()).unwrap().len()
}

#[test]
fn the_whole_cluster_comes_back_but_only_with_the_right_key() {
    let (lost, site) = (guarded(Some(KEY)), guarded(Some(KEY)));
    lose_a_cluster(&lost);
    let reveals = |bytes: &Vec<u8>| bytes.windows(11).any(|it| it == b"very-secret");
    assert!(!objects(&lost.path("bucket")).values().any(reveals));
    let (new, _log) = site.start("new");
    let (url, file) = (lost.url(), site.path("key"));
    let with_key = ["restore", &url, "--secrets-key-file", file.to_str().unwrap()];
    let other = KEY.replace('0', "1");
    for (key, words, reason) in [
        (KEY, &with_key[..2], "3 encrypted credential(s)"),
        (&other, &with_key[..], "the key does not decrypt"),
        ("a passphrase", &with_key[..], "64 hexadecimal digits"),
    ] {
        fs::write(&file, key).unwrap();
        let (is_ok, output) = millrace(&new, words);
        assert!(!is_ok && output.contains(reason), "{output}");
    }
    assert_eq!((new.client().topics().unwrap().len(), acls(&new)), (0, 0));

    fs::write(&file, format!("{KEY}\n")).unwrap();
    succeeds(&new, &with_key);
    assert_eq!(read(&new.address), [0, 1, 2]);
    assert_eq!(run(&new, "schema get --id 2", ""), "\"long\"\n");
    assert!(run(&new, "schema register c -", "\"string\"").contains("with id 3"));
    run(&new, "backup now", "");
    // Equal settings are sealed to equal bytes, so this compares the credentials too.
    assert_eq!((catalog(&site), catalog(&lost).secrets), (catalog(&lost), 3));

    run(&new, "acl remove --allow Role:traders --producer --topic t", "");
    succeeds(&new, &with_key);
    assert_eq!(acls(&new), 0, "a finished restore changes nothing");
}

#[test]
fn settings_replace_none_of_the_new_cluster_and_spare_its_other_topics() {
    let (lost, site) = (guarded(Some(KEY)), guarded(None));
    lose_a_cluster(&lost);
    let (new, _log) = site.start("new");
    new.client().access().set_password("alice", ScramMechanism::Sha512, "new", 8192).unwrap();
    run(&new, "quota set --user alice producer_byte_rate=7", "");
    succeeds(&new, &["restore", &lost.url(), "--topic", "t"]);
    assert_eq!(acls(&new), 0);

    let file = site.path("lost.properties");
    fs::write(&file, format!("node.id=1\n{}", lost.settings.join("\n"))).unwrap();
    let output =
        succeeds(&new, &["restore", "--server-config", file.to_str().unwrap(), "--settings-only"]);
    for line in [
        "keep their passwords: alice",
        "producer_byte_rate=1000, because user alice has 7",
        "not restored: log.retention.bytes=123456789",
    ] {
        assert!(output.contains(line), "{output}");
    }
    let mut client = new.client();
    assert_eq!(client.access().scram_users().unwrap()["alice"], [(ScramMechanism::Sha512, 8192)]);
    assert_eq!(
        Vec::from_iter(client.access().quotas().unwrap().remove(0).limits.into_values()),
        [2000.0, 7.0]
    );
    let defaults = Configs::of(&mut client).describe(&ConfigResource::BrokerDefaults).unwrap();
    assert!(acls(&new) > 0 && defaults.iter().all(|it| it.name != "log.retention.bytes"));
}

#[test]
fn without_a_key_no_secret_is_uploaded_and_acls_need_an_authorizer() {
    let (lost, site) = (guarded(None), guarded(None));
    lose_a_cluster(&lost);
    assert_eq!(catalog(&lost).sealed, None);
    let open = Node::start(&site.path("open"), 1, &PROMPT);
    let (is_ok, output) = millrace(&open, &["restore", &lost.url()]);
    assert!(!is_ok && output.contains("--skip-settings"), "{output}");
    assert_eq!(open.client().topics().unwrap(), []);

    let (new, _log) = site.start("new");
    let output = succeeds(&new, &["restore", &lost.url()]);
    assert!(output.contains("3 credential(s) and secret config(s) were not uploaded"), "{output}");
    assert!(acls(&new) > 0 && new.client().access().scram_users().unwrap().is_empty());
    let error = Node::startup_error(&site.path("bad"), 1, &["millrace.backup.secrets.key=hunter2"]);
    assert!(error.contains("64 hexadecimal digits") && !error.contains("hunter2"), "{error}");
}

#[test]
fn lost_settings_stop_a_restore_unless_the_cluster_was_too_old_to_write_them() {
    let (lost, mut old, site) = (guarded(None), guarded(None), guarded(None));
    lose_a_cluster(&lost);
    fs::remove_file(lost.directory().join("catalog/cluster")).unwrap();
    let ((new, _log), url) = (site.start("new"), lost.url());
    for flag in ["--verify", "--allow-data-loss"] {
        let (is_ok, output) = millrace(&new, &["restore", &url, flag]);
        assert!(!is_ok && output.contains("cannot restore ACLs"), "{output}");
    }
    assert_eq!(new.client().topics().unwrap(), []);
    succeeds(&new, &["restore", &url, "--verify", "--skip-settings"]);

    old.settings.push("millrace.format.auto.finalize=false".to_owned());
    let (node, _log) = old.start("lost");
    finalize(&node, 8);
    create(&node, "t", 1, &COLD);
    write(&mut node.connect(), 0..10);
    wait_until_cold(&mut node.connect(), 10);
    old.directory();
    assert!(node.stop().success());
    let output = succeeds(&new, &["restore", &old.url(), "--verify"]);
    assert!(output.contains("writes them from format version 9 on"), "{output}");
}

/// The field `secrets` of a backup command.
fn secrets(node: &Node, command: &str) -> String {
    let report = run(node, &format!("backup {command} -o json"), "");
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    report["secrets"].as_str().unwrap().to_owned()
}

#[test]
fn a_start_without_the_key_keeps_the_secrets_and_they_are_restored_only_with_consent() {
    let (mut lost, site) = (guarded(Some(KEY)), guarded(None));
    lose_a_cluster(&lost);
    lost.settings.pop();
    for line in ["acl remove --allow Role:traders --producer --topic t", "role add traders carol"] {
        let (node, log) = lost.start("lost");
        run(&node, line, "");
        node.client().access().set_password("bob", ScramMechanism::Sha256, "new", 4096).unwrap();
        assert_eq!([secrets(&node, "now"), secrets(&node, "status")], ["stale", "stale"]);
        log.wait_for("are no longer updated");
        node.kill();
    }

    let ((new, _log), url, file) = (site.start("new"), lost.url(), site.path("key"));
    fs::write(&file, KEY).unwrap();
    let restore = ["restore", &url, "--secrets-key-file", file.to_str().unwrap()];
    for flags in [&["--verify"][..], &[]] {
        let (is_ok, output) = millrace(&new, &[&restore[..], flags].concat());
        assert!(!is_ok && output.contains("pass --allow-stale-secrets"), "{output}");
    }
    let (other, _log) = site.start("other");
    let output = succeeds(&other, &[&restore[..], &["--allow-data-loss"]].concat());
    assert!(output.contains("are skipped"), "{output}");
    assert!(other.client().access().scram_users().unwrap().is_empty());
    succeeds(&new, &["restore", &url, "--verify", "--skip-secrets"]);
    let output = succeeds(&new, &[&restore[..], &["--allow-stale-secrets"]].concat());
    assert!(output.contains("are stale"), "{output}");
    assert_eq!(Vec::from_iter(new.client().access().scram_users().unwrap().into_keys()), ["alice"]);
    assert_eq!(acls(&new), 0, "the other settings are the latest");
    assert!(run(&new, "role list", "").contains("carol"));

    lost.settings.push(format!("{}={KEY}", config::SECRETS_KEY));
    let (node, _log) = lost.start("lost");
    assert_eq!(secrets(&node, "now"), "encrypted");
    node.kill();
    let output = succeeds(&new, &[&restore[..], &["--verify"]].concat());
    assert!(output.contains("2 user(s)") && !output.contains("stale"), "{output}");
}

#[test]
fn stale_secrets_go_with_the_last_secret_of_the_cluster() {
    let mut site = guarded(Some(KEY));
    let (node, _log) = site.start("node");
    create(&node, "t", 1, &RARELY);
    run(&node, &format!("cluster config set {SECRET}"), "");
    assert_eq!(secrets(&node, "now"), "encrypted");
    node.kill();
    site.settings.pop();
    let (node, _log) = site.start("node");
    assert_eq!(secrets(&node, "now"), "stale");
    run(&node, "cluster config delete plugin.password", "");
    assert_eq!(secrets(&node, "now"), "omitted");
}

#[test]
fn status_reports_the_secrets_that_the_store_has_and_not_the_key_of_the_node() {
    let (other, site) = (guarded(Some(&KEY.replace('0', "1"))), guarded(Some(KEY)));
    lose_a_cluster(&other);
    let (node, _log) = site.start("node");
    assert_eq!(secrets(&node, "status"), "omitted");
    create(&node, "t", 1, &RARELY);
    assert_eq!(secrets(&node, "now"), "encrypted");
    let object = site.directory().join("catalog/cluster");
    let before = fs::read(&object).unwrap();
    node.client().access().set_password("bob", ScramMechanism::Sha256, "new", 4096).unwrap();
    assert_eq!(secrets(&node, "now"), "encrypted");

    // The node writes the object again only after a change.
    fs::write(&object, before).unwrap();
    assert_eq!(secrets(&node, "status"), "stale");
    fs::copy(other.directory().join("catalog/cluster"), &object).unwrap();
    assert_eq!(secrets(&node, "status"), "inconsistent");
    fs::remove_file(&object).unwrap();
    assert_eq!(secrets(&node, "status"), "omitted");
    assert_eq!(secrets(&node, "now"), "encrypted");
    fs::rename(site.path("bucket"), site.path("away")).unwrap();
    assert_eq!(secrets(&node, "status"), "unknown");
}

#[test]
fn skip_secrets_restores_the_other_settings_and_ignores_a_key() {
    let (lost, site) = (guarded(Some(KEY)), guarded(None));
    lose_a_cluster(&lost);
    let ((new, _log), file) = (site.start("new"), site.path("lost.properties"));
    fs::write(&file, format!("node.id=1\n{}", lost.settings.join("\n"))).unwrap();
    succeeds(&new, &["restore", &lost.url(), "--verify", "--skip-secrets"]);
    let output =
        succeeds(&new, &["restore", "--server-config", file.to_str().unwrap(), "--skip-secrets"]);
    assert!(output.contains("3 credential(s) and secret config(s) are skipped"), "{output}");
    assert!(acls(&new) > 0 && new.client().access().scram_users().unwrap().is_empty());
    let configs = run(&new, "cluster config list", "");
    assert!(configs.contains("123456789") && !configs.contains("plugin.password"), "{configs}");
    assert_eq!(read(&new.address), [0, 1, 2]);
}

#[test]
fn the_configs_of_a_node_come_back_only_on_request_and_without_its_drives() {
    let (lost, site) = (guarded(None), guarded(None));
    let (node, _log) = lost.start("lost");
    create(&node, "t", 1, &RARELY);
    let id = node.client().live_nodes().unwrap()[0].id;
    for setting in ["message.max.bytes=54321", "cordoned.log.dirs=*"] {
        run(&node, &format!("cluster config set --node {id} {setting}"), "");
    }
    run(&node, "backup now", "");
    node.kill();

    let ((new, _log), url) = (site.start("new"), lost.url());
    let own_configs = || {
        let all = Configs::of(&mut new.client()).describe(&ConfigResource::Broker(id)).unwrap();
        Vec::from_iter(all.into_iter().filter(|it| it.source == "node").map(|it| it.name))
    };
    let output = succeeds(&new, &["restore", &url]);
    assert!(output.contains("--node-configs restores them"), "{output}");
    assert_eq!(own_configs(), Vec::<String>::new());
    succeeds(&new, &["restore", &url, "--settings-only", "--node-configs"]);
    assert_eq!(own_configs(), ["message.max.bytes"]);
    let value = run(&new, &format!("cluster config get --node {id} message.max.bytes"), "");
    assert_eq!(value.trim(), "54321");

    let (other, _log) = Node::start_listening(&site.path("other"), 1, &["node.id=77"]);
    let output = succeeds(&other, &["restore", &url, "--settings-only", "--node-configs"]);
    assert!(output.contains(&format!("the configs of node {id}, which is down")), "{output}");
}
