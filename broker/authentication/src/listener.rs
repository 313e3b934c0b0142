//! Presents a client listener's endpoint to one shard's server.

use std::rc::Rc;
use std::sync::Arc;

use runtime::net::LocalUser;
use sasl::{Exchange, Mechanism};
use security::Principal;
use server::{Authenticator, ConnectionInfo, Identity, LoginLimits};
use tls::rustls::ServerConfig;

use crate::Accounts;
use crate::endpoint::Endpoint;

pub(crate) struct ListenerAuthenticator {
    pub endpoint: Arc<Endpoint>,
    pub accounts: Rc<dyn Accounts>,
}

impl Authenticator for ListenerAuthenticator {
    fn tls(&self) -> Option<Arc<ServerConfig>> {
        self.endpoint.current().tls.as_ref().map(|tls| Arc::clone(&tls.server))
    }

    fn certificate_name(&self, certificate: &[u8]) -> Result<String, String> {
        self.endpoint.current().certificate_name(certificate)
    }

    fn mapped_name(&self, user: LocalUser) -> Result<Option<String>, String> {
        self.endpoint.current().mapped_name(user)
    }

    fn mechanisms(&self) -> Vec<Mechanism> {
        self.endpoint.current().verifiers.iter().map(|(mechanism, _)| *mechanism).collect()
    }

    fn start(&self, wanted: Mechanism) -> Option<Box<dyn Exchange>> {
        let snapshot = self.endpoint.current();
        let (_, verifier) =
            snapshot.verifiers.iter().find(|(mechanism, _)| *mechanism == wanted)?;
        Some(verifier.start(&*self.accounts))
    }

    fn awaits_first_users(&self) -> bool {
        self.accounts.awaits_first_users()
    }

    fn limits(&self) -> LoginLimits {
        self.endpoint.current().limits.clone()
    }

    fn record(&self, connection: &ConnectionInfo, method: &str, outcome: Result<&Identity, &str>) {
        let outcome = outcome.map(|it| Principal::of_client(&it.name, it.is_local));
        let outcome = outcome.as_ref().map_err(|reason| *reason);
        self.accounts.audit(&connection.listener, connection.peer, method, outcome);
    }
}
