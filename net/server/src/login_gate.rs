//! The login gate of one connection: the TLS handshake, then SASL, then the session's expiry.
//! Without SASL, the identity comes from the certificate or from the user of the Unix socket.
//!
//! Invariants: until the client has logged in, the service sees only ApiVersions, frames have the
//! login's size limits, the login deadline runs, and the connection's memory is charged to
//! `pending_logins`. The gate handles a frame only when no request is running, and no later frame
//! is split before it is done.

use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    pin::pin,
    rc::Rc,
    task::Poll,
    time::Duration,
};

use bytes::Bytes;
use protocol::{ApiKey, RequestHeader};
use runtime::{
    net::LocalUser,
    task::compute_login,
    time::{Instant, sleep, wall_clock_ms},
};
use transport::{HandshakeError, Stream};

use crate::{
    authenticator::Authenticator,
    close_reason::CloseReason,
    connection_info::ConnectionInfo,
    deadlines::ConnectionDeadlines,
    frame::FrameSplitter,
    identity::Identity,
    pending_logins::PendingLogin,
    sasl_session::{self, AUTHENTICATE, Action, Attempt, HANDSHAKE},
    shard_state::ShardState,
};

/// Keeps the arithmetic on instants in range, whatever expiry a token claims.
const SESSION_MAX: Duration = Duration::from_secs(10 * 365 * 86_400);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The connection has just been accepted on a secured listener.
    Accepted,
    /// Requests pass.
    Open,
    /// Requests pass until the session expires.
    OpenUntil(Instant),
    AwaitingHandshake,
    Authenticating,
}

/// The response to a frame that the gate handled, and the reason to close after it.
pub type Verdict = (Option<Bytes>, Result<(), CloseReason>);

pub struct LoginGate {
    shard: Rc<ShardState>,
    info: Rc<ConnectionInfo>,
    deadlines: Rc<ConnectionDeadlines>,
    /// `None` on a plaintext listener.
    authenticator: Option<Rc<dyn Authenticator>>,
    /// See [`Authenticator::awaits_first_users`].
    began_before_users: bool,
    phase: Cell<Phase>,
    splitter: Cell<FrameSplitter>,
    attempt: RefCell<Option<Attempt>>,
    /// Set from the start of the first login until it succeeds.
    pending: RefCell<Option<PendingLogin>>,
}

impl LoginGate {
    pub fn new(
        shard: &Rc<ShardState>,
        info: &Rc<ConnectionInfo>,
        deadlines: &Rc<ConnectionDeadlines>,
        authenticator: Option<Rc<dyn Authenticator>>,
    ) -> LoginGate {
        LoginGate {
            began_before_users: authenticator.as_ref().is_some_and(|it| it.awaits_first_users()),
            shard: Rc::clone(shard),
            info: Rc::clone(info),
            deadlines: Rc::clone(deadlines),
            phase: Cell::new(if authenticator.is_some() { Phase::Accepted } else { Phase::Open }),
            authenticator,
            splitter: Cell::new(shard.splitter),
            attempt: RefCell::default(),
            pending: RefCell::default(),
        }
    }

    /// Opens the gate for a client that has logged in on another shard.
    pub fn resume(&self, session_expiry: Option<Instant>) {
        self.phase.set(session_expiry.map_or(Phase::Open, Phase::OpenUntil));
        self.info.set_session_expiry(session_expiry);
    }

    /// Whether the client has logged in and is not re-authenticating.
    pub fn is_open(&self) -> bool {
        matches!(self.phase.get(), Phase::Open | Phase::OpenUntil(_))
    }

    /// When the client must have re-authenticated, if ever.
    pub fn session_expiry(&self) -> Option<Instant> {
        match self.phase.get() {
            Phase::OpenUntil(expiry) => Some(expiry),
            _ => None,
        }
    }

    /// The splitter with the frame limit that applies now.
    pub fn splitter(&self) -> FrameSplitter {
        self.splitter.get()
    }

    /// Until the first login, charges the bytes that the connection `holds` outside the gate, and
    /// the state of its SASL exchange.
    pub fn charge(&self, holds: impl FnOnce() -> usize) {
        if let Some(pending) = &*self.pending.borrow() {
            let exchange = self.attempt.borrow().as_ref().map_or(0, |it| it.exchange.held_bytes());
            pending.charge(holds() + exchange, &self.deadlines);
        }
    }

    /// Runs before the first read: starts the login deadline and completes the TLS handshake.
    pub async fn begin(&self, stream: &Stream) -> Result<(), CloseReason> {
        match &self.authenticator {
            Some(authenticator) if self.phase.get() == Phase::Accepted => {
                Box::pin(self.secure(&**authenticator, stream)).await
            }
            _ => Ok(()),
        }
    }

    async fn secure(
        &self,
        authenticator: &dyn Authenticator,
        stream: &Stream,
    ) -> Result<(), CloseReason> {
        let limits = authenticator.limits();
        self.deadlines.login.set(Some(self.info.accepted + limits.timeout));
        self.pending.replace(Some(PendingLogin::new(&self.shard.pending_logins, self.info.id)));
        let mut handshake = pin!(stream.handshake());
        let handshake = poll_fn(|cx| match self.shard.is_stopping() {
            true => Poll::Ready(Err(CloseReason::Stopped)),
            false => handshake.as_mut().poll(cx).map(Ok),
        });
        let certificate = match handshake.await? {
            Ok(certificate) => certificate,
            Err(HandshakeError::Closed) => return Err(CloseReason::Client),
            Err(HandshakeError::Io(error)) => return Err(error.into()),
            Err(error) => {
                let reason = match error {
                    HandshakeError::Plaintext => {
                        "the client sent plaintext to a TLS listener; its \
                        security.protocol must be SSL or SASL_SSL"
                            .to_owned()
                    }
                    other => other.to_string(),
                };
                return Err(self.fail(authenticator, "SSL", reason).await);
            }
        };
        if !authenticator.mechanisms().is_empty() {
            self.phase.set(Phase::AwaitingHandshake);
            self.splitter.set(FrameSplitter::before_login(limits.frame_bytes_max));
            return Ok(());
        }
        let (method, identity) = match (self.info.local_user, certificate) {
            (Some(user), _) => ("UNIX", local_identity(authenticator, user)),
            (None, Some(certificate)) => {
                let name = authenticator.certificate_name(&certificate);
                ("SSL", name.map(|name| Identity::of_connection(name, "SSL")))
            }
            (None, None) => {
                self.deadlines.login.set(None);
                self.pending.take();
                self.phase.set(Phase::Open);
                return Ok(());
            }
        };
        match identity {
            Ok(identity) => self.admit(authenticator, identity, None),
            Err(reason) => return Err(self.fail(authenticator, method, reason).await),
        }
        Ok(())
    }

    /// Whether this frame is for [`Self::handle`] instead of the service.
    pub fn intercepts(&self, api_key: Option<i16>, received: Instant) -> bool {
        let is_sasl = matches!(api_key, Some(HANDSHAKE | AUTHENTICATE));
        match self.phase.get() {
            Phase::Open => is_sasl,
            Phase::OpenUntil(expiry) => is_sasl || received >= expiry,
            Phase::AwaitingHandshake => api_key != Some(ApiKey::ApiVersions as i16),
            Phase::Accepted | Phase::Authenticating => true,
        }
    }

    pub async fn handle(&self, mut frame: Bytes) -> Verdict {
        let api_key = frame.first_chunk().map(|key| i16::from_be_bytes(*key));
        let authenticator = match (self.phase.get(), api_key, &self.authenticator) {
            (Phase::AwaitingHandshake | Phase::Authenticating, _, Some(authenticator))
            | (Phase::OpenUntil(_), Some(HANDSHAKE), Some(authenticator)) => &**authenticator,
            (_, Some(HANDSHAKE | AUTHENTICATE), _) => {
                let message = "SaslAuthenticate request received after successful authentication";
                let header = RequestHeader::parse(&mut frame).ok();
                return match header.and_then(|it| sasl_session::illegal_state(&it, message)) {
                    Some(response) => (Some(response), Ok(())),
                    None => (None, Err(CloseReason::Service("invalid SASL request".into()))),
                };
            }
            _ => return (None, Err(CloseReason::SessionExpired)),
        };
        let limits = authenticator.limits();
        if self.deadlines.login.get().is_none() {
            self.deadlines.login.set(Some(Instant::now() + limits.timeout));
        }
        let identity = self.info.identity();
        let previous = identity.as_deref();
        let mut action = sasl_session::receive(authenticator, self.attempt.take(), previous, frame);
        loop {
            action = match action {
                Action::Evaluate(mut attempt, header, message) => {
                    let now_ms = wall_clock_ms();
                    let step = move || (attempt.exchange.step(&message, now_ms), attempt);
                    let (step, attempt) = compute_login(step).await;
                    let limit = limits.sessions_max.iter().find(|(of, _)| *of == attempt.mechanism);
                    let (header, session_max) = (header.as_ref(), limit.map(|(_, max)| *max));
                    sasl_session::conclude(attempt, header, step, previous, session_max, now_ms)
                }
                Action::Respond(response, attempt) => {
                    self.attempt.replace(Some(attempt));
                    self.phase.set(Phase::Authenticating);
                    self.splitter.set(FrameSplitter::during_login(limits.sasl_frame_bytes_max));
                    return (Some(response), Ok(()));
                }
                Action::Admit { response, identity, lifetime } => {
                    self.admit(authenticator, identity, lifetime);
                    return (response, Ok(()));
                }
                Action::Fail { response, method, reason } => {
                    // Clients retry a closed connection, but not a rejected login.
                    let is_early = method.starts_with("SCRAM") && self.began_before_users;
                    let response = response.filter(|_| !is_early);
                    return (response, Err(self.fail(authenticator, method, reason).await));
                }
            };
        }
    }

    fn admit(
        &self,
        authenticator: &dyn Authenticator,
        identity: Identity,
        lifetime: Option<Duration>,
    ) {
        authenticator.record(&self.info, identity.method, Ok(&identity));
        self.shard.counters.authentications.add(1);
        self.info.set_identity(identity);
        self.deadlines.login.set(None);
        self.pending.take();
        self.splitter.set(self.shard.splitter);
        let until =
            |lifetime: Duration| Phase::OpenUntil(Instant::now() + lifetime.min(SESSION_MAX));
        self.phase.set(lifetime.map_or(Phase::Open, until));
        self.info.set_session_expiry(self.session_expiry());
    }

    async fn fail(
        &self,
        authenticator: &dyn Authenticator,
        method: &'static str,
        reason: String,
    ) -> CloseReason {
        authenticator.record(&self.info, method, Err(&reason));
        sleep(authenticator.limits().failure_delay).await;
        CloseReason::Authentication { method, reason }
    }
}

fn local_identity(authenticator: &dyn Authenticator, user: LocalUser) -> Result<Identity, String> {
    let mapped = authenticator.mapped_name(user)?;
    let is_local = mapped.is_none();
    let name = mapped.unwrap_or_else(|| user.uid.to_string());
    Ok(Identity { is_local, ..Identity::of_connection(name, "UNIX") })
}
