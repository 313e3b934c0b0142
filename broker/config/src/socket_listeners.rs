//! The entries of `listeners` and `advertised.listeners` that are Unix sockets: `NAME:///path`.
//!
//! They are kept apart from the listeners on TCP, because a node neither registers them in the
//! metadata nor offers them to other nodes or to the HTTP ports.

use std::path::{Path, PathBuf};

use crate::broker_values::BrokerValues;
use crate::error::ConfigError;
use crate::listeners::{self, ADVERTISED, LISTENERS};
use crate::security_protocol::SecurityProtocol;

/// `sockaddr_un` has 108 bytes for the path and its terminator.
const PATH_BYTES_MAX: usize = 107;

/// A listener on a Unix socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SocketListener {
    /// Upper case, and different from that of every other listener.
    pub name: String,
    /// Absolute.
    pub path: PathBuf,
    /// The path as clients see it.
    pub advertised: String,
    /// The permission bits of the file.
    pub mode: u32,
    /// Never with TLS.
    pub protocol: SecurityProtocol,
}

/// The name and path of an entry that is meant as a socket, valid or not.
pub(crate) fn split(entry: &str) -> Option<(String, &str)> {
    let (name, path) = listeners::split_name(entry)?;
    path.starts_with('/').then_some((name, path))
}

pub(crate) fn resolve(values: &BrokerValues) -> Result<Vec<SocketListener>, ConfigError> {
    let mode = match values.get("millrace.socket.access") {
        Some("everyone") => 0o666,
        Some("group") => 0o660,
        _ => 0o600,
    };
    let (entries, protocols) = (values.list(LISTENERS), listeners::protocols(values)?);
    let mut sockets: Vec<SocketListener> = Vec::new();
    for entry in &entries {
        let Some((name, path)) = split(entry) else { continue };
        let bad = |reason: String| bad_entry(LISTENERS, entry, reason);
        check_path(path).map_err(bad)?;
        check_use(values, &name).map_err(bad)?;
        let names = entries.iter().filter_map(|entry| listeners::split_name(entry));
        if names.filter(|(other, _)| *other == name).count() > 1 {
            return Err(bad("each listener must have a different name".to_owned()));
        }
        if sockets.iter().any(|other| other.path == Path::new(path)) {
            return Err(bad("each listener must have a different path".to_owned()));
        }
        let mapped = protocols.get(&name).copied();
        let protocol = mapped.or(SecurityProtocol::parse(&name)).unwrap_or_default();
        if protocol.tls {
            let reason =
                format!("a Unix socket has no TLS; map {name} to PLAINTEXT or SASL_PLAINTEXT");
            return Err(bad(reason));
        }
        // Served as plaintext, it would lack the login that its name promises.
        if protocol.sasl && mapped.is_none() {
            return Err(bad(format!("add {name}:{name} to listener.security.protocol.map")));
        }
        let (path, advertised) = (PathBuf::from(path), path.to_owned());
        sockets.push(SocketListener { name, path, advertised, mode, protocol });
    }
    for entry in &values.list(ADVERTISED) {
        let Some((name, address)) = listeners::split_name(entry) else { continue };
        let bad = |reason: String| bad_entry(ADVERTISED, entry, reason);
        match (sockets.iter_mut().find(|socket| socket.name == name), address.starts_with('/')) {
            (Some(socket), true) => {
                check_path(address).map_err(bad)?;
                address.clone_into(&mut socket.advertised);
            }
            (Some(_), false) => return Err(bad(format!("{name} is a Unix socket; give a path"))),
            (None, true) => return Err(bad(format!("listeners has no Unix socket {name}"))),
            (None, false) => {}
        }
    }
    Ok(sockets)
}

fn bad_entry(name: &'static str, entry: &str, reason: String) -> ConfigError {
    ConfigError::BadListener { name, value: entry.to_owned(), reason }
}

fn check_path(path: &str) -> Result<(), String> {
    if path.len() > PATH_BYTES_MAX {
        let bytes = path.len();
        return Err(format!(
            "the path has {bytes} bytes, and that of a Unix socket may have {PATH_BYTES_MAX}; \
             choose a shorter one"
        ));
    }
    let is_directory = matches!(path.rsplit('/').next(), Some("" | "." | ".."));
    match is_directory || path.contains(char::is_control) {
        true => Err("write the path of a file, as in LOCAL:///run/millrace/broker.sock".to_owned()),
        false => Ok(()),
    }
}

/// Rejects a socket that another key gives a purpose which needs TCP.
fn check_use(values: &BrokerValues, name: &str) -> Result<(), String> {
    const KEYS: [&str; 4] = [
        "controller.listener.names",
        "inter.broker.listener.name",
        "millrace.shard.direct.listeners",
        "millrace.http.listener.name",
    ];
    let names_it = |key: &&str| {
        let mut names = values.get(key).unwrap_or_default().split(',');
        names.any(|other| other.trim().eq_ignore_ascii_case(name))
    };
    match KEYS.into_iter().find(names_it) {
        Some(key) => Err(format!("{key} names this listener, which needs a host and a port")),
        None => Ok(()),
    }
}

/// Rejects a node of a cluster whose partitions only the clients on its own host could reach.
pub(crate) fn check_reachable(
    sockets: &[SocketListener],
    tcp: &[listeners::Listener],
) -> Result<(), ConfigError> {
    let Some(SocketListener { name, path, .. }) = sockets.first().filter(|_| tcp.is_empty()) else {
        return Ok(());
    };
    let reason = "a node of a cluster also needs a client listener with a host and a port";
    Err(bad_entry(LISTENERS, &format!("{name}://{}", path.display()), reason.to_owned()))
}

impl BrokerValues {
    /// Whether `key` holds the rules that map the users of one of this node's Unix sockets.
    pub(crate) fn maps_local_users(&self, key: &str) -> bool {
        let listener = key.strip_prefix("listener.name.");
        let listener = listener.and_then(|it| it.strip_suffix(".ssl.principal.mapping.rules"));
        let is_named = |(name, _): (String, &str)| listener == Some(&name.to_ascii_lowercase());
        self.list(LISTENERS).iter().filter_map(|entry| split(entry)).any(is_named)
    }
}

#[cfg(test)]
mod tests {
    use crate::NodeConfig;

    const BOTH: &str = "listeners=local:///run/a.sock,PLAINTEXT://:9092";

    fn load(lines: &str) -> Result<(NodeConfig, String), String> {
        let loaded = NodeConfig::from_properties(&format!("node.id=1\nlog.dirs=/x\n{lines}"));
        let (config, warnings) = loaded.map_err(|error| error.to_string())?;
        Ok((config, warnings.iter().map(ToString::to_string).collect()))
    }

    #[test]
    fn a_socket_is_private_and_needs_no_entry_in_the_protocol_map() {
        let (config, warnings) = load(BOTH).unwrap();
        let [socket] = &config.socket_listeners[..] else { panic!("{config:?}") };
        assert_eq!((&*socket.name, &*socket.advertised), ("LOCAL", "/run/a.sock"));
        assert_eq!((socket.mode, socket.protocol.is_secured()), (0o600, false));
        assert_eq!((config.listeners.len(), &*warnings), (1, ""));
    }

    #[test]
    fn the_access_and_the_advertised_path_can_be_set() {
        let more = "millrace.socket.access=group\nadvertised.listeners=LOCAL:///host/b:1";
        let socket = load(&format!("{BOTH}\n{more}")).unwrap().0.socket_listeners.remove(0);
        assert_eq!((socket.mode, &*socket.advertised), (0o660, "/host/b:1"));
        assert_eq!(socket.path.to_str(), Some("/run/a.sock"));
    }

    #[test]
    fn only_a_standalone_node_may_have_nothing_but_a_socket() {
        let only = "listeners=LOCAL:///run/a.sock";
        for quorum in ["", "controller.quorum.voters=1@a:1"] {
            assert!(!load(&format!("{only}\n{quorum}")).unwrap().0.quorum.is_clustered());
        }
        let voters = "controller.listener.names=C\ncontroller.quorum.voters=1@a:1,2@b:1";
        let error = load(&format!("{only},C://:1\n{voters}")).unwrap_err();
        assert!(error.contains("also needs a client listener"), "{error}");
    }

    #[test]
    fn only_the_rules_of_the_socket_itself_have_an_effect_on_it() {
        let warnings = |prefix: &str| {
            load(&format!("{BOTH}\n{prefix}ssl.principal.mapping.rules=DEFAULT")).unwrap().1
        };
        assert_eq!(warnings("listener.name.local."), "");
        assert!(warnings("").contains("has no effect"));
        assert!(warnings("listener.name.plaintext.").contains("has no effect"));
    }

    #[test]
    fn a_mistake_is_reported_with_its_remedy() {
        let of_length = |bytes: usize| format!("listeners=L:///{}", "x".repeat(bytes - 1));
        assert!(load(&of_length(107)).is_ok());
        for (line, words) in [
            (&*of_length(108), "the path has 108 bytes"),
            ("listeners=L:///run/", "the path of a file"),
            ("listeners=L:///run/a\\u0000b", "the path of a file"),
            ("listeners=L://run/a.sock", "NAME:///path"),
            ("listeners=L:///a,l:///b", "a different name"),
            ("listeners=PLAINTEXT://:1,PLAINTEXT:///b", "a different name"),
            ("listeners=L:///a,M:////a", "a different path"),
            ("listeners=SSL:///a", "has no TLS"),
            ("listeners=SSL:///a\nlistener.security.protocol.map=A:SSL", "has no TLS"),
            (
                "listeners=SASL_PLAINTEXT:///a\nlistener.security.protocol.map=A:SSL",
                "add SASL_PLAINTEXT:SASL_PLAINTEXT",
            ),
            ("advertised.listeners=LOCAL://h:1", "give a path"),
            ("advertised.listeners=PLAINTEXT:///a", "no Unix socket PLAINTEXT"),
            ("controller.listener.names=LOCAL", "needs a host and a port"),
            ("inter.broker.listener.name=LOCAL", "needs a host and a port"),
            ("millrace.shard.direct.listeners=local", "needs a host and a port"),
            ("millrace.socket.access=0777", "owner"),
            ("process.roles=controller\nlisteners=L:///a", "serves no clients"),
        ] {
            let error = load(&format!("{BOTH}\n{line}")).unwrap_err();
            assert!(error.contains(words), "{line}: {error}");
        }
    }
}
