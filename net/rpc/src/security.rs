//! TLS and SCRAM between nodes, negotiated between the greeting and the hello.
//!
//! ```text
//! acceptor   greeting  offers its layers: 1 TLS, 2 SCRAM-SHA-512
//! initiator  upgrade   8 bytes: magic, 0xffff in place of a hello's version, the chosen layers, 0
//! both       the TLS handshake, then SCRAM messages, each after a length (u16); an empty one fails
//! ```
//!
//! Without a chosen layer there is no upgrade block, so nodes that predate it interoperate. The
//! offer is not authenticated. That allows no downgrade, because each side insists on all of its
//! own layers unless [`Policy::is_optional`] is set for a rolling change.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use runtime::task::compute_login;
use runtime::time::{sleep, wall_clock_ms};
use sasl::client::Credentials;
use sasl::{Exchange, Step};
use transport::{ClientConfig, HandshakeError, ServerConfig, Stream};

use crate::hello::MAGIC;
use crate::{CloseReason, Rejection};

const TLS: u8 = 1;
const SCRAM: u8 = 2;
const UPGRADE_BYTES: usize = 8;
const UPGRADE: [u8; 6] = [MAGIC[0], MAGIC[1], MAGIC[2], MAGIC[3], 0xff, 0xff];

/// The security of a node's peer connections. It is asked again for every connection.
pub trait Security {
    fn policy(&self) -> Policy;

    /// Starts the server side of a peer's SCRAM-SHA-512 login.
    fn start_login(&self) -> Box<dyn Exchange>;

    /// Decides whether a peer that passed all layers may act as a node.
    fn authorize(
        &self,
        address: SocketAddr,
        certificate: Option<&[u8]>,
        user: Option<&str>,
    ) -> Result<(), String>;

    /// Reports an inbound connection that failed to authenticate.
    fn record_failure(&self, address: SocketAddr, reason: &str);
}

/// The layers that a node uses.
#[derive(Default)]
pub struct Policy {
    pub tls: Option<(Arc<ServerConfig>, Arc<ClientConfig>)>,
    /// This node's SCRAM-SHA-512 login.
    pub credentials: Option<Credentials>,
    /// Peers that lack a layer are accepted too.
    pub is_optional: bool,
    /// The wait before a wrong password is reported.
    pub failure_delay: Duration,
}

impl Policy {
    pub(crate) fn layers(&self) -> u8 {
        (u8::from(self.tls.is_some()) * TLS) | (u8::from(self.credentials.is_some()) * SCRAM)
    }

    /// The initiator's side: applies the layers that the acceptor has `offered`. The magic is
    /// already sent. Returns whether there was an upgrade, which has used it.
    pub(crate) async fn upgrade(
        self,
        stream: &mut Stream,
        buffer: &mut BytesMut,
        host: &str,
        offered: u8,
    ) -> Result<bool, CloseReason> {
        let layers = self.layers() & offered;
        if layers != self.layers() && !self.is_optional {
            return Err(CloseReason::Rejected(Rejection::Unsecured));
        }
        if layers == 0 {
            return Ok(false);
        }
        // Bytes that arrived in plaintext must not pass as if TLS had protected them.
        if !buffer.is_empty() {
            return Err(CloseReason::Rejected(Rejection::BadHello));
        }
        stream
            .write_all(&mut vec![[&UPGRADE[MAGIC.len()..], &[layers, 0]].concat().into()])
            .await?;
        if let Some((_, config)) = self.tls.filter(|_| layers & TLS != 0) {
            stream.connect_tls(config, host)?;
            stream.handshake().await?;
        }
        let Some(credentials) = self.credentials.filter(|_| layers & SCRAM != 0) else {
            return Ok(true);
        };
        let (mut client, mut message) = credentials.start();
        loop {
            send(stream, &message).await?;
            let challenge = receive(stream, buffer).await?;
            if challenge.is_empty() {
                return Err(CloseReason::Security("it rejected this node's password".to_owned()));
            }
            let next;
            (next, client) = compute_login(move || (client.respond(&challenge), client)).await;
            match next.map_err(|error| CloseReason::Security(error.to_string()))? {
                Some(next) => message = next,
                None => return Ok(true),
            }
        }
    }

    /// The acceptor's side. The inner error is a rejection to send in reply to the hello.
    pub(crate) async fn accept(
        self,
        security: &dyn Security,
        stream: &mut Stream,
        buffer: &mut BytesMut,
        address: SocketAddr,
    ) -> Result<Result<(), Rejection>, CloseReason> {
        while buffer.len() < UPGRADE_BYTES && UPGRADE.iter().zip(&*buffer).all(|(a, b)| a == b) {
            read(stream, buffer).await?;
        }
        let layers = match buffer.starts_with(&UPGRADE) {
            true => buffer.split_to(UPGRADE_BYTES)[UPGRADE.len()],
            false => 0,
        };
        if layers & !self.layers() != 0 {
            return Err(CloseReason::Rejected(Rejection::BadHello));
        }
        let (mut certificate, mut user) = (None, None);
        if let Some((config, _)) = self.tls.as_ref().filter(|_| layers & TLS != 0) {
            stream.accept_tls(Arc::clone(config), buffer.split().freeze())?;
            certificate = stream.handshake().await?;
        }
        if layers & SCRAM != 0 {
            user = Some(self.verify_login(security.start_login(), stream, buffer).await?);
        }
        if layers != self.layers() {
            return Ok(if self.is_optional { Ok(()) } else { Err(Rejection::Unsecured) });
        }
        let verdict = security.authorize(address, certificate.as_deref(), user.as_deref());
        Ok(verdict.map_err(|reason| {
            security.record_failure(address, &reason);
            Rejection::NotAuthorized
        }))
    }

    async fn verify_login(
        &self,
        mut exchange: Box<dyn Exchange>,
        stream: &Stream,
        buffer: &mut BytesMut,
    ) -> Result<String, CloseReason> {
        loop {
            let (message, now_ms) = (receive(stream, buffer).await?, wall_clock_ms());
            let step;
            (step, exchange) =
                compute_login(move || (exchange.step(&message, now_ms), exchange)).await;
            match step {
                Ok(Step::Challenge(challenge)) => send(stream, &challenge).await?,
                Ok(Step::Done { message, login }) => {
                    send(stream, &message.unwrap_or_default()).await?;
                    return Ok(login.name);
                }
                Err(failure) => {
                    sleep(self.failure_delay).await;
                    let _ = send(stream, &[]).await;
                    return Err(CloseReason::Security(failure.to_string()));
                }
            }
        }
    }
}

impl From<HandshakeError> for CloseReason {
    fn from(error: HandshakeError) -> CloseReason {
        match error {
            HandshakeError::Closed => CloseReason::Closed,
            HandshakeError::Io(error) => CloseReason::Io(error),
            other => CloseReason::Security(other.to_string()),
        }
    }
}

async fn send(stream: &Stream, message: &[u8]) -> Result<(), CloseReason> {
    let too_long = |_| CloseReason::Security("SCRAM message is too long".to_owned());
    let length = u16::try_from(message.len()).map_err(too_long)?.to_le_bytes();
    Ok(stream.write_all(&mut vec![[&length[..], message].concat().into()]).await?)
}

async fn receive(stream: &Stream, buffer: &mut BytesMut) -> Result<Vec<u8>, CloseReason> {
    loop {
        let length = buffer.first_chunk().map(|length| usize::from(u16::from_le_bytes(*length)));
        if let Some(length) = length.filter(|length| buffer.len() >= 2 + length) {
            buffer.advance(2);
            return Ok(buffer.split_to(length).to_vec());
        }
        read(stream, buffer).await?;
    }
}

async fn read(stream: &Stream, buffer: &mut BytesMut) -> Result<(), CloseReason> {
    buffer.reserve(512);
    if stream.read(buffer).await? == 0 { Err(CloseReason::Closed) } else { Ok(()) }
}
