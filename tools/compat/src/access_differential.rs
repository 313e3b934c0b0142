//! `--differential --acls`: compares what Apache Kafka and Millrace allow and deny, for every API.
//!
//! Both start from the same `server.properties`. The program is `differential.Access`.

use crate::args::Broker;
use crate::jars::Jars;
use crate::node::{Brokers, Node, fresh_folder, member};
use anyhow::{Context, Result};
use testkit::address::free_port;

/// At least as many as `differential.Rights` has sets of ACLs.
const USERS: usize = 100;
/// Members of the prepared groups never heartbeat, and must outlast the run.
const SESSION_MS: u32 = 3_600_000;

/// Prints the differences to standard output, and returns true if there are none.
pub fn run(brokers: &Brokers, jars: &Jars) -> Result<bool> {
    let (reference, reference_sasl) = start(brokers, Broker::Kafka)?;
    let (mut tested, tested_sasl) = start(brokers, Broker::Millrace)?;
    let mut java = jars.java("differential.Access");
    java.args([&reference.bootstrap, &reference_sasl, &tested.bootstrap, &tested_sasl]);
    let status = java.status().context("cannot start java")?;
    tested.check_alive()?;
    Ok(status.success())
}

/// Returns the node, whose anonymous clients are super users, and the address of its SASL listener.
fn start(brokers: &Brokers, kind: Broker) -> Result<(Node, String)> {
    let member = member(1, fresh_folder()?)?;
    let sasl = format!("127.0.0.1:{}", free_port()?);
    let listeners = format!("PLAINTEXT://{},SASL_PLAINTEXT://{sasl}", member.address);
    let users: String = (0..USERS).map(|number| format!(" user_user{number}=\"secret\"")).collect();
    let mut properties = format!(
        "listeners={listeners},CONTROLLER://{}\nadvertised.listeners={listeners}\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,\
         SASL_PLAINTEXT:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
         listener.name.sasl_plaintext.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required \
         user_owner=\"secret\"{users};\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS\ndelegation.token.secret.key=token-secret\n",
        member.peer
    );
    for topic in ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"] {
        properties += &format!("{topic}.num.partitions=1\n");
    }
    for protocol in ["consumer", "share", "streams"] {
        properties += &format!(
            "group.{protocol}.session.timeout.ms={SESSION_MS}\n\
             group.{protocol}.max.session.timeout.ms={SESSION_MS}\n"
        );
    }
    Ok((brokers.start_with(kind, member, &properties)?, sasl))
}
