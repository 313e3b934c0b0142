//! Brokers that are already running, named by `--bootstrap`.

use std::net::SocketAddr;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::system::System;
use crate::wire::{Admin, resolve};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// A broker key that Kafka does not have.
const MILLRACE_KEY: &str = "millrace.durability";

/// `[kafka=|millrace=]HOST:PORT`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bootstrap {
    system: Option<System>,
    host: String,
    port: u16,
}

/// A cluster whose nodes all accept connections.
#[derive(Clone, Copy, Debug)]
pub struct Remote {
    pub system: System,
    pub address: SocketAddr,
    nodes: usize,
}

impl FromStr for Bootstrap {
    type Err = String;

    fn from_str(text: &str) -> Result<Bootstrap, String> {
        let (system, address) = match text.split_once('=') {
            None => (None, text),
            Some(("kafka", address)) => (Some(System::Kafka), address),
            Some(("millrace", address)) => (Some(System::Millrace), address),
            Some((name, _)) => return Err(format!("{name:?} is neither kafka nor millrace")),
        };
        let parts = address.rsplit_once(':').filter(|(host, _)| !host.is_empty());
        let (host, port) = parts.ok_or("expected HOST:PORT")?;
        let port = port.parse().map_err(|_| format!("{port:?} is not a port"))?;
        Ok(Bootstrap { system, host: host.trim_matches(['[', ']']).to_owned(), port })
    }
}

impl Bootstrap {
    /// Checks that the cluster is reachable, is the named system, and can hold `replicas`.
    fn connect(&self, replicas: u16) -> Result<Remote> {
        let address = resolve(&self.host, self.port.into())?;
        let mut admin = Admin::connect_within(address, RESPONSE_TIMEOUT)?;
        let brokers = admin.brokers().context(
            "failed to get the list of brokers; the listener must be plaintext, without SASL",
        )?;
        let nodes = brokers.len();
        ensure!(
            nodes >= usize::from(replicas),
            "--nodes asks for {replicas} replicas, but the cluster has {nodes} node(s)"
        );
        let mut described = Ok(None);
        for (id, node) in brokers {
            let mut admin = Admin::connect_within(node, RESPONSE_TIMEOUT)
                .with_context(|| format!("node {id} is unreachable at its advertised address"))?;
            described = admin.broker_config(id, MILLRACE_KEY);
        }
        let found = described.map(|key| key.map_or(System::Kafka, |_| System::Millrace));
        let system = match (self.system, found) {
            (Some(named), Ok(found)) if named != found => {
                bail!("this is {}, not {}", found.name(), named.name())
            }
            (Some(named), _) => named,
            (None, found) => found.context("name the system: kafka=HOST:PORT or millrace=...")?,
        };
        Ok(Remote { system, address, nodes })
    }
}

impl Remote {
    /// Connects to at most one cluster per system; Kafka's comes first in the result.
    pub fn connect_all(given: &[Bootstrap], replicas: u16) -> Result<Vec<Remote>> {
        let connect = |it: &Bootstrap| {
            it.connect(replicas).with_context(|| format!("--bootstrap {}:{}", it.host, it.port))
        };
        let mut remotes = given.iter().map(connect).collect::<Result<Vec<_>>>()?;
        remotes.sort_by_key(|remote| remote.system);
        if let Some(pair) = remotes.windows(2).find(|pair| pair[0].system == pair[1].system) {
            bail!(
                "--bootstrap names {} twice; one node of a cluster is enough",
                pair[0].system.name()
            );
        }
        Ok(remotes)
    }

    /// For the report.
    pub fn describe(&self, replicas: u16) -> String {
        let Remote { system, address, nodes } = self;
        format!("{} at {address}, {nodes} node(s), replication factor {replicas}", system.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_name_its_system_and_needs_a_host_and_a_port() {
        let parsed = |system, host: &str| Ok(Bootstrap { system, host: host.into(), port: 9092 });
        assert_eq!("broker-1:9092".parse(), parsed(None, "broker-1"));
        assert_eq!("kafka=[::1]:9092".parse(), parsed(Some(System::Kafka), "::1"));
        for invalid in ["broker-1", ":9092", "broker-1:99999", "other=broker-1:9092", "kafka="] {
            assert!(invalid.parse::<Bootstrap>().is_err(), "{invalid}");
        }
    }
}
