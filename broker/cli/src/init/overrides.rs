//! Rejects the values of `--set` that are valid for a node, but would break this cluster or leave
//! it open. What an added host inherits from an edited file is the operator's choice.

use super::node_file::{ADVERTISED, BOOTSTRAP_USERS, RACK, VOTERS};
use anyhow::{Result, bail, ensure};

/// Keys that differ between hosts, or on which the certificates and client settings depend.
const DERIVED: &[&str] = &[
    "node.id",
    "broker.id",
    "process.roles",
    "listeners",
    "listener.security.protocol.map",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "inter.broker.listener.name",
    "millrace.peer.listener",
    "millrace.quorum.standalone",
    // The second shard would take the port between nodes.
    "millrace.shard.direct.listeners",
    "ssl.keystore.location",
    "ssl.keystore.type",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
    "ssl.truststore.location",
    "ssl.truststore.type",
    "ssl.truststore.certificates",
    "ssl.principal.mapping.rules",
    "super.users",
    ADVERTISED,
    VOTERS,
    RACK,
    BOOTSTRAP_USERS,
];

/// Keys with only one secure value, and what that value ensures.
const SECURE: [(&str, &str, &str); 5] = [
    ("ssl.client.auth", "required", "nodes log in with their certificates"),
    ("ssl.endpoint.identification.algorithm", "https", "nodes verify each other's names"),
    ("millrace.peer.security.optional", "false", "nodes accept each other only with TLS"),
    ("allow.everyone.if.no.acl.found", "false", "clients need ACLs"),
    (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "clients need ACLs",
    ),
];

/// Checks one pair, for a cluster of this many hosts.
pub fn check(key: &str, value: &str, hosts: usize) -> Result<()> {
    let lower = key.to_ascii_lowercase();
    let for_nodes = lower.strip_prefix("listener.name.controller.").unwrap_or(&lower);
    ensure!(
        !DERIVED.contains(&for_nodes),
        "--set cannot change {key}, which follows from the hosts, their certificates, --racks and \
         --port; edit the written files instead"
    );
    if let Some((_, secure, purpose)) = SECURE.iter().find(|it| it.0 == for_nodes) {
        ensure!(
            value.eq_ignore_ascii_case(secure),
            "{key} must stay {secure}, so that {purpose}; leave it out"
        );
    }
    match lower.as_str() {
        "log.dir" => bail!("log.dir would have no effect; set log.dirs"),
        "sasl.enabled.mechanisms" | "listener.name.sasl_ssl.sasl.enabled.mechanisms" => ensure!(
            value.contains("SCRAM-SHA-512"),
            "the administrator logs in with SCRAM-SHA-512; add it to {key}"
        ),
        "listener.name.sasl_ssl.ssl.client.auth" => ensure!(
            !value.eq_ignore_ascii_case("required"),
            "the administrator logs in without a certificate; leave {key} out"
        ),
        // Internal topics need no check: they start with as many replicas as there are nodes.
        "default.replication.factor" | "min.insync.replicas" => ensure!(
            value.parse().ok().is_none_or(|count: i64| (1..=hosts as i64).contains(&count)),
            "{key}={value} must be at least 1 and at most the number of hosts, which is {hosts}; \
             change it with --set"
        ),
        _ => {}
    }
    Ok(())
}
