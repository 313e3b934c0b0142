//! The security protocol of each listener, and the lookup of per-listener security keys.

use crate::broker_keys::broker_key;
use crate::broker_values::{BrokerValues, key_without_prefix};
use crate::listeners;

/// Kafka's `security.protocol`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SecurityProtocol {
    pub tls: bool,
    pub sasl: bool,
}

impl SecurityProtocol {
    pub fn parse(name: &str) -> Option<SecurityProtocol> {
        let (tls, sasl) = match name.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => return None,
        };
        Some(SecurityProtocol { tls, sasl })
    }

    pub fn is_secured(self) -> bool {
        self.tls || self.sasl
    }
}

/// The Kafka listener whose settings secure the traffic between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerListener {
    pub name: String,
    pub protocol: SecurityProtocol,
    /// The key that names the listener's SASL mechanism.
    pub mechanism_key: &'static str,
}

/// Whether `name` configures TLS or SASL. Such keys may have a listener prefix.
pub(crate) fn is_listener_security_key(name: &str) -> bool {
    const PREFIXES: [&str; 5] = [
        "ssl.",
        "sasl.",
        "principal.builder.class",
        "connections.max.reauth.ms",
        "connection.failed.authentication.delay.ms",
    ];
    PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Whether the broker config `name` can decide who logs in, or as whom. Every suffix is tried,
/// because the name of a listener may contain dots.
pub fn is_login_key(name: &str) -> bool {
    let suffixes = name.match_indices('.').map(|(at, _)| &name[at + 1..]);
    std::iter::once(name)
        .chain(suffixes)
        .any(|key| is_listener_security_key(key) && broker_key(key).is_some())
}

fn listener(
    name: &str,
    protocol: Option<SecurityProtocol>,
    mechanism_key: &'static str,
) -> PeerListener {
    PeerListener {
        name: name.to_ascii_uppercase(),
        protocol: protocol.unwrap_or_default(),
        mechanism_key,
    }
}

impl BrokerValues {
    /// The protocol of a listener, if `listener.security.protocol.map` has one.
    pub fn security_protocol(&self, listener: &str) -> Option<SecurityProtocol> {
        listeners::protocols(self).ok()?.get(&listener.to_ascii_uppercase()).copied()
    }

    /// The listener that Kafka's brokers would use among themselves.
    pub fn inter_broker_listener(&self) -> PeerListener {
        let mechanism_key = "sasl.mechanism.inter.broker.protocol";
        match self.get("inter.broker.listener.name").filter(|it| !it.is_empty()) {
            Some(name) => listener(name, self.security_protocol(name), mechanism_key),
            None => {
                let name = self.get("security.inter.broker.protocol").unwrap_or_default();
                listener(name, SecurityProtocol::parse(name), mechanism_key)
            }
        }
    }

    /// One connection carries both metadata and replication. It follows the controller listener,
    /// unless that would leave replication less protected than the inter-broker listener demands.
    pub fn peer_listener(&self) -> PeerListener {
        let inter_broker = self.inter_broker_listener();
        let Some(name) = self.list("controller.listener.names").into_iter().next() else {
            return inter_broker;
        };
        let controller =
            listener(&name, self.security_protocol(&name), "sasl.mechanism.controller.protocol");
        let strength = |it: &PeerListener| (it.protocol.tls, it.protocol.is_secured());
        if strength(&inter_broker) > strength(&controller) { inter_broker } else { controller }
    }

    /// The key and value that set `name` for a listener: the prefixed key, else the plain one.
    pub fn listener_value(&self, listener: &str, name: &str) -> Option<(String, &str)> {
        let prefixed = self.prefixed_value(listener, name);
        prefixed.or_else(|| Some((name.to_owned(), self.get(name)?)))
    }

    /// The key and value of `listener.name.<listener>.<name>`.
    pub fn prefixed_value(&self, listener: &str, name: &str) -> Option<(String, &str)> {
        let key = format!("listener.name.{}.{name}", listener.to_ascii_lowercase());
        self.set_value(&key).map(|value| (key, value))
    }

    /// Every TLS and SASL key that is set and may apply to `listener`, with its value.
    pub fn security_values(&self, listener: &str) -> Vec<(String, String)> {
        let prefix = format!("listener.name.{}.", listener.to_ascii_lowercase());
        let applies = |name: &&str| {
            key_without_prefix(name).is_some_and(|key| {
                is_listener_security_key(key.name)
                    && (key.name == *name || name.starts_with(&prefix))
            })
        };
        let names = self.set_names().filter(applies);
        names.filter_map(|name| Some((name.to_owned(), self.get(name)?.to_owned()))).collect()
    }

    /// Whether `key` has the prefix of a listener that this node does not have.
    pub(crate) fn is_for_unknown_listener(&self, key: &str) -> bool {
        let Some(rest) = key.strip_prefix("listener.name.") else { return false };
        let mut names = self.list("listeners");
        names.extend(self.list("controller.listener.names"));
        names.extend([self.peer_listener().name, "HTTP".to_owned()]);
        !names.iter().any(|text| {
            let name = text.split("://").next().unwrap_or_default().to_ascii_lowercase();
            rest.starts_with(&format!("{name}."))
        })
    }

    /// Whether any listener, the peer connections or the HTTP port use TLS or SASL.
    pub(crate) fn uses_security(&self) -> bool {
        let is_secured = |text: &String| {
            let name = text.split("://").next().unwrap_or_default();
            self.security_protocol(name).is_some_and(SecurityProtocol::is_secured)
        };
        self.list("listeners").iter().any(is_secured)
            || self.peer_listener().protocol.is_secured()
            || self.boolean("millrace.http.tls")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_key_is_recognized_behind_any_prefix() {
        for name in [
            "sasl.enabled.mechanisms",
            "principal.builder.class",
            "listener.name.a.ssl.truststore.certificates",
            "listener.name.a.oauthbearer.sasl.oauthbearer.jwks.endpoint.url",
            "listener.name.a.b.plain.sasl.jaas.config",
        ] {
            assert!(is_login_key(name), "{name}");
        }
        for name in ["log.retention.ms", "listener.name.ssl.max.connections"] {
            assert!(!is_login_key(name), "{name}");
        }
    }

    #[test]
    fn a_security_key_of_a_listener_that_does_not_exist_is_reported() {
        let warnings = |listener: &str| {
            let text = format!(
                "listeners=SASL_SSL://:1\ninter.broker.listener.name=SASL_SSL\n\
                 controller.listener.names=C\n\
                 listener.security.protocol.map=C:SSL,SASL_SSL:SASL_SSL\n\
                 listener.name.{listener}.ssl.client.auth=required"
            );
            let (_, warnings) = BrokerValues::from_properties(&text).unwrap();
            warnings.iter().map(ToString::to_string).collect::<String>()
        };
        for unknown in ["sasl-ssl", "sasl", "SASL_SSL"] {
            let expected = format!("listener.name.{unknown}.ssl.client.auth has no effect");
            assert!(warnings(unknown).starts_with(&expected), "{}", warnings(unknown));
        }
        for known in ["sasl_ssl", "c", "http"] {
            assert_eq!(warnings(known), "");
        }
    }

    #[test]
    fn peers_follow_the_controller_listener_unless_the_inter_broker_listener_is_stronger() {
        for (controller, inter_broker, expected) in [
            ("PLAINTEXT", "PLAINTEXT", "C"),
            ("SSL", "SASL_SSL", "C"),
            ("SASL_PLAINTEXT", "SASL_PLAINTEXT", "C"),
            ("SASL_PLAINTEXT", "SSL", "B"),
            ("PLAINTEXT", "SASL_PLAINTEXT", "B"),
        ] {
            let text = format!(
                "listeners=B://:1,C://:2\ncontroller.listener.names=C\ninter.broker.listener.name=b\n\
                 listener.security.protocol.map=C:{controller},B:{inter_broker}"
            );
            let (values, _) = BrokerValues::from_properties(&text).unwrap();
            assert_eq!(values.peer_listener().name, expected, "{controller} {inter_broker}");
        }
    }
}
