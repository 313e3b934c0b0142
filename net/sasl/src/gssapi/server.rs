//! The server side of GSSAPI: accepts a ticket, then negotiates that there is no security layer.
//!
//! As in Kafka, the client's authorization id is ignored: the principal is always the ticket's.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use ring::digest::{SHA256, digest};
use subtle::ConstantTimeEq;

use super::der::Malformed;
use super::encryption::Key;
use super::keytab::Keytab;
use super::messages::{Authenticator, Principal, Request, Ticket};
use crate::{Exchange, Failure, Login, Reason, Step};

/// Kerberos's default tolerance between clocks.
const CLOCK_SKEW_SECONDS: i64 = 300;
/// Logins within twice the clock skew. Only holders of a valid ticket can add entries.
const REPLAY_ENTRIES_MAX: usize = 1 << 20;

const TICKET_USAGE: u32 = 2;
const AUTHENTICATOR_USAGE: u32 = 11;
const ACCEPTOR_SEAL_USAGE: u32 = 22;
const INITIATOR_SEAL_USAGE: u32 = 24;
const SENT_BY_ACCEPTOR: u8 = 1;
const NO_SECURITY_LAYER: u8 = 1;

/// Why a Kerberos login failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KerberosError {
    #[error("malformed Kerberos message")]
    Malformed,
    #[error("the Kerberos ticket is for another service principal")]
    OtherService,
    #[error("the Kerberos ticket uses an encryption type other than AES")]
    EncryptionType,
    #[error("no key of the keytab decrypts the Kerberos ticket; the keytab may be outdated")]
    WrongKey,
    #[error("the Kerberos ticket has expired or is not valid yet")]
    Expired,
    #[error("the client failed to prove that it owns the Kerberos ticket")]
    Proof,
    #[error("the client's clock differs from this node's by more than 5 minutes")]
    ClockSkew,
    #[error("the Kerberos authenticator was replayed, or the replay cache is full")]
    Replay,
    #[error("no rule of sasl.kerberos.principal.to.local.rules yields a name")]
    NoRule,
}

impl From<Malformed> for KerberosError {
    fn from(_: Malformed) -> KerberosError {
        KerberosError::Malformed
    }
}

/// The authenticators that a node has accepted recently, by their time. Shared by its shards'
/// login threads.
#[derive(Default)]
pub struct ReplayCache(Mutex<BTreeSet<(i64, [u8; 16])>>);

impl ReplayCache {
    fn is_fresh(&self, time: i64, authenticator: &[u8], now: i64) -> bool {
        let id = *digest(&SHA256, authenticator).as_ref().first_chunk().expect("32 bytes");
        let mut seen = self.0.lock().expect("no panic while locked");
        while seen.first().is_some_and(|(time, _)| *time < now - CLOCK_SKEW_SECONDS) {
            seen.pop_first();
        }
        seen.len() < REPLAY_ENTRIES_MAX && seen.insert((time, id))
    }
}

/// Maps a Kerberos principal to a user name.
pub type NameMapper = Box<dyn Fn(&Principal) -> Option<String> + Send + Sync>;

/// What all logins on a listener share.
pub struct Acceptor {
    pub keytab: Keytab,
    pub replays: Arc<ReplayCache>,
    pub local_name: NameMapper,
}

/// The server side of GSSAPI.
pub struct Server(State);

enum State {
    Ticket(Arc<Acceptor>),
    /// The AP-REP is sent; the client acknowledges it with an empty message.
    Replied(Context),
    Offered(Context),
    Finished,
}

struct Context {
    name: String,
    key: Key,
    sequence_number: u32,
}

impl Server {
    pub fn new(acceptor: Arc<Acceptor>) -> Server {
        Server(State::Ticket(acceptor))
    }
}

impl Exchange for Server {
    fn step(&mut self, message: &[u8], now_ms: i64) -> Result<Step, Failure> {
        let (context, reply) = match std::mem::replace(&mut self.0, State::Finished) {
            State::Ticket(acceptor) => acceptor.accept(message, now_ms / 1000)?,
            State::Replied(context) if message.is_empty() => (context, None),
            State::Replied(_) => return Err(Reason::Malformed.into()),
            State::Offered(context) if context.is_accepted(message) => {
                return Ok(Step::Done { message: None, login: Login::of_user(&context.name) });
            }
            State::Offered(context) => return Err(failure(KerberosError::Proof, &context.name)),
            State::Finished => return Err(Reason::Finished.into()),
        };
        let challenge;
        (challenge, self.0) = match reply {
            Some(reply) => (reply, State::Replied(context)),
            None => (context.offer(), State::Offered(context)),
        };
        Ok(Step::Challenge(challenge))
    }
}

fn failure(error: KerberosError, user: &str) -> Failure {
    Reason::from(error).of_user(user)
}

impl Acceptor {
    /// Returns the context, and the AP-REP if the client asks for one.
    fn accept(&self, token: &[u8], now: i64) -> Result<(Context, Option<Vec<u8>>), Failure> {
        let request = Request::parse(token).map_err(KerberosError::from)?;
        let ticket = self.open_ticket(&request)?;
        self.authenticate(&request, &ticket, now)
            .map_err(|error| failure(error, &ticket.client.to_string()))
    }

    fn open_ticket(&self, request: &Request<'_>) -> Result<Ticket, KerberosError> {
        let mut keys = self.keytab.0.iter().filter(|(name, _)| *name == request.service).peekable();
        keys.peek().ok_or(KerberosError::OtherService)?;
        if !(17..=20).contains(&request.ticket.encryption_type) {
            return Err(KerberosError::EncryptionType);
        }
        let plaintext = keys
            .filter(|(_, key)| key.encryption_type == request.ticket.encryption_type)
            .find_map(|(_, key)| key.decrypt(TICKET_USAGE, request.ticket.ciphertext));
        Ok(Ticket::parse(&plaintext.ok_or(KerberosError::WrongKey)?)?)
    }

    fn authenticate(
        &self,
        request: &Request<'_>,
        ticket: &Ticket,
        now: i64,
    ) -> Result<(Context, Option<Vec<u8>>), KerberosError> {
        let validity = ticket.start - CLOCK_SKEW_SECONDS..=ticket.end + CLOCK_SKEW_SECONDS;
        if ticket.is_invalid || !validity.contains(&now) {
            return Err(KerberosError::Expired);
        }
        let session_key = ticket.session_key.as_ref().ok_or(KerberosError::EncryptionType)?;
        let ciphertext = request.authenticator.ciphertext;
        let plaintext = session_key.decrypt(AUTHENTICATOR_USAGE, ciphertext);
        let authenticator = Authenticator::parse(&plaintext.ok_or(KerberosError::Proof)?)?;
        if authenticator.client != ticket.client {
            return Err(KerberosError::Proof);
        }
        if (authenticator.time - now).abs() > CLOCK_SKEW_SECONDS {
            return Err(KerberosError::ClockSkew);
        }
        if !self.replays.is_fresh(authenticator.time, ciphertext, now) {
            return Err(KerberosError::Replay);
        }
        let key = authenticator.subkey.clone().unwrap_or_else(|| Some(session_key.clone()));
        let context = Context {
            name: (self.local_name)(&ticket.client).ok_or(KerberosError::NoRule)?,
            key: key.ok_or(KerberosError::EncryptionType)?,
            sequence_number: authenticator.sequence_number,
        };
        Ok((context, request.wants_reply.then(|| authenticator.reply(session_key))))
    }
}

impl Context {
    /// The header of a wrap token (RFC 4121, section 4.2.6.2), with zero counts as it is signed.
    fn header(&self, flags: u8) -> Vec<u8> {
        [[5, 4, flags, 0xff, 0, 0, 0, 0], u64::from(self.sequence_number).to_be_bytes()].concat()
    }

    fn offer(&self) -> Vec<u8> {
        let (mut header, payload) = (self.header(SENT_BY_ACCEPTOR), [NO_SECURITY_LAYER, 0, 0, 0]);
        let checksum = self.key.checksum(ACCEPTOR_SEAL_USAGE, &[&payload[..], &header].concat());
        header[5] = checksum.len() as u8;
        [&header[..], &payload, &checksum].concat()
    }

    /// Whether `token` is the client's signed choice of no security layer.
    fn is_accepted(&self, token: &[u8]) -> bool {
        let Some((header, body)) = token.split_first_chunk::<16>() else { return false };
        let count = |at: usize| usize::from(u16::from_be_bytes([header[at], header[at + 1]]));
        let Some(payload_bytes @ 4..) = body.len().checked_sub(count(4)) else { return false };
        let mut body = body.to_vec();
        let rotation = count(6) % body.len();
        body.rotate_left(rotation);
        let (payload, checksum) = body.split_at(payload_bytes);
        let signed = self.header(0);
        let expected = self.key.checksum(INITIATOR_SEAL_USAGE, &[payload, &signed].concat());
        bool::from(expected.ct_eq(checksum))
            && header[..4] == signed[..4]
            && payload[0] == NO_SECURITY_LAYER
    }
}
