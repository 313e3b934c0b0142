//! A Kafka Connect worker in distributed mode, with one exactly-once source connector.

use crate::node::Node;
use crate::process::Process;
use crate::run::Suites;
use crate::wait;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use testkit::address::free_port;

const MAIN: &str = "org.apache.kafka.connect.cli.ConnectDistributed";
const CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Worker {
    command: Command,
    port: u16,
    /// The connector's configuration, until it is submitted.
    connector: Option<Value>,
    process: Option<Process>,
}

impl Worker {
    /// `plugins` is a folder of plugin folders.
    pub fn new(
        suites: &Suites,
        node: &Node,
        folder: &Path,
        plugins: Option<&Path>,
        mut connector: Value,
    ) -> Result<Worker> {
        let port = free_port()?;
        let mut properties = format!(
            "bootstrap.servers={}\ngroup.id=connect\nlisteners=HTTP://127.0.0.1:{port}\n\
             exactly.once.source.support=enabled\nplugin.discovery=service_load\n\
             key.converter={CONVERTER}\nvalue.converter={CONVERTER}\n\
             value.converter.schemas.enable=false\nscheduled.rebalance.max.delay.ms=0\n\
             offset.storage.partitions=2\nstatus.storage.partitions=1\n",
            node.bootstrap
        );
        for store in ["config", "offset", "status"] {
            properties += &format!(
                "{store}.storage.topic=connect-{store}\n{store}.storage.replication.factor=-1\n"
            );
        }
        properties.extend(plugins.map(|path| format!("plugin.path={}\n", path.display())));
        let file = folder.join("worker.properties");
        std::fs::write(&file, properties)?;
        let mut command = suites.jars.java(MAIN);
        command.arg(file);
        connector["exactly.once.support"] = "required".into();
        Ok(Worker { command, port, connector: Some(connector), process: None })
    }

    /// Starts the worker, after killing its previous process.
    pub fn restart(&mut self) -> Result<()> {
        self.process = None;
        self.process = Some(Process::start(&mut self.command)?);
        let Some(connector) = self.connector.take() else { return Ok(()) };
        let submit = || self.request("PUT", "config", &connector.to_string()).map(|_| true);
        wait::until("Connect accepts the connector", submit).with_context(|| self.errors())
    }

    /// The connector's status, or else the worker's last error.
    pub fn errors(&self) -> String {
        let logged = || self.process.as_ref().map(Process::exit_reason).unwrap_or_default();
        self.request("GET", "status", "").unwrap_or_else(|_| logged())
    }

    /// Calls the REST API for a resource of the connector; returns the body.
    fn request(&self, method: &str, resource: &str, body: &str) -> Result<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port))?;
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        let length = body.len();
        write!(
            stream,
            "{method} /connectors/source/{resource} HTTP/1.0\r\nContent-Type: application/json\r\n\
             Content-Length: {length}\r\n\r\n{body}"
        )?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let (head, body) = response.split_once("\r\n\r\n").context("an incomplete response")?;
        ensure!(head.split(' ').nth(1).is_some_and(|status| status.starts_with('2')), "{body}");
        Ok(body.to_owned())
    }
}
