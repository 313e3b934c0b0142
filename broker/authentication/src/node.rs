//! All secured endpoints of a node.

use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use config::{BrokerValues, NodeConfig, SecurityProtocol, SocketListener};
use sasl::plain::Users;
use server::Authenticator;
use tls::SettingError;
use tls::rustls::ServerConfig;
use tracing::warn;

use crate::endpoint::{Endpoint, Port, Role};
use crate::listener::ListenerAuthenticator;
use crate::mechanisms::Caches;
use crate::peers::PeerSecurity;
use crate::{Accounts, HttpSecurity, period};

/// The same as in the alert `MillraceCertificateExpiring`.
const EXPIRY_WARNING_SECONDS: i64 = 14 * 86_400;
const HTTP_USERS: &str = "millrace.http.users";
const PEERS_OPTIONAL: &str = "millrace.peer.security.optional";

/// The TLS and SASL configuration of a node. The default secures nothing.
#[derive(Default)]
pub struct NodeAuthentication {
    endpoints: Vec<Arc<Endpoint>>,
    caches: Caches,
    http_users: Option<Arc<Users>>,
    is_peer_security_optional: bool,
}

/// Omits the contents, which include secrets.
impl fmt::Debug for NodeAuthentication {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeAuthentication").finish_non_exhaustive()
    }
}

/// When the first certificate of a store expires.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CertificateExpiry {
    pub listener: String,
    /// `key` or `trust`.
    pub store: &'static str,
    pub unix_seconds: i64,
}

impl CertificateExpiry {
    /// The health warning, if one is due at `now`, in Unix seconds.
    pub fn warning(&self, now: i64) -> Option<String> {
        let CertificateExpiry { listener, store, unix_seconds } = self;
        let state = match unix_seconds.saturating_sub(now) {
            EXPIRY_WARNING_SECONDS.. => return None,
            left @ 0.. => format!("expires in {}", period(left)),
            left => format!("expired {} ago", period(left.saturating_neg())),
        };
        Some(format!(
            "a certificate in the {store} store of listener {listener} {state}; replace the store, \
             which needs no restart"
        ))
    }
}

impl NodeAuthentication {
    /// Reads all stores, keytabs and key sets. Does no I/O if nothing is secured.
    pub fn load(config: &NodeConfig) -> Result<NodeAuthentication, SettingError> {
        let values = &config.values;
        let is_true = |key| values.get(key).is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let mut ports = Vec::new();
        for listener in &config.listeners {
            let protocol = values.security_protocol(&listener.name).expect("a validated listener");
            ports.push(Port { listener: listener.name.clone(), protocol, role: Role::Clients });
        }
        for SocketListener { name, protocol, .. } in &config.socket_listeners {
            let (listener, protocol) = (name.clone(), *protocol);
            ports.push(Port { listener, protocol, role: Role::LocalClients });
        }
        if config.quorum.is_clustered() {
            let peers = values.peer_listener();
            let is_alone = match &config.quorum.voters[..] {
                [] => config.quorum.standalone,
                voters => voters.iter().all(|voter| voter.node_id == config.node_id),
            };
            if !peers.protocol.is_secured() && ports.iter().any(|port| port.protocol.is_secured()) {
                warn!(
                    "the peer port is not secured, so anyone who reaches it can act as a node; map the controller listener to SSL or SASL_SSL"
                );
            }
            let role = Role::Peers { mechanism_key: peers.mechanism_key, is_alone };
            ports.push(Port { listener: peers.name, protocol: peers.protocol, role });
        }
        let protocol = SecurityProtocol { tls: is_true("millrace.http.tls"), sasl: false };
        ports.push(Port { listener: "HTTP".to_owned(), protocol, role: Role::Http });
        let mut node = NodeAuthentication {
            http_users: values
                .get(HTTP_USERS)
                .filter(|it| !it.is_empty())
                .map(|text| users(text).map(Arc::new))
                .transpose()?,
            is_peer_security_optional: is_true(PEERS_OPTIONAL),
            ..NodeAuthentication::default()
        };
        ports.retain(|port| port.protocol.is_secured() || port.role == Role::LocalClients);
        let voter = config.quorum.voters.iter().find(|voter| voter.node_id == config.node_id);
        let advertised = config.quorum.peer_advertised.as_ref().filter(|it| !it.is_wildcard());
        let host = voter.map(|it| &*it.address.host).or(advertised.map(|it| &*it.host));
        for port in ports {
            node.endpoints.push(Arc::new(Endpoint::load(port, host, values, &node.caches)?));
        }
        node.warn_about_open_peer_port(values);
        Ok(node)
    }

    fn warn_about_open_peer_port(&self, values: &BrokerValues) {
        let Some(Endpoint { port, .. }) = self.peer_endpoint().map(|it| &**it) else { return };
        let client_auth = values.listener_value(&port.listener, "ssl.client.auth");
        if self.is_peer_security_optional {
            warn!(
                "{PEERS_OPTIONAL} admits unauthenticated nodes; remove it once every node is secured"
            );
        } else if !port.protocol.sasl && client_auth.is_none_or(|(_, mode)| mode != "required") {
            let listener = port.listener.to_lowercase();
            warn!(
                "nodes are not authenticated; set listener.name.{listener}.ssl.client.auth=required"
            );
        }
    }

    fn peer_endpoint(&self) -> Option<&Arc<Endpoint>> {
        self.endpoints.iter().find(|it| matches!(it.port.role, Role::Peers { .. }))
    }

    /// Whether there is anything for [`Self::refresh`] to do.
    pub fn has_endpoints(&self) -> bool {
        !self.endpoints.is_empty()
    }

    /// Reloads the endpoints whose keys or files have changed, and the key sets that are due.
    /// Blocks. Open connections keep what they negotiated.
    pub fn refresh(&self, values: &BrokerValues, now_ms: i64) {
        self.endpoints
            .iter()
            .for_each(|endpoint| endpoint.refresh(values, &self.caches, now_ms / 1000));
        self.caches.key_sources.refresh(now_ms);
    }

    /// The listeners whose last change is not in use, each with the reason.
    pub fn rejected_reloads(&self) -> impl Iterator<Item = (String, String)> {
        self.endpoints
            .iter()
            .filter_map(|it| Some((it.port.listener.clone(), it.reloads().rejection?)))
    }

    /// The config keys whose key set has never been fetched, each with its health warning.
    pub fn missing_key_sets(&self) -> impl Iterator<Item = (String, String)> {
        self.caches.key_sources.missing().into_iter().map(|key| {
            let warning = format!(
                "OAuth logins fail, because it cannot fetch the signing keys; check the identity \
                 provider and {key}, and restart no other node"
            );
            (key, warning)
        })
    }

    /// How often the peer port has been reloaded; `None` if it is not secured.
    pub fn peer_reloads(&self) -> Option<u64> {
        self.peer_endpoint().map(|endpoint| endpoint.reloads().accepted)
    }

    /// Why the node could not start, or not join its cluster, with the files as they are now. Blocks.
    pub fn restart_obstacle(&self, values: &BrokerValues, now_ms: i64) -> Option<String> {
        self.endpoints.iter().find_map(|endpoint| {
            endpoint.refresh(values, &self.caches, now_ms / 1000);
            Some(endpoint.reloads()).filter(|it| it.prevents_restart)?.rejection
        })
    }

    /// Checks that a dynamic change from `before` to `after` would load. Blocks.
    pub fn validate(
        &self,
        before: &BrokerValues,
        after: &BrokerValues,
    ) -> Result<(), SettingError> {
        self.endpoints.iter().try_for_each(|it| it.validate(before, after, &self.caches))
    }

    /// One shard's authenticator for a client listener; `None` if that is PLAINTEXT over TCP.
    pub fn listener(
        &self,
        name: &str,
        accounts: Rc<dyn Accounts>,
    ) -> Option<Rc<dyn Authenticator>> {
        let is_for_clients = |role| matches!(role, Role::Clients | Role::LocalClients);
        let mut clients = self.endpoints.iter().filter(|it| is_for_clients(it.port.role));
        let endpoint = Arc::clone(clients.find(|endpoint| endpoint.port.listener == name)?);
        Some(Rc::new(ListenerAuthenticator { endpoint, accounts }))
    }

    /// One shard's authenticator for Kafka clients on the peer port; `None` if that is plaintext.
    /// They pass the same layers as nodes, even while those are optional for nodes.
    pub fn peer_port_clients(&self, accounts: Rc<dyn Accounts>) -> Option<Rc<dyn Authenticator>> {
        let endpoint = Arc::clone(self.peer_endpoint()?);
        Some(Rc::new(ListenerAuthenticator { endpoint, accounts }))
    }

    /// One shard's security for peer connections; `None` if they are plaintext.
    pub fn peers(&self, accounts: Rc<dyn Accounts>) -> Option<Rc<dyn rpc::Security>> {
        let endpoint = Arc::clone(self.peer_endpoint()?);
        Some(Rc::new(PeerSecurity {
            endpoint,
            accounts,
            is_optional: self.is_peer_security_optional,
        }))
    }

    /// The TLS configuration of the HTTP port, if it has one.
    pub fn http_tls(&self) -> Option<Arc<ServerConfig>> {
        let endpoint = self.endpoints.iter().find(|endpoint| endpoint.port.role == Role::Http)?;
        endpoint.current().tls.as_ref().map(|tls| Arc::clone(&tls.server))
    }

    /// The security of the schema registry and the console, which follows client listener `name`.
    pub fn http_security(&self, values: &BrokerValues, name: &str) -> HttpSecurity {
        let is_named = |port: &Port| port.role == Role::Clients && port.listener == name;
        let listener = self.endpoints.iter().find(|it| is_named(&it.port)).cloned();
        let tls = match values.set_value("millrace.http.tls") {
            Some(_) => self.endpoints.iter().find(|it| it.port.role == Role::Http).cloned(),
            None => listener.clone().filter(|it| it.port.protocol.tls),
        };
        let client_auth = values.listener_value(name, "ssl.client.auth");
        let needs_certificate = client_auth.is_some_and(|it| it.1.eq_ignore_ascii_case("required"));
        let has_login =
            listener.as_ref().is_some_and(|it| it.port.protocol.sasl || needs_certificate);
        let users = self.http_users.clone().filter(|_| !has_login);
        HttpSecurity { requires_login: has_login || users.is_some(), listener, tls, users }
    }

    /// Whether a request with this `Authorization` header may use the protected HTTP routes.
    pub fn allows_http(&self, authorization: Option<&[u8]>) -> bool {
        let Some(users) = &self.http_users else { return true };
        let verify = || {
            let (scheme, encoded) = str::from_utf8(authorization?).ok()?.split_once(' ')?;
            let pair = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
            let (user, password) = pair.split_once(':')?;
            users.verify(user, password).ok().filter(|()| scheme.eq_ignore_ascii_case("basic"))
        };
        verify().is_some()
    }

    /// The expiry of each store in use.
    pub fn expiries(&self) -> Vec<CertificateExpiry> {
        let mut expiries = Vec::new();
        for endpoint in &self.endpoints {
            let Some(tls) = &endpoint.current().tls else { continue };
            let stores = [
                ("key", tls.context.key_store_expiry()),
                ("trust", tls.context.trust_store_expiry()),
            ];
            expiries.extend(stores.into_iter().filter_map(|(store, expiry)| {
                let listener = endpoint.port.listener.clone();
                Some(CertificateExpiry { listener, store, unix_seconds: expiry? })
            }));
        }
        // The peer port may use the settings of a client listener.
        expiries.sort();
        expiries.dedup_by(|a, b| (&a.listener, a.store) == (&b.listener, b.store));
        expiries
    }
}

fn users(text: &str) -> Result<Users, SettingError> {
    let pairs =
        text.split(',').map(|pair| pair.trim().split_once(':').filter(|it| !it.1.is_empty()));
    let invalid =
        || SettingError::new(HTTP_USERS, "write name:password pairs, separated by commas");
    Ok(Users::new(pairs.collect::<Option<Vec<_>>>().ok_or_else(invalid)?))
}
