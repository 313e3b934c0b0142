//! Presents the peer port's endpoint to one shard's `rpc`.
//!
//! Nodes log in with the `username` and `password` of the listener's JAAS module, and accept that
//! login and the module's `user_<name>` options. Credentials in metadata are not consulted, because
//! a node receives its metadata over these connections. PLAIN is configured as in Kafka but runs
//! as SCRAM, so that no password crosses the network.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use rpc::{Policy, Security};
use sasl::client::Credentials;
use sasl::scram::{self, Account, Credential, Hash};
use sasl::{Exchange, Login, Mechanism};
use tls::SettingError;
use tracing::warn;

use crate::Accounts;
use crate::endpoint::{Endpoint, Snapshot};
use crate::scope::Scope;

/// A node's own login, and the passwords that it accepts from peers.
pub(crate) struct PeerLogin {
    user: String,
    passwords: Arc<BTreeMap<String, String>>,
}

impl PeerLogin {
    pub fn load(
        scope: Scope<'_>,
        mechanism_key: &str,
        is_alone: bool,
    ) -> Result<Self, SettingError> {
        match PeerLogin::configured(scope, mechanism_key) {
            Err(error) if is_alone => {
                warn!("no other node can connect to this one: {error}");
                let user = sasl::random_text();
                let passwords = Arc::new([(user.clone(), sasl::random_text())].into());
                Ok(PeerLogin { user, passwords })
            }
            loaded => loaded,
        }
    }

    fn configured(scope: Scope<'_>, mechanism_key: &str) -> Result<PeerLogin, SettingError> {
        use Mechanism::{Plain, ScramSha256, ScramSha512};
        let setting = scope.get(mechanism_key).expect("the key has a default");
        let Some(mechanism @ (Plain | ScramSha256 | ScramSha512)) =
            Mechanism::from_name(&setting.value)
        else {
            return Err(setting.error(format!(
                "nodes cannot authenticate each other with {}; use SCRAM-SHA-512, SCRAM-SHA-256 or \
                 PLAIN, or an SSL listener with client certificates",
                setting.value
            )));
        };
        let module = scope.module(mechanism)?;
        let option = |name| module.as_ref()?.option(name).filter(|value| !value.is_empty());
        let Some((user, password)) = option("username").zip(option("password")) else {
            let problem = "the login module needs the username and password that nodes log in with";
            return Err(SettingError::new(&scope.jaas_key(mechanism), problem));
        };
        let all = module.iter().flat_map(|module| module.users()).chain([(user, password)]);
        let all = all.filter(|(_, password)| !password.is_empty());
        let passwords =
            all.map(|(user, password)| (user.to_owned(), password.to_owned())).collect();
        Ok(PeerLogin { user: user.to_owned(), passwords: Arc::new(passwords) })
    }
}

pub(crate) struct PeerSecurity {
    pub endpoint: Arc<Endpoint>,
    pub accounts: Rc<dyn Accounts>,
    pub is_optional: bool,
}

impl PeerSecurity {
    fn method(&self) -> &'static str {
        if self.endpoint.port.protocol.sasl { Mechanism::ScramSha512.name() } else { "SSL" }
    }
}

/// Whether this node itself authenticates as `name`.
fn is_own_name(snapshot: &Snapshot, name: &str) -> bool {
    if let Some(login) = &snapshot.peer_login {
        return login.user == name;
    }
    let certificates = snapshot.tls.iter().flat_map(|tls| tls.context.own_certificates());
    let mut subjects = certificates.filter_map(|certificate| certificate.subject().ok());
    subjects.any(|subject| snapshot.name_of(&subject).is_ok_and(|own| own == name))
}

impl Security for PeerSecurity {
    fn policy(&self) -> Policy {
        let snapshot = self.endpoint.current();
        let tls = snapshot.tls.as_ref();
        Policy {
            tls: tls.and_then(|tls| Some((Arc::clone(&tls.server), tls.client.clone()?))),
            credentials: snapshot.peer_login.as_ref().map(|login| Credentials::Scram {
                hash: Hash::Sha512,
                user: login.user.clone(),
                password: login.passwords[&login.user].clone(),
                is_token: false,
            }),
            is_optional: self.is_optional,
            failure_delay: snapshot.limits.failure_delay,
        }
    }

    fn start_login(&self) -> Box<dyn Exchange> {
        let passwords = self.endpoint.current().peer_login.as_ref().map(|it| it.passwords.clone());
        let lookup = move |user: &str, _| {
            let credential = Credential::from_password(Hash::Sha512, passwords?.get(user)?);
            Some(Account { credential, login: Login::of_user(user) })
        };
        Box::new(scram::Server::new(Hash::Sha512, Box::new(lookup)))
    }

    fn authorize(
        &self,
        address: SocketAddr,
        certificate: Option<&[u8]>,
        user: Option<&str>,
    ) -> Result<(), String> {
        let snapshot = self.endpoint.current();
        let name = match (user, certificate) {
            (Some(user), _) => user.to_owned(),
            (None, Some(certificate)) => snapshot.certificate_name(certificate)?,
            (None, None) => "ANONYMOUS".to_owned(),
        };
        let ip = address.ip().to_canonical();
        if !is_own_name(&snapshot, &name) && !self.accounts.may_act_as_node(&name, ip) {
            return Err(format!("{name:?} is not in super.users and lacks CLUSTER_ACTION"));
        }
        let user = security::Principal::user(&name);
        self.accounts.audit(&self.endpoint.port.listener, address, self.method(), Ok(&user));
        Ok(())
    }

    fn record_failure(&self, address: SocketAddr, reason: &str) {
        self.accounts.audit(&self.endpoint.port.listener, address, self.method(), Err(reason));
    }
}
