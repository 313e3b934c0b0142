//! Clients against a secured node: every client with SASL_SSL and SCRAM, and Java and
//! librdkafka with every mechanism and with client certificates.

use crate::args::Broker;
use crate::clients::CLIENTS;
use crate::outcome::Report;
use crate::program::Program;
use crate::run::Suites;
use crate::scenarios::has_numbers;
use crate::secured_node::{MUTUAL_TLS, SecuredNode};
use anyhow::Result;
use serde_json::json;

const SCRAM: &str = "SCRAM-SHA-512";
const RECORDS: i64 = 20;

/// kcat cannot present an OAuth token, and confluent-kafka's wheels lack GSSAPI.
fn methods(client: &str) -> &'static [&'static str] {
    match client {
        "java" => &[SCRAM, "SCRAM-SHA-256", "PLAIN", "OAUTHBEARER", "GSSAPI", MUTUAL_TLS],
        "kcat" => &[SCRAM, "SCRAM-SHA-256", "PLAIN", "GSSAPI", MUTUAL_TLS],
        "confluent-kafka" => &[SCRAM, "SCRAM-SHA-256", "PLAIN", "OAUTHBEARER", MUTUAL_TLS],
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
    secured.node.check_alive()
}

fn round_trip(program: &Program, address: &str, topic: &str) -> Result<()> {
    program.produce(address, topic, 0..RECORDS, &json!({}))?;
    has_numbers(&program.consume(address, topic, RECORDS as usize, None)?, 0..RECORDS)
}
