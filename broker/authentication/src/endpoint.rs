//! The reloadable security of one port: a client listener, the peer port or the HTTP port.
//!
//! Invariant: the snapshot is always a complete, valid configuration. A reload that fails keeps it.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, RwLock};
use std::time::{Duration, SystemTime};

use config::{BrokerValues, SecurityProtocol};
use runtime::net::LocalUser;
use sasl::Mechanism;
use server::LoginLimits;
use tls::rustls::pki_types::{CertificateDer, UnixTime};
use tls::rustls::server::danger::ClientCertVerifier;
use tls::rustls::{ClientConfig, ServerConfig};
use tls::{Certificate, Context, Setting, SettingError, Settings};
use tracing::{error, info, warn};

use crate::CertificateRules;
use crate::mechanisms::{self, Caches, Verifier};
use crate::peers::PeerLogin;
use crate::scope::Scope;
use crate::validity::{self, InvalidCertificate};

const NO_PANIC: &str = "no panic while locked";
/// A file that becomes readable keeps its size and its time.
const RETRY_SECONDS: i64 = 10;
const RULES: &str = "ssl.principal.mapping.rules";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Clients,
    /// The clients of a Unix socket.
    LocalClients,
    /// `is_alone`: the node is the only configured voter, so it can run without peers.
    Peers {
        mechanism_key: &'static str,
        is_alone: bool,
    },
    Http,
}

/// What an endpoint is; constant while the node runs.
pub(crate) struct Port {
    /// The listener whose `listener.name.` keys apply.
    pub listener: String,
    pub protocol: SecurityProtocol,
    pub role: Role,
}

pub(crate) struct Endpoint {
    pub port: Port,
    /// The host at which other nodes reach this one, if the configuration names it.
    peer_host: Option<String>,
    current: RwLock<Arc<Snapshot>>,
    /// The inputs of the last load, whether or not it succeeded.
    last_load: Mutex<LastLoad>,
    /// Apart from `last_load`, which is locked while files are read.
    reloads: Mutex<Reloads>,
}

/// What has become of the changes since the start.
#[derive(Clone, Default)]
pub(crate) struct Reloads {
    pub accepted: u64,
    /// Why the last change is not in use.
    pub rejection: Option<String>,
    /// A node that starts with the last change would fail, or could not join its cluster.
    pub prevents_restart: bool,
}

struct LastLoad {
    inputs: Inputs,
    /// When to repeat this load if it failed, in Unix seconds.
    retry_at: Option<i64>,
}

pub(crate) struct Snapshot {
    pub tls: Option<Tls>,
    pub rules: CertificateRules,
    pub verifiers: Vec<(Mechanism, Verifier)>,
    pub peer_login: Option<PeerLogin>,
    pub limits: LoginLimits,
}

pub(crate) struct Tls {
    pub context: Context,
    pub server: Arc<ServerConfig>,
    /// Only for peers.
    pub client: Option<Arc<ClientConfig>>,
    /// `None` if the port asks for no client certificate.
    pub client_verifier: Option<Arc<dyn ClientCertVerifier>>,
}

/// Everything whose change calls for a reload.
#[derive(PartialEq)]
struct Inputs {
    keys: Vec<(String, String)>,
    files: Vec<Option<(SystemTime, u64)>>,
}

impl Endpoint {
    pub fn load(
        port: Port,
        peer_host: Option<&str>,
        values: &BrokerValues,
        caches: &Caches,
    ) -> Result<Self, SettingError> {
        let last_load = Mutex::new(LastLoad { inputs: port.inputs(values), retry_at: None });
        let snapshot = port.load(values, caches)?;
        // Not an error: a dynamic config may name a newer store, and other listeners still work.
        if let Err(InvalidCertificate { problem, .. }) =
            snapshot.check_validity(None, validity::now())
        {
            let listener = &port.listener;
            warn!(listener, "{problem}, so TLS handshakes fail; replace the key store");
        }
        let (current, peer_host) = (RwLock::new(Arc::new(snapshot)), peer_host.map(str::to_owned));
        Ok(Endpoint { port, peer_host, current, last_load, reloads: Mutex::default() })
    }

    pub fn reloads(&self) -> Reloads {
        self.reloads.lock().expect(NO_PANIC).clone()
    }

    pub fn current(&self) -> Arc<Snapshot> {
        Arc::clone(&self.current.read().expect(NO_PANIC))
    }

    /// Reloads if a key or a file has changed. The inputs are read first, so a file that changes
    /// during the load is loaded again next time.
    pub fn refresh(&self, values: &BrokerValues, caches: &Caches, now: i64) {
        let (inputs, mut last) = (self.port.inputs(values), self.last_load.lock().expect(NO_PANIC));
        if inputs == last.inputs && last.retry_at.is_none_or(|at| now < at) {
            return;
        }
        let is_retry = inputs == last.inputs;
        *last = LastLoad { inputs, retry_at: None };
        let (listener, mut accepted) = (&self.port.listener, self.reloads().accepted);
        let loaded = self.port.load(values, caches);
        let (rejection, prevents_restart) =
            match loaded.map(|it| (self.check_successor(&it, now), it)) {
                Ok((Ok(()), snapshot)) => {
                    *self.current.write().expect(NO_PANIC) = Arc::new(snapshot);
                    info!(listener, "reloaded the security configuration");
                    accepted += 1;
                    (None, false)
                }
                Ok((Err(InvalidCertificate { problem, valid_from }), _)) => {
                    last.retry_at = valid_from;
                    warn!(listener, "{problem}; the previous security configuration stays");
                    (Some(problem), matches!(self.port.role, Role::Peers { .. }))
                }
                Err(error) => {
                    last.retry_at = Some(now + RETRY_SECONDS);
                    if !is_retry {
                        error!(
                            listener,
                            "failed to reload; the previous security configuration stays: {error}"
                        );
                    }
                    // The error may quote a value, which those who read health have no right to see.
                    let key = error.key.split('=').next().unwrap_or_default();
                    (Some(format!("{key} cannot be loaded, as the node's log explains")), true)
                }
            };
        let rejection = rejection.map(|reason| {
            format!(
                "listener {listener} keeps its previous security configuration, because {reason}; \
                 correct that before the node restarts"
            )
        });
        *self.reloads.lock().expect(NO_PANIC) = Reloads { accepted, rejection, prevents_restart };
    }

    /// Checks the certificates of a snapshot that is to replace the current one.
    fn check_successor(&self, new: &Snapshot, now: i64) -> Result<(), InvalidCertificate> {
        let current = self.current();
        new.check_validity(Some(&current), now)?;
        let (Role::Peers { .. }, Some(new), Some(old)) = (self.port.role, &new.tls, &current.tls)
        else {
            return Ok(());
        };
        validity::check_as_peer(&new.context, &old.context, self.peer_host.as_deref(), now)
    }

    /// Checks a dynamic change from `before` to `after` without applying it.
    pub fn validate(
        &self,
        before: &BrokerValues,
        after: &BrokerValues,
        caches: &Caches,
    ) -> Result<(), SettingError> {
        let listener = &self.port.listener;
        if before.security_values(listener) == after.security_values(listener) {
            return Ok(());
        }
        let (old, new) = (self.current(), self.port.load(after, caches)?);
        if let Err(InvalidCertificate { problem, .. }) = self.check_successor(&new, validity::now())
        {
            warn!(listener, "rejected a dynamic config: {problem}");
            return Err(SettingError::new(&format!("listener {listener}"), problem));
        }
        mechanisms::check_new_key_sets(&old.verifiers, &new.verifiers)?;
        let (Some(old), Some(new)) = (&old.tls, &new.tls) else { return Ok(()) };
        let require =
            |key: &str, what: &str, is_kept: fn(&Certificate<'_>, &Certificate<'_>) -> bool| {
                let mut old = old.context.own_certificates();
                let is_kept =
                    old.all(|old| new.context.own_certificates().any(|new| is_kept(&old, &new)));
                match is_kept || after.get(key).is_some_and(|it| it.eq_ignore_ascii_case("true")) {
                    true => Ok(()),
                    false => Err(SettingError::new(
                        key,
                        format!("is false, and the new key store {what}"),
                    )),
                }
            };
        require("ssl.allow.dn.changes", "has another subject", |old, new| {
            old.subject() == new.subject()
        })?;
        require("ssl.allow.san.changes", "lacks a subject alternative name", |old, new| {
            old.alternative_names.iter().all(|name| new.alternative_names.contains(name))
        })
    }
}

impl Port {
    fn tls_settings(&self, scope: Scope<'_>) -> Settings {
        // As in Kafka, the node-wide ssl.client.auth is for listeners without another login.
        let has_own_login = self.protocol.sasl || self.role == Role::Http;
        let inherited = |name: &str| match name {
            "ssl.client.auth" if has_own_login => None,
            _ => scope.get(name),
        };
        Settings::inheriting(|name| scope.prefixed(name), inherited)
    }

    fn inputs(&self, values: &BrokerValues) -> Inputs {
        let scope = Scope { values, listener: &self.listener };
        let mut files: Vec<PathBuf> = self.tls_settings(scope).files().map(PathBuf::from).collect();
        if self.protocol.sasl {
            files.extend(mechanisms::files(scope));
        }
        let stamp = |path: PathBuf| {
            let metadata = path.metadata().ok()?;
            Some((metadata.modified().ok()?, metadata.len()))
        };
        let files = files.into_iter().map(stamp).collect();
        Inputs { keys: values.security_values(&self.listener), files }
    }

    fn load(&self, values: &BrokerValues, caches: &Caches) -> Result<Snapshot, SettingError> {
        let scope = Scope { values, listener: &self.listener };
        Scope::reject_custom_class(scope.get("principal.builder.class"))?;
        let rules = match self.role {
            // The node's rules are for certificates; a broad one would map local users by accident.
            Role::LocalClients => scope.prefixed(RULES),
            Role::Clients | Role::Peers { .. } | Role::Http => scope.get(RULES),
        };
        let rules = rules.unwrap_or(Setting { key: RULES.to_owned(), value: "DEFAULT".to_owned() });
        let millis = |name| Duration::from_millis(Scope::number(scope.get(name)));
        let mut snapshot = Snapshot {
            tls: self.protocol.tls.then(|| self.load_tls(scope)).transpose()?,
            rules: CertificateRules::parse(&rules.value).map_err(|error| rules.error(error))?,
            verifiers: Vec::new(),
            peer_login: None,
            limits: LoginLimits {
                timeout: millis("millrace.login.timeout.ms"),
                frame_bytes_max: Scope::number(scope.get("millrace.login.frame.max.bytes")),
                sasl_frame_bytes_max: Scope::number(scope.get("sasl.server.max.receive.size")),
                failure_delay: millis("connection.failed.authentication.delay.ms"),
                sessions_max: Vec::new(),
            },
        };
        match self.role {
            Role::Clients | Role::LocalClients if self.protocol.sasl => {
                snapshot.verifiers = Verifier::load_all(scope, caches)?;
            }
            Role::Peers { mechanism_key, is_alone } if self.protocol.sasl => {
                snapshot.peer_login = Some(PeerLogin::load(scope, mechanism_key, is_alone)?);
                snapshot.verifiers =
                    vec![Verifier::load_for_peer_port(scope, mechanism_key, caches)];
            }
            _ => {}
        }
        for (mechanism, _) in &snapshot.verifiers {
            let ms = Scope::number(scope.of_mechanism(*mechanism, "connections.max.reauth.ms"));
            let session_max = (ms > 0).then(|| (*mechanism, Duration::from_millis(ms)));
            snapshot.limits.sessions_max.extend(session_max);
        }
        Ok(snapshot)
    }

    fn load_tls(&self, scope: Scope<'_>) -> Result<Tls, SettingError> {
        Scope::reject_custom_class(scope.get("ssl.engine.factory.class"))?;
        let settings = self.tls_settings(scope);
        if let Some([file, text]) = settings.competing_trust_stores() {
            warn!(file, text, "trusting the certificates of both keys; Kafka allows only one");
        }
        let context = settings.load()?;
        if let count @ 1.. = context.unusable_trusted_count() {
            warn!(
                listener = self.listener,
                count, "ignoring trusted certificates that are not strict DER; issue them again"
            );
        }
        let client =
            matches!(self.role, Role::Peers { .. }).then(|| context.client()).transpose()?;
        let client_verifier = context.client_verifier()?;
        if client_verifier.is_some() && context.trust_store_expiry().is_none() {
            let listener = &self.listener;
            warn!(
                listener,
                "any CA of this host can issue client certificates; set ssl.truststore.location"
            );
        }
        Ok(Tls { server: context.server()?, client, client_verifier, context })
    }
}

impl Snapshot {
    fn check_validity(&self, current: Option<&Self>, now: i64) -> Result<(), InvalidCertificate> {
        let current = current.and_then(|it| it.tls.as_ref()).map(|tls| &tls.context);
        self.tls.as_ref().map_or(Ok(()), |tls| validity::check(&tls.context, current, now))
    }

    pub fn client_verifier(&self) -> Option<&Arc<dyn ClientCertVerifier>> {
        self.tls.as_ref()?.client_verifier.as_ref()
    }

    /// The principal name of a client that has proven its key on another port, whose trust store
    /// may differ from this one's.
    pub fn chain_name(&self, chain: &[CertificateDer<'_>]) -> Result<String, String> {
        let (Some(verifier), [leaf, intermediates @ ..]) = (self.client_verifier(), chain) else {
            return Err("the listener accepts no certificates".to_owned());
        };
        verifier
            .verify_client_cert(leaf, intermediates, UnixTime::now())
            .map_err(|error| format!("the listener's trust store rejects it: {error}"))?;
        self.certificate_name(leaf)
    }

    /// The principal name of a verified certificate.
    pub fn certificate_name(&self, certificate: &[u8]) -> Result<String, String> {
        let subject = Certificate::parse(certificate).and_then(|certificate| certificate.subject());
        self.name_of(&subject.map_err(|error| format!("certificate subject: {error}"))?)
    }

    pub fn name_of(&self, subject: &str) -> Result<String, String> {
        self.rules.apply(subject).ok_or_else(|| unmatched(subject))
    }

    /// The network user that a rule maps the user of a Unix socket to; `None` for `DEFAULT`.
    pub fn mapped_name(&self, LocalUser { uid, gid }: LocalUser) -> Result<Option<String>, String> {
        let subject = format!("uid={uid},gid={gid}");
        self.rules.first_match(&subject).ok_or_else(|| unmatched(&subject))
    }
}

fn unmatched(subject: &str) -> String {
    format!("no rule of {RULES} matches {subject:?}")
}
