//! The steps from a new connection to one that takes ordinary requests (KIP-35, KIP-152, KIP-368).
//!
//! The caller sends each [`Setup::request`] and passes its response to [`Setup::advance`]. Responses
//! are read in place, so no count that a broker declares decides an allocation.

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use protocol::api::is_flexible;
use protocol::wire::{Reader, WireError, WriteWire};
use protocol::{ApiKey, ErrorCode as Code, RequestHeader};
use sasl::client::{Client, Credentials, KeyCache};

use super::{SetupError, Versions};
use crate::ErrorCode;

/// After version 0, the login's messages would travel without a request around them.
const HANDSHAKE_VERSION: i16 = 1;
const SESSION_LIFETIME_FROM: i16 = 1;
/// A longer session is renewed as if it had this lifetime, which keeps deadlines in range.
const SESSION_LIFETIME_MAX: Duration = Duration::from_secs(30 * 86_400);
/// Of the mechanisms that a listener offers, an error keeps this many.
const OFFERED_MAX: usize = 16;

/// How one kind of client begins its connections.
#[derive(Debug)]
pub struct Profile {
    /// Sent from ApiVersions 3 on (KIP-511).
    pub software_name: &'static str,
    /// The version of the first ApiVersions request.
    pub first_version: i16,
    /// Whether version 0 follows if that request fails, as it does before Kafka 2.4.
    pub falls_back: bool,
    /// The highest version of SaslAuthenticate to use, up to 2.
    pub authenticate_version_max: i16,
}

/// A request without its header.
#[derive(Debug)]
pub struct SetupRequest {
    pub api: ApiKey,
    pub version: i16,
    pub body: Vec<u8>,
}

impl SetupRequest {
    /// The complete frame. `header` must have this request's API and version.
    pub fn frame(&self, header: &RequestHeader) -> Bytes {
        let mut out = BytesMut::zeroed(size_of::<u32>());
        header.encode(&mut out);
        out.put_slice(&self.body);
        let length = (out.len() - size_of::<u32>()) as u32;
        out[..size_of::<u32>()].copy_from_slice(&length.to_be_bytes());
        out.freeze()
    }
}

enum Step {
    Versions { version: i16 },
    Mechanism(Credentials),
    Login { version: i16, client: Box<Client>, message: Vec<u8> },
    Done,
}

/// One exchange. It may move to another thread between steps.
pub struct Setup {
    profile: &'static Profile,
    step: Step,
    /// Until the versions are known.
    credentials: Option<Credentials>,
    is_on_socket: bool,
    key_cache: KeyCache,
    versions: Versions,
    lifetime: Option<Duration>,
}

impl Setup {
    /// For a new connection. On a Unix socket the kernel identifies the client, so there a listener
    /// without SASL is accepted in spite of `credentials`.
    pub fn new(
        profile: &'static Profile,
        credentials: Option<Credentials>,
        is_on_socket: bool,
    ) -> Setup {
        let (step, versions) =
            (Step::Versions { version: profile.first_version }, Versions::default());
        Setup {
            profile,
            step,
            credentials,
            is_on_socket,
            key_cache: KeyCache::default(),
            versions,
            lifetime: None,
        }
    }

    /// Logs in again on an open connection whose broker serves `versions`.
    pub fn renewal(
        profile: &'static Profile,
        credentials: Option<Credentials>,
        versions: Versions,
    ) -> Setup {
        let step = credentials.map_or(Step::Done, Step::Mechanism);
        Setup { step, versions, ..Setup::new(profile, None, false) }
    }

    /// Reuses the SCRAM keys of earlier logins with the same credentials.
    pub fn with_key_cache(self, key_cache: KeyCache) -> Setup {
        Setup { key_cache, ..self }
    }

    pub fn is_done(&self) -> bool {
        matches!(self.step, Step::Done)
    }

    /// Empty until ApiVersions has succeeded.
    pub fn versions(&self) -> &Versions {
        &self.versions
    }

    /// How long the connection may be used before it must log in again or be replaced: four fifths
    /// of the SASL session's lifetime, if it has one.
    pub fn renew_after(&self) -> Option<Duration> {
        self.lifetime.map(|lifetime| lifetime.min(SESSION_LIFETIME_MAX) / 5 * 4)
    }

    /// The request of the current step; `None` once the exchange is done.
    pub fn request(&self) -> Option<SetupRequest> {
        let mut body = Vec::new();
        let (api, version) = match &self.step {
            Step::Versions { version } => {
                if is_flexible(ApiKey::ApiVersions as i16, *version) {
                    body.put_string(true, self.profile.software_name);
                    body.put_string(true, env!("CARGO_PKG_VERSION"));
                }
                (ApiKey::ApiVersions, *version)
            }
            Step::Mechanism(credentials) => {
                body.put_string(false, credentials.mechanism().name());
                (ApiKey::SaslHandshake, HANDSHAKE_VERSION)
            }
            Step::Login { version, message, .. } => {
                let is_compact = is_flexible(ApiKey::SaslAuthenticate as i16, *version);
                body.put_bytes_len(is_compact, Some(message.len()));
                body.put_slice(message);
                (ApiKey::SaslAuthenticate, *version)
            }
            Step::Done => return None,
        };
        body.put_no_tags(is_flexible(api as i16, version));
        Some(SetupRequest { api, version, body })
    }

    /// Takes the current step's response from after its header. With SCRAM, a response to
    /// SaslAuthenticate can take milliseconds, to derive a key.
    pub fn advance(&mut self, body: &mut Reader<'_>) -> Result<(), SetupError> {
        match &mut self.step {
            &mut Step::Versions { version } => self.step = self.after_versions(body, version)?,
            Step::Mechanism(credentials) => {
                let (code, mechanism) = (ErrorCode(body.i16()?), credentials.mechanism().name());
                self.step = match code.known() {
                    Code::None => {
                        let (client, message) = credentials.start();
                        let client = client.with_key_cache(self.key_cache.clone());
                        let known = 0..=self.profile.authenticate_version_max;
                        let version = self.version_of(ApiKey::SaslAuthenticate, known)?;
                        Step::Login { version, client: Box::new(client), message }
                    }
                    Code::IllegalSaslState if self.is_on_socket => Step::Done,
                    Code::IllegalSaslState => return Err(SetupError::NoSasl { mechanism }),
                    _ => {
                        let offered = read_offered(body)?;
                        return Err(SetupError::Mechanism { mechanism, code, offered });
                    }
                };
            }
            Step::Login { version, client, message } => {
                let (challenge, lifetime) = read_challenge(body, *version)?;
                self.lifetime = lifetime.or(self.lifetime);
                match client.respond(challenge)? {
                    Some(next) => *message = next,
                    None => self.step = Step::Done,
                }
            }
            Step::Done => {}
        }
        Ok(())
    }

    /// A broker that lacks the version responds in version 0, which also begins with the code.
    fn after_versions(&mut self, body: &mut Reader<'_>, version: i16) -> Result<Step, SetupError> {
        self.versions = match read_versions(body, version) {
            Err(_) if self.profile.falls_back && version > 0 => {
                return Ok(Step::Versions { version: 0 });
            }
            versions => versions?,
        };
        let Some(credentials) = self.credentials.take() else { return Ok(Step::Done) };
        self.version_of(ApiKey::SaslHandshake, HANDSHAKE_VERSION..=HANDSHAKE_VERSION)?;
        Ok(Step::Mechanism(credentials))
    }

    fn version_of(&self, api: ApiKey, known: RangeInclusive<i16>) -> Result<i16, SetupError> {
        self.versions.highest(api, known).ok_or(SetupError::Unsupported(api))
    }
}

fn read_versions(body: &mut Reader<'_>, version: i16) -> Result<Versions, SetupError> {
    match body.i16()? {
        0 => Ok(Versions::read(body, is_flexible(ApiKey::ApiVersions as i16, version))?),
        code => Err(SetupError::Versions(ErrorCode(code))),
    }
}

fn read_offered(body: &mut Reader<'_>) -> Result<Vec<String>, WireError> {
    let count = body.array_len(false)?.min(OFFERED_MAX);
    (0..count).map(|_| body.string(false).map(text)).collect()
}

/// Reads a response to SaslAuthenticate: the broker's message, and the session's lifetime.
fn read_challenge<'a>(
    body: &mut Reader<'a>,
    version: i16,
) -> Result<(&'a [u8], Option<Duration>), SetupError> {
    let is_compact = is_flexible(ApiKey::SaslAuthenticate as i16, version);
    let (code, message) = (body.i16()?, body.nullable_string(is_compact)?);
    if code != 0 {
        return Err(SetupError::Rejected { code: ErrorCode(code), message: message.map(text) });
    }
    let challenge = body.nullable_bytes(is_compact)?.unwrap_or_default();
    let lifetime_ms = if version >= SESSION_LIFETIME_FROM { body.i64()? } else { 0 };
    let lifetime_ms = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0);
    Ok((challenge, lifetime_ms.map(Duration::from_millis)))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
