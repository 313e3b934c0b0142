//! A node's id, addresses and directory, and the configuration that follows from them.
//!
//! Configuration is text with one key per line. The last line for a key wins, so callers override
//! a setting by appending it.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

const CLIENT_PORT: u16 = 9092;
const PEER_PORT: u16 = 9093;
const HTTP_PORT: u16 = 9644;

#[derive(Clone, Debug)]
pub struct Member {
    pub id: u16,
    /// Holds `server.properties` and the data directory.
    pub dir: PathBuf,
    /// The listener for clients.
    pub address: SocketAddr,
    /// The controller listener.
    pub peer: SocketAddr,
}

impl Member {
    /// A node that has an address to itself and uses the default ports.
    pub fn on_host(id: u16, host: Ipv4Addr, dir: PathBuf) -> Member {
        Member { id, dir, address: (host, CLIENT_PORT).into(), peer: (host, PEER_PORT).into() }
    }

    /// The address for `millrace.metrics.listen` of a node that has its host to itself.
    pub fn http(&self) -> SocketAddr {
        SocketAddr::new(self.address.ip(), HTTP_PORT)
    }

    pub fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    pub fn config_file(&self) -> PathBuf {
        self.dir.join("server.properties")
    }

    /// The minimal configuration of a combined broker and controller. `quorum` is the line that
    /// names the other nodes, such as [`voters`].
    pub fn properties(&self, quorum: &str) -> String {
        let Member { id, address, peer, .. } = self;
        format!(
            "process.roles=broker,controller\nnode.id={id}\n{quorum}\n\
             listeners=PLAINTEXT://{address},CONTROLLER://{peer}\n\
             controller.listener.names=CONTROLLER\nlog.dirs={}\n",
            self.data().display()
        )
    }

    /// [`Member::properties`] with the listeners spelled out, as in Kafka's sample files.
    pub fn kafka_properties(&self, quorum: &str) -> String {
        format!(
            "{}advertised.listeners=PLAINTEXT://{}\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n",
            self.properties(quorum),
            self.address
        )
    }

    /// Creates the node's directory and writes its configuration file.
    pub fn configure(&self, properties: &str) -> Result<()> {
        let file = self.config_file();
        let written = fs::create_dir_all(&self.dir).and_then(|()| fs::write(&file, properties));
        written.with_context(|| format!("cannot write {}", file.display()))
    }

    /// `millrace start` with the node's configuration file.
    pub fn command(&self, millrace: &Path) -> Command {
        let mut command = Command::new(millrace);
        command.args(["start", "--config"]).arg(self.config_file());
        command
    }
}

/// The `controller.quorum.voters` line of these nodes.
pub fn voters(members: &[Member]) -> String {
    let voters: Vec<String> = members.iter().map(|it| format!("{}@{}", it.id, it.peer)).collect();
    format!("controller.quorum.voters={}", voters.join(","))
}

/// The replication settings of the three internal topics.
pub fn internal_topics(replicas: usize, in_sync_min: usize) -> String {
    format!(
        "offsets.topic.replication.factor={replicas}\n\
         transaction.state.log.replication.factor={replicas}\n\
         transaction.state.log.min.isr={in_sync_min}\n\
         share.coordinator.state.topic.replication.factor={replicas}\n\
         share.coordinator.state.topic.min.isr={in_sync_min}\n"
    )
}
