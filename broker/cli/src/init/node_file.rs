//! A host's `server.properties`, and the choice of a new cluster's voters.

use super::host::Host;
use super::overrides;
use anyhow::{Context, Result, bail, ensure};
use config::{Endpoint, Loader, NodeConfig};
use provisioning::{CLIENT_LISTENER, Settings, node_security, properties_text, settings};

pub const ADVERTISED: &str = "advertised.listeners";
pub const VOTERS: &str = "controller.quorum.voters";
pub const RACK: &str = "broker.rack";
pub const BOOTSTRAP_USERS: &str = "millrace.bootstrap.scram.users";

#[derive(Clone)]
pub struct Node {
    pub id: u32,
    pub host: Host,
    pub rack: Option<String>,
}

/// One, three or five nodes, spread over the racks. Three are better than five if only they
/// survive the loss of any rack.
pub fn choose_voters(nodes: &[Node]) -> Vec<&Node> {
    let mut spread: Vec<&Node> = nodes.iter().collect();
    spread.sort_by_key(|node| {
        nodes.iter().filter(|other| other.rack == node.rack && other.id < node.id).count()
    });
    let choices = || [5, 3, 1].into_iter().filter_map(|count| spread.get(..count));
    let best = choices().find(|voters| majority_rack(voters).is_none()).or(choices().next());
    let mut voters = best.unwrap_or_default().to_vec();
    voters.sort_by_key(|node| node.id);
    voters
}

/// The rack that holds most of the voters.
pub fn majority_rack<'a>(voters: &[&'a Node]) -> Option<&'a str> {
    let racks = || voters.iter().filter_map(|&node| node.rack.as_deref());
    racks().find(|rack| racks().filter(|other| other == rack).count() * 2 > voters.len())
}

#[derive(Clone)]
pub struct NodeFile {
    pub node: Node,
    settings: Settings,
}

impl NodeFile {
    /// The file of a new cluster's node, whose certificate is for `CN=node_name`.
    pub fn new(node: &Node, voters: &[&Node], port: u16, node_name: &str) -> NodeFile {
        let (listener, peer_port) = (CLIENT_LISTENER, port + 1);
        let voter = |it: &&Node| format!("{}@{}", it.id, it.host.with_port(peer_port));
        let mut settings = settings(&[
            ("node.id", &node.id.to_string()),
            (ADVERTISED, &format!("{listener}://{}", node.host.with_port(port))),
            ("log.dirs", "/var/lib/millrace"),
            // With the controller role, a node that is no voter can replace a voter.
            ("process.roles", "broker,controller"),
            (VOTERS, &voters.iter().map(voter).collect::<Vec<_>>().join(",")),
            ("default.replication.factor", &voters.len().min(3).to_string()),
            ("millrace.metrics.listen", "127.0.0.1:9644"),
            ("listeners", &format!("{listener}://:{port},CONTROLLER://:{peer_port}")),
            ("controller.listener.names", "CONTROLLER"),
            ("inter.broker.listener.name", listener),
            ("listener.security.protocol.map", &format!("{listener}:{listener},CONTROLLER:SSL")),
        ]);
        settings.extend(node_security("/etc/millrace", node_name));
        settings.extend(node.rack.clone().map(|rack| (RACK.to_owned(), rack)));
        NodeFile { node: node.clone(), settings }
    }

    pub fn parse(host: Host, text: &str) -> Result<NodeFile> {
        let mut file = NodeFile { node: Node { id: 0, host, rack: None }, settings: Vec::new() };
        for property in config::parse_properties(text)? {
            file.set(&property.key, property.value.trim());
        }
        file.node.id = file.get("node.id").parse().context("node.id is not a number")?;
        file.node.rack = Some(file.get(RACK).to_owned()).filter(|rack| !rack.is_empty());
        Ok(file)
    }

    /// The same settings for a node that joins the cluster, which already has its first user.
    pub fn for_added(&self, node: &Node) -> NodeFile {
        let mut file = NodeFile { node: node.clone(), settings: self.settings.clone() };
        file.settings.retain(|(key, _)| key != BOOTSTRAP_USERS && key != RACK);
        file.settings.extend(node.rack.clone().map(|rack| (RACK.to_owned(), rack)));
        file.set("node.id", &node.id.to_string());
        for key in ["listeners", ADVERTISED] {
            file.set(key, &self.get(key).replace(&self.listener_host(), &file.listener_host()));
        }
        file
    }

    /// The host as it appears in a listener.
    fn listener_host(&self) -> String {
        format!("://{}", self.node.host.with_port(""))
    }

    /// An advertised listener that is not on the node's host, as behind a proxy.
    pub fn foreign_listener(&self) -> Option<&str> {
        self.get(ADVERTISED).split(',').find(|it| !it.contains(&self.listener_host()))
    }

    pub fn voter_ids(&self) -> Vec<u32> {
        let id = |voter: &str| voter.split_once('@')?.0.trim().parse().ok();
        self.get(VOTERS).split(',').filter_map(id).collect()
    }

    pub fn is_voter(&self) -> bool {
        self.voter_ids().contains(&self.node.id)
    }

    fn get(&self, key: &str) -> &str {
        self.settings.iter().find(|it| it.0 == key).map_or("", |it| &it.1)
    }

    pub fn set(&mut self, key: &str, value: &str) {
        match self.settings.iter_mut().find(|it| it.0 == key) {
            Some(setting) => value.clone_into(&mut setting.1),
            None => self.settings.push((key.to_owned(), value.to_owned())),
        }
    }

    /// Applies the pairs of `--set`, and checks the result as far as that needs no host.
    /// `hosts` is the size of the cluster.
    pub fn customize(&mut self, pairs: &[String], hosts: usize) -> Result<()> {
        for pair in pairs {
            let (key, value) = pair.split_once('=').context("--set takes KEY=VALUE")?;
            let (key, value) = (key.trim(), value.trim());
            overrides::check(key, value, hosts)?;
            self.set(key, value);
        }
        // `install.sh` reads this list and writes it into a systemd unit.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
        for dir in self.get("log.dirs").split(',').map(str::trim) {
            ensure!(
                dir.starts_with('/') && dir.chars().all(is_plain),
                "log.dirs needs absolute paths of letters, digits, `.`, `_` and `-`, not `{dir}`"
            );
        }
        // Only the host can resolve a placeholder.
        let mut literal = self.settings.clone();
        literal.retain(|(_, value)| !value.contains("${"));
        let loaded = Loader { strict: true, ..Loader::default() }.load(&properties_text(&literal));
        self.check_ports(&loaded.map_err(|error| anyhow::anyhow!("{error}"))?.0)
    }

    /// Checks that each HTTP service has a port of its own.
    fn check_ports(&self, config: &NodeConfig) -> Result<()> {
        let clients = config.listeners.iter().map(|it| ("the port for clients", it.bind.clone()));
        let peers = config.quorum.peer_listener.clone().map(|it| ("the port between nodes", it));
        let mut taken = Vec::from_iter(clients.chain(peers));
        for (key, value) in self.settings.iter().filter(|it| it.0.ends_with(".listen")) {
            let Some(own) = Endpoint::parse(value).filter(|it| it.port != 0) else { continue };
            let overlaps = |it: &Endpoint| {
                it.port == own.port
                    && (it.host == own.host || it.is_wildcard() || own.is_wildcard())
            };
            if let Some((other, _)) = taken.iter().find(|it| overlaps(&it.1)) {
                bail!(
                    "{key} and {other} would both use port {}; move one of them, as with \
                     --set {key}=HOST:PORT",
                    own.port
                );
            }
            taken.push((key, own));
        }
        Ok(())
    }

    pub fn text(&self) -> String {
        properties_text(&self.settings)
    }
}
