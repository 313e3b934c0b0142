//! Clients and tools against a secured node: every client with SASL_SSL and SCRAM, and Java and
//! librdkafka with every mechanism and with client certificates.

use crate::args::Broker;
use crate::clients::{CLIENTS, java_program};
use crate::outcome::Report;
use crate::program::Program;
use crate::run::Suites;
use crate::scenarios::has_numbers;
use crate::secured_node::{MUTUAL_TLS, SecuredNode};
use crate::tools::{CONFIGS, Kit};
use anyhow::{Context, Result};
use serde_json::{Value, json};

const SCRAM: &str = "SCRAM-SHA-512";
const RECORDS: i64 = 20;
const TOKENS: &str = "org.apache.kafka.tools.DelegationTokenCommand";
const ACLS: &str = "org.apache.kafka.tools.AclCommand";

/// kcat cannot present an OAuth token, and confluent-kafka's wheels lack GSSAPI.
fn methods(client: &str) -> &'static [&'static str] {
    match client {
        "java" => &[SCRAM, "SCRAM-SHA-256", "PLAIN", "OAUTHBEARER", "GSSAPI", MUTUAL_TLS],
        "kcat" => &[SCRAM, "SCRAM-SHA-256", "PLAIN", "GSSAPI", MUTUAL_TLS],
        "confluent-kafka" => &[SCRAM, "OAUTHBEARER"],
        _ => &[SCRAM],
    }
}

pub fn run(suites: &Suites, report: &mut Report) -> Result<()> {
    // The first SCRAM user comes from a key that only Millrace has.
    if suites.brokers.kind == Broker::Kafka || suites.brokers.bootstrap.is_some() {
        return Ok(());
    }
    let mut secured = SecuredNode::start(&suites.brokers)?;
    for client in &CLIENTS {
        for method in methods(client.name) {
            let properties = if client.name == "java" {
                secured.java(method)
            } else {
                secured.librdkafka(method)
            };
            let name = format!("{} {method}", client.name);
            let program =
                client.install(&suites.cache).map(|it| secured.configure(&it, &properties));
            let topic = name.replace(' ', "-");
            report.note(
                &name,
                program.and_then(|it| round_trip(&it, secured.address(method), &topic)),
            );
        }
    }
    let kit = Kit { suites, bootstrap: secured.node.bootstrap.clone(), data: None };
    let file = format!("{}/admin.properties", secured.dir);
    std::fs::write(&file, as_file(&secured.java(SCRAM)))?;
    let tool = |class: &str, args: &str| {
        let args: Vec<&str> =
            ["--command-config", &file].into_iter().chain(args.split(' ')).collect();
        kit.tool(class, &args)
    };
    report.note("configs, acls: a new user", new_user(&secured, suites, &tool));
    report.note("delegation-tokens: login", token_login(&secured, suites, &tool));
    secured.node.check_alive()
}

fn round_trip(program: &Program, address: &str, topic: &str) -> Result<()> {
    program.produce(address, topic, 0..RECORDS, &json!({}))?;
    has_numbers(&program.consume(address, topic, RECORDS as usize, None)?, 0..RECORDS)
}

fn as_file(properties: &Value) -> String {
    let line =
        |(key, value): (&String, &Value)| format!("{key}={}\n", value.as_str().unwrap_or_default());
    properties.as_object().into_iter().flatten().map(line).collect()
}

type Tool<'a> = &'a dyn Fn(&str, &str) -> Result<String>;

/// Runs the Java client with these options of the SCRAM login module.
fn as_scram_user(secured: &SecuredNode, suites: &Suites, options: &str, topic: &str) -> Result<()> {
    let mut properties = secured.java(SCRAM);
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    properties["sasl.jaas.config"] = json!(format!("{module} required {options};"));
    let program = secured.configure(&java_program(&suites.jars), &properties);
    round_trip(&program, secured.address(SCRAM), topic)
}

fn new_user(secured: &SecuredNode, suites: &Suites, tool: Tool<'_>) -> Result<()> {
    tool(CONFIGS, &format!("--alter --user bob --add-config {SCRAM}=[password=other]"))?;
    tool(ACLS, "--add --allow-principal User:bob --operation All --topic bobs")?;
    as_scram_user(secured, suites, "username=\"bob\" password=\"other\"", "bobs")
}

fn token_login(secured: &SecuredNode, suites: &Suites, tool: Tool<'_>) -> Result<()> {
    let created = tool(TOKENS, "--create --max-life-time-period -1")?;
    let row =
        created.lines().find(|line| line.contains("User:ada")).context("no token is listed")?;
    let [id, hmac, ..] = row.split_whitespace().collect::<Vec<_>>()[..] else {
        anyhow::bail!("no token in {row}");
    };
    let options = format!("username=\"{id}\" password=\"{hmac}\" tokenauth=\"true\"");
    as_scram_user(secured, suites, &options, "by-token")
}
