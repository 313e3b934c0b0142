//! The interface between the server and the security configuration of a listener.

use std::{sync::Arc, time::Duration};

use runtime::net::LocalUser;
use sasl::{Exchange, Mechanism};
use transport::ServerConfig;

use crate::{connection_info::ConnectionInfo, identity::Identity};

/// Authenticates the clients of one listener. The server asks again for every connection and
/// login, so keys and users can change while it runs.
pub trait Authenticator {
    /// The TLS configuration, or `None` if the listener does not use TLS.
    fn tls(&self) -> Option<Arc<ServerConfig>>;

    /// The principal name for a verified client certificate, or why it has none.
    fn certificate_name(&self, certificate: &[u8]) -> Result<String, String>;

    /// The network user that a rule maps the user of a Unix socket to, `None` if it stays a local
    /// user, or why it is rejected.
    fn mapped_name(&self, user: LocalUser) -> Result<Option<String>, String>;

    /// The enabled mechanisms. Empty exactly if the listener does not use SASL.
    fn mechanisms(&self) -> Vec<Mechanism>;

    /// Starts a login, or returns `None` if the mechanism is not enabled.
    fn start(&self, mechanism: Mechanism) -> Option<Box<dyn Exchange>>;

    /// Whether the cluster has yet to store its first SCRAM users, so that a failed login may
    /// succeed later.
    fn awaits_first_users(&self) -> bool {
        false
    }

    fn limits(&self) -> LoginLimits;

    /// Reports a login or the reason for its failure. `method` is `SASL` or an identity's method.
    fn record(&self, connection: &ConnectionInfo, method: &str, outcome: Result<&Identity, &str>);
}

/// The limits on a client that has not authenticated. Kafka's key is in parentheses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginLimits {
    /// The time for the TLS handshake and the SASL login together.
    pub timeout: Duration,
    /// The longest frame before the SASL handshake.
    pub frame_bytes_max: usize,
    /// The longest frame after the SASL handshake (`sasl.server.max.receive.size`).
    pub sasl_frame_bytes_max: usize,
    /// The wait before a failure is sent (`connection.failed.authentication.delay.ms`).
    pub failure_delay: Duration,
    /// The longest session without re-authentication, for the mechanisms that have such a limit
    /// (`connections.max.reauth.ms`).
    pub sessions_max: Vec<(Mechanism, Duration)>,
}
