//! Runs `kafka-acls`, `kafka-configs` and `kafka-delegation-tokens` against a node with SASL and an
//! authorizer. The checks share the node: an administrator creates a user, who then gets rights.

use crate::node::{Node, fresh_folder, member};
use crate::outcome::Report;
use crate::run::Suites;
use crate::tools::{CONFIGS, Kit, TOPICS, shows};
use anyhow::{Context, Result, ensure};
use std::path::PathBuf;

const ACLS: &str = "org.apache.kafka.tools.AclCommand";
const TOKENS: &str = "org.apache.kafka.tools.DelegationTokenCommand";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

type Check = (&'static str, fn(&Secured<'_>) -> Result<()>);

const CHECKS: [Check; 5] = [
    ("configs --entity-type users, SCRAM", user),
    ("acls --add, --list", grant),
    ("delegation-tokens", tokens),
    ("acls --remove", revoke),
    ("configs, quotas", quotas),
];

pub struct Secured<'a> {
    pub node: Node,
    kit: Kit<'a>,
    /// Has a file of client properties for each login, such as `admin`.
    pub dir: PathBuf,
}

pub fn run(suites: &Suites, report: &mut Report) -> Result<()> {
    if suites.brokers.bootstrap.is_some() {
        return Ok(());
    }
    let mut secured = Secured::start(suites)?;
    secured.log_in("alice", "SCRAM-SHA-512", "username=\"alice\" password=\"alice-secret\"")?;
    for (name, check) in CHECKS {
        report.note(name, check(&secured));
        secured.node.check_alive()?;
    }
    Ok(())
}

impl<'a> Secured<'a> {
    /// Starts a node on which `admin` is a super user. Kafka reads the same properties.
    pub fn start(suites: &'a Suites) -> Result<Secured<'a>> {
        const ADMIN: &str = "username=\"admin\" password=\"admin-secret\"";
        // Kafka's controller listener is plaintext, so its own requests are anonymous.
        let properties = format!(
            "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT\n\
             inter.broker.listener.name=PLAINTEXT\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
             sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512\n\
             listener.name.plaintext.plain.sasl.jaas.config={PLAIN} {ADMIN} \
             user_admin=\"admin-secret\";\n\
             listener.name.plaintext.scram-sha-512.sasl.jaas.config={SCRAM};\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users=User:admin;User:ANONYMOUS\ndelegation.token.secret.key=token-secret\n"
        );
        let (brokers, dir) = (&suites.brokers, fresh_folder()?);
        let node = brokers.start_with(brokers.kind, member(1, dir.clone())?, &properties)?;
        let kit = Kit { suites, bootstrap: node.bootstrap.clone(), data: node.data.clone() };
        let secured = Secured { node, kit, dir };
        secured.log_in("admin", "PLAIN", ADMIN)?;
        Ok(secured)
    }

    /// Writes the client properties with which [`Secured::run`] acts as `user`.
    fn log_in(&self, user: &str, mechanism: &str, options: &str) -> Result<()> {
        let module = if mechanism == "PLAIN" { PLAIN } else { SCRAM };
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n\
             sasl.jaas.config={module} {options};\n"
        );
        Ok(std::fs::write(self.dir.join(user), properties)?)
    }

    fn run(&self, user: &str, class: &str, line: &str) -> Result<String> {
        let file = self.dir.join(user).display().to_string();
        let args: Vec<&str> = line.split(' ').chain(["--command-config", &file]).collect();
        self.kit.tool(class, &args)
    }

    fn shows(&self, user: &str, class: &str, line: &str, expected: &[&str]) -> Result<()> {
        shows(&self.run(user, class, line)?, expected)
    }

    fn sees_orders(&self, user: &str) -> Result<bool> {
        Ok(self.run(user, TOPICS, "--list")?.lines().any(|line| line.trim() == "orders"))
    }
}

fn user(node: &Secured<'_>) -> Result<()> {
    let alice = "--entity-type users --entity-name alice";
    let add = "--alter --add-config SCRAM-SHA-512=[iterations=8192,password=alice-secret]";
    node.run("admin", CONFIGS, &format!("{add} {alice}"))?;
    node.shows("admin", CONFIGS, &format!("--describe {alice}"), &["SCRAM-SHA-512=iterations=8192"])
}

const RIGHTS: &str =
    "--allow-principal User:alice --producer --topic ord --resource-pattern-type prefixed";

fn grant(node: &Secured<'_>) -> Result<()> {
    node.run("admin", ACLS, &format!("--add {RIGHTS}"))?;
    let listed =
        ["name=ord, patternType=PREFIXED", "principal=User:alice, host=*, operation=WRITE"];
    node.shows("admin", ACLS, "--list --topic orders --resource-pattern-type match", &listed)?;
    node.shows("alice", TOPICS, "--create --topic orders", &["Created topic orders."])
}

fn tokens(node: &Secured<'_>) -> Result<()> {
    let create = "--create --max-life-time-period -1 --renewer-principal User:admin";
    let created = node.run("alice", TOKENS, create)?;
    let row = created.lines().find(|line| line.contains("User:alice")).context("no token row")?;
    let mut columns = row.split_whitespace();
    let (id, secret) = columns.next().zip(columns.next()).context("no token id and HMAC")?;
    let options = format!("username=\"{id}\" password=\"{secret}\" tokenauth=\"true\"");
    node.log_in("worker", "SCRAM-SHA-512", &options)?;
    ensure!(node.sees_orders("worker")?, "the token does not have its owner's rights");
    ensure!(node.run("worker", TOKENS, create).is_err(), "a token created another token");
    node.shows("admin", TOKENS, "--describe --owner-principal User:alice", &[id])?;
    node.run("admin", TOKENS, &format!("--renew --renew-time-period -1 --hmac {secret}"))?;
    node.run("alice", TOKENS, &format!("--expire --expiry-time-period -1 --hmac {secret}"))?;
    ensure!(node.sees_orders("worker").is_err(), "an expired token logged in");
    Ok(())
}

fn revoke(node: &Secured<'_>) -> Result<()> {
    node.run("admin", ACLS, &format!("--remove --force {RIGHTS}"))?;
    ensure!(!node.sees_orders("alice")?, "the topic is still listed");
    Ok(())
}

fn quotas(node: &Secured<'_>) -> Result<()> {
    for (entity, quota) in [
        ("users --entity-name alice --entity-type clients --entity-default", "producer_byte_rate"),
        ("ips --entity-name 10.0.0.1", "connection_creation_rate"),
    ] {
        let entity = format!("--entity-type {entity}");
        node.run("admin", CONFIGS, &format!("--alter --add-config {quota}=1024 {entity}"))?;
        node.shows("admin", CONFIGS, &format!("--describe {entity}"), &[&format!("{quota}=1024")])?;
    }
    Ok(())
}
