//! Opens a connection of a session: the [`Setup`], then a check of the cluster id.
//!
//! The last step exists because an address can pass to another cluster with the same topics.

use std::time::Duration;

use protocol::wire::Reader;

use crate::metadata::{read_cluster, write_request};
use crate::setup::{Profile, Setup, SetupError, Versions};
use crate::wire::{Api, Fault, Parsed, excerpt};
use crate::{Address, Error, Sasl};

const PROFILE: Profile = Profile {
    software_name: env!("CARGO_PKG_NAME"),
    first_version: 3,
    falls_back: false,
    authenticate_version_max: 2,
};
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

pub(super) struct Handshake {
    setup: Box<Setup>,
    /// The brokers that this one advertises as sockets.
    pub sockets: Vec<(i32, Address)>,
}

impl Handshake {
    pub fn new(sasl: Option<&Sasl>, is_on_socket: bool) -> Handshake {
        let setup = Setup::new(&PROFILE, sasl.map(|it| it.0.clone()), is_on_socket);
        Handshake::of(setup, sasl)
    }

    /// Logs in again on an open connection (KIP-368).
    pub fn renewal(sasl: Option<&Sasl>, versions: &Versions) -> Handshake {
        let setup = Setup::renewal(&PROFILE, sasl.map(|it| it.0.clone()), versions.clone());
        Handshake::of(setup, sasl)
    }

    fn of(setup: Setup, sasl: Option<&Sasl>) -> Handshake {
        let setup = setup.with_key_cache(sasl.map(|it| it.1.clone()).unwrap_or_default());
        Handshake { setup: Box::new(setup), sockets: Vec::new() }
    }

    /// A listener with SASL closes the connection at the first request that needs a login.
    pub fn is_at_first_ordinary_request(&self) -> bool {
        self.setup.is_done()
    }

    pub fn renew_after(&self) -> Option<Duration> {
        self.setup.renew_after()
    }

    /// The request of the current step.
    pub fn request(&self) -> (Api, Vec<u8>) {
        if let Some(request) = self.setup.request() {
            return (Api::new(request.api, request.version, request.version), request.body);
        }
        let mut body = Vec::new();
        write_request(&mut body, [].into_iter(), false);
        (Api::METADATA, body)
    }

    /// Takes the response of the current step, and returns whether it was the last.
    pub fn advance(
        &mut self,
        body: &mut Reader<'_>,
        versions: &mut Versions,
        cluster_id: &mut Option<Vec<u8>>,
    ) -> Parsed<bool> {
        if !self.setup.is_done() {
            self.setup.advance(body).map_err(fault)?;
            let served = self.setup.versions();
            REQUIRED.into_iter().try_for_each(|api| served.require(api)).map_err(Fault)?;
            return Ok(false);
        }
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
        versions.clone_from(self.setup.versions());
        Ok(true)
    }
}

fn fault(error: SetupError) -> Fault {
    match error {
        SetupError::Malformed(cause) => cause.into(),
        SetupError::Versions(_) | SetupError::Unsupported(_) => Fault(Error::protocol(error)),
        SetupError::NoSasl { .. }
        | SetupError::Mechanism { .. }
        | SetupError::Rejected { .. }
        | SetupError::Server(_) => Fault(Error::authentication(error)),
    }
}
