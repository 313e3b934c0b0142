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
/// Begins the common name of the nodes' certificates.
pub const NODE_NAME_PREFIX: &str = "millrace-node-";
const SERVERS: &str = "controller.quorum.bootstrap.servers";
const CONSOLE: &str = "millrace.console.listen";
const CONSOLE_HOSTS: &str = "millrace.console.hosts";
const REPLICATION: &str = "default.replication.factor";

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

fn voter_list(voters: &[&Node], peer_port: u16) -> String {
    let voter = |it: &&Node| format!("{}@{}", it.id, it.host.with_port(peer_port));
    voters.iter().map(voter).collect::<Vec<_>>().join(",")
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
        let console = if [port, peer_port].contains(&8080) { ":8082" } else { ":8080" };
        let mut settings = settings(&[
            ("node.id", &node.id.to_string()),
            (ADVERTISED, &format!("{listener}://{}", node.host.with_port(port))),
            ("log.dirs", "/var/lib/millrace"),
            // With the controller role, a node that is no voter can replace a voter.
            ("process.roles", "broker,controller"),
            (VOTERS, &voter_list(voters, peer_port)),
            (REPLICATION, &voters.len().min(3).to_string()),
            // Otherwise a running producer recreates a deleted topic, and so blocks its restore.
            ("auto.create.topics.enable", "false"),
            ("millrace.metrics.listen", "127.0.0.1:9644"),
            // The console has the TLS and the logins of the client listener.
            (CONSOLE, console),
            // Many programs use that port, and the node must start without it.
            ("millrace.http.port.fallback", "true"),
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

    /// The same settings for a node of a new cluster, which rejects the nodes of this one.
    pub fn for_new_cluster(&self, node: &Node, voters: &[&Node], name: &str) -> Result<NodeFile> {
        let peer = self.listener("listeners", "CONTROLLER");
        let peer =
            peer.with_context(|| format!("{} has no CONTROLLER listener", self.node.host))?;
        let mut file = self.for_added(node);
        file.set(VOTERS, &voter_list(voters, peer.port));
        let (old, new) = (format!("User:CN={NODE_NAME_PREFIX}"), format!("User:CN={name}"));
        let users = self.get("super.users").split(';').map(str::trim);
        let users = users.filter(|it| !it.is_empty() && !it.starts_with(&old));
        file.set("super.users", &Vec::from_iter(users.chain([new.as_str()])).join(";"));
        Ok(file)
    }

    /// Names those of the `nodes` that are no voters. If all voters are lost and installed again, they
    /// then find the survivors instead of forming a new cluster.
    pub fn name_other_nodes(&mut self, nodes: &[Node]) {
        self.settings.retain(|(key, _)| key != SERVERS);
        let Some(peer) = self.listener("listeners", "CONTROLLER") else { return };
        let voters = self.voter_ids();
        let others = nodes.iter().filter(|node| !voters.contains(&node.id));
        let servers = Vec::from_iter(others.map(|node| node.host.with_port(peer.port)));
        if !servers.is_empty() {
            self.set(SERVERS, &servers.join(","));
        }
    }

    /// The address at which clients reach the node, unless it is only a controller.
    pub fn client_address(&self) -> Option<String> {
        self.listener(ADVERTISED, CLIENT_LISTENER).map(|it| it.to_string())
    }

    /// The console's address, if other hosts can reach it.
    pub fn console_url(&self) -> Option<String> {
        let own = Endpoint::parse(self.get(CONSOLE)).filter(Endpoint::is_wildcard)?;
        Some(format!("https://{}", self.node.host.with_port(own.port)))
    }

    /// The address of the listener `name` in the list `key`.
    fn listener(&self, key: &str, name: &str) -> Option<Endpoint> {
        let mut all = self.get(key).split(',').filter_map(|it| it.trim().split_once("://"));
        Endpoint::parse(all.find(|it| it.0.eq_ignore_ascii_case(name))?.1)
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

    /// Applies the pairs of `--set` and the names of `--alt-name`, and checks the result as far as
    /// that needs no host. `hosts` is the size of the cluster.
    pub fn customize(&mut self, pairs: &[String], names: &[Host], hosts: usize) -> Result<()> {
        for name in names.iter().map(Host::to_string) {
            let known = self.get(CONSOLE_HOSTS).split(',').map(str::trim);
            let others = known.filter(|it| !it.is_empty() && *it != name);
            let list = Vec::from_iter(others.chain([name.as_str()])).join(",");
            self.set(CONSOLE_HOSTS, &list);
        }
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

    /// Checks the numbers of replicas, which may be inherited from a larger cluster.
    pub fn check_replicas(&self, hosts: usize) -> Result<()> {
        let keys = [REPLICATION, "min.insync.replicas"];
        keys.iter().try_for_each(|key| overrides::check(key, self.get(key), hosts))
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
