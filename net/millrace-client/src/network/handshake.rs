//! Opens a connection: ApiVersions, the SASL login, and a check of the cluster id.
//!
//! The last step exists because an address can pass to another cluster with the same topics.

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::BufMut;
use protocol::ErrorCode as Code;
use protocol::wire::{Reader, WriteWire};
use sasl::client::Client;

use crate::metadata::{read_cluster, write_request};
use crate::wire::{Api, Fault, Parsed, ReadFields, WriteFields, excerpt};
use crate::{Address, Error, Sasl};

/// Above Kafka's highest API key.
const API_KEYS_MAX: usize = 128;
const FINALIZED_FEATURES_TAG: u32 = 2;
/// What every broker must serve. Kafka has since 3.1.
const REQUIRED: [Api; 12] = [
    Api::PRODUCE,
    Api::FETCH,
    Api::LIST_OFFSETS,
    Api::METADATA,
    Api::OFFSET_COMMIT,
    Api::OFFSET_FETCH,
    Api::FIND_COORDINATOR,
    Api::INIT_PRODUCER_ID,
    Api::ADD_PARTITIONS,
    Api::ADD_OFFSETS,
    Api::END_TXN,
    Api::TXN_OFFSET_COMMIT,
];

/// What a broker serves.
#[derive(Debug, Clone, Default)]
pub(crate) struct Versions {
    /// By API key.
    ranges: Vec<Option<(i16, i16)>>,
    /// Whether transaction version 2 (KIP-890) is finalized.
    pub has_transactions_v2: bool,
}

impl Versions {
    pub fn range(&self, api_key: i16) -> Option<RangeInclusive<i16>> {
        self.ranges.get(api_key as usize)?.map(|(min, max)| min..=max)
    }

    /// The highest version that both sides know.
    pub fn choose(&self, api: Api) -> Option<i16> {
        let range = self.range(api.key as i16)?;
        Some(api.max.min(*range.end())).filter(|version| *version >= api.min.max(*range.start()))
    }

    /// Errors: `Protocol`.
    pub fn require(&self, api: Api) -> Result<(), Error> {
        let problem = || format!("it does not serve {:?} in version {}", api.key, api.min);
        self.choose(api).map(drop).ok_or_else(|| Error::protocol(problem()))
    }

    fn read(body: &mut Reader<'_>) -> Parsed<Versions> {
        let code = body.code()?;
        if code.known().is_error() {
            return Err(Fault(Error::protocol(format_args!("ApiVersions failed with {code}"))));
        }
        let mut versions = Versions { ranges: vec![None; API_KEYS_MAX], ..Versions::default() };
        body.structs(|api| {
            let (key, range) = (api.i16()?, (api.i16()?, api.i16()?));
            if let Some(known) = versions.ranges.get_mut(key as usize) {
                *known = Some(range);
            }
            Ok(())
        })?;
        let _throttle_ms = body.i32()?;
        for _ in 0..body.uvarint()? {
            let (tag, size) = (body.uvarint()?, body.uvarint()?);
            let mut field = Reader::new(body.take(size as usize)?);
            if tag == FINALIZED_FEATURES_TAG {
                field.structs(|feature| {
                    let (name, level, _) = (feature.string(true)?, feature.i16()?, feature.i16()?);
                    versions.has_transactions_v2 |= name == b"transaction.version" && level >= 2;
                    Ok(())
                })?;
            }
        }
        REQUIRED.into_iter().try_for_each(|api| versions.require(api)).map_err(Fault)?;
        Ok(versions)
    }
}

enum Step {
    Versions,
    Mechanism,
    /// With the message to send.
    Login(Box<Client>, Vec<u8>),
    ClusterId,
}

pub(super) struct Handshake {
    step: Step,
    /// On a Unix socket the kernel identifies the client, so the listener may have no login.
    is_on_socket: bool,
    /// The lifetime of the SASL session, if it has one.
    pub lifetime: Option<Duration>,
    /// The brokers that this one advertises as sockets.
    pub sockets: Vec<(i32, Address)>,
}

impl Handshake {
    pub fn new(is_on_socket: bool) -> Handshake {
        Handshake { step: Step::Versions, is_on_socket, lifetime: None, sockets: Vec::new() }
    }

    /// Logs in again on an open connection (KIP-368).
    pub fn renewal() -> Handshake {
        Handshake { step: Step::Mechanism, ..Handshake::new(false) }
    }

    /// A listener with SASL closes the connection at the first request that needs a login.
    pub fn is_at_first_ordinary_request(&self) -> bool {
        matches!(self.step, Step::ClusterId)
    }

    /// The request of the current step.
    pub fn request(&self, sasl: Option<&Sasl>) -> (Api, Vec<u8>) {
        let mut out = Vec::new();
        let api = match &self.step {
            Step::Versions => {
                out.text(env!("CARGO_PKG_NAME"));
                out.text(env!("CARGO_PKG_VERSION"));
                out.end();
                Api::API_VERSIONS
            }
            Step::Mechanism => {
                out.put_string(false, sasl.map_or("", |sasl| sasl.0.mechanism().name()));
                Api::SASL_HANDSHAKE
            }
            Step::Login(_, message) => {
                out.put_bytes_len(true, Some(message.len()));
                out.put_slice(message);
                out.end();
                Api::SASL_AUTHENTICATE
            }
            Step::ClusterId => {
                write_request(&mut out, [].into_iter(), false);
                Api::METADATA
            }
        };
        (api, out)
    }

    /// Takes the response of the current step, and returns whether it was the last.
    pub fn advance(
        &mut self,
        body: &mut Reader<'_>,
        sasl: Option<&Sasl>,
        versions: &mut Versions,
        cluster_id: &mut Option<Vec<u8>>,
    ) -> Parsed<bool> {
        match (&mut self.step, sasl) {
            (Step::Versions, _) => {
                *versions = Versions::read(body)?;
                self.step = if sasl.is_some() { Step::Mechanism } else { Step::ClusterId };
            }
            (Step::Mechanism, None) => self.step = Step::ClusterId,
            (Step::Mechanism, Some(sasl)) => {
                self.step = match body.code()?.known() {
                    Code::None => {
                        let (client, message) = sasl.0.start();
                        Step::Login(Box::new(client), message)
                    }
                    Code::IllegalSaslState if self.is_on_socket => Step::ClusterId,
                    code => return Err(mechanism_fault(code, sasl)),
                };
            }
            (Step::Login(client, message), _) => {
                let (code, reason) = (body.code()?, body.nullable_string(true)?);
                if code.known().is_error() {
                    let reason = reason.map_or_else(|| code.to_string().into(), excerpt);
                    return Err(Fault(Error::authentication(reason)));
                }
                let challenge = body.nullable_bytes(true)?.unwrap_or_default();
                let lifetime_ms = u64::try_from(body.i64()?).ok().filter(|ms| *ms > 0);
                self.lifetime = lifetime_ms.map(Duration::from_millis);
                match client.respond(challenge).map_err(|it| Fault(Error::authentication(it)))? {
                    Some(next) => *message = next,
                    None => self.step = Step::ClusterId,
                }
            }
            (Step::ClusterId, _) => {
                let _throttle_ms = body.i32()?;
                let found = read_cluster(body, |broker, address| {
                    if let Address::Unix(_) = address {
                        self.sockets.push((broker, address));
                    }
                })?;
                let expected = cluster_id.get_or_insert_with(|| found.to_vec());
                if expected != found {
                    let (found, expected) = (excerpt(found), excerpt(expected));
                    let problem = format_args!("it belongs to cluster {found}, not {expected}");
                    return Err(Fault(Error::protocol(problem)));
                }
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn mechanism_fault(code: Code, sasl: &Sasl) -> Fault {
    let problem = match code {
        Code::IllegalSaslState => "the listener does not use SASL".to_owned(),
        _ => format!("the listener does not offer {}", sasl.0.mechanism().name()),
    };
    Fault(Error::authentication(problem))
}
