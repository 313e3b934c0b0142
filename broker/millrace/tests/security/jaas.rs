//! Where a listener's passwords come from when it has a JAAS file.

use client::Connection;
use protocol::ErrorCode;

use super::site::{ADA, PLAIN, Site, USERS};
use crate::node::Node;
use crate::node::requests::{BROKER, alter};

const PROTOCOL: &str = "SASL_PLAINTEXT";

/// Writes a JAAS file with this password for `ada`, and returns the setting that names it.
fn jaas_file(site: &Site, password: &str) -> String {
    let text = format!("KafkaServer {{ PlainLoginModule required user_ada=\"{password}\"; }};");
    format!("millrace.jaas.file={}", site.write("jaas.conf", &text))
}

fn logs_in(site: &Site, node: &Node, password: &str) -> bool {
    site.connect(node, PROTOCOL, &ADA.replace("right-secret", password)).is_ok()
}

#[test]
fn a_placeholder_in_a_jaas_file_is_expanded_or_stops_the_start() {
    let site = Site::new();
    let file = jaas_file(&site, "${ada.password}");
    let error = site.startup_error(PROTOCOL, &[PLAIN, &file]);
    assert!(error.contains("user_ada names a system property"), "{error}");
    let mut command = site.command(PROTOCOL, &[PLAIN, &file]);
    command.env("KAFKA_OPTS", "-Dada.password=old -Xmx1g -Dada.password=real");
    let node = Node::run(command);
    assert!(logs_in(&site, &node, "real"));
    assert!(!logs_in(&site, &node, "${ada.password}"));
}

#[test]
fn a_placeholder_in_a_dynamic_jaas_config_is_rejected() {
    let site = Site::new();
    let (node, _log) = site.start(PROTOCOL, &[PLAIN, USERS]);
    let mut ada = Connection::open_with(&node.address, &site.security(PROTOCOL, ADA)).unwrap();
    let key = "listener.name.sasl_plaintext.plain.sasl.jaas.config";
    let mut set = |password: &str| {
        let module = format!("PlainLoginModule required user_ada=\"{password}\";");
        alter(&mut ada, BROKER, "1", key, Some(&module))
    };
    assert_eq!(set("${env:PASSWORD}"), ErrorCode::InvalidRequest);
    assert_eq!(set("plain$text"), ErrorCode::None);
}

#[test]
fn a_jaas_file_overrides_a_key_without_the_prefix_of_a_mechanism() {
    let client = "sasl.jaas.config=PlainLoginModule required username=\"a\" password=\"b\";";
    for key in [client, USERS, &format!("listener.name.sasl_plaintext.{USERS}")] {
        let site = Site::new();
        let (node, log) = site.start(PROTOCOL, &[PLAIN, key, &jaas_file(&site, "of-file")]);
        log.wait_for("has no effect beside a JAAS file");
        assert!(logs_in(&site, &node, "of-file"), "{key}");
        assert!(!logs_in(&site, &node, "right-secret"), "{key}");
    }
}

#[test]
fn a_key_without_a_prefix_applies_to_a_mechanism_that_the_jaas_file_lacks() {
    let site = Site::new();
    let path = site.write("jaas.conf", "KafkaServer { ScramLoginModule required; };");
    let (node, _log) = site.start(PROTOCOL, &[PLAIN, USERS, &format!("millrace.jaas.file={path}")]);
    assert!(logs_in(&site, &node, "right-secret"));
}
