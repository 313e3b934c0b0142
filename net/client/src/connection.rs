//! A connection to one node, with at most one request in flight.

use crate::advertised::tls_failure;
use crate::error::ClientError;
use crate::login::setup_failure;
use crate::security::Security;
use crate::socket::Socket;
use crate::transport::Transport;
use crate::unix;
use bytes::{Bytes, BytesMut};
use millrace_client::setup::{Profile, Setup, SetupError, Versions};
use protocol::api::response_header_version;
use protocol::messages::ApiVersionsRequest;
use protocol::wire::Reader;
use protocol::{ApiKey, ApiRequest, ErrorCode, RequestHeader, StrBytes};
use sasl::client::Credentials;
use std::io::ErrorKind;
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

const CLIENT_ID: &str = "millrace-cli";
const PROFILE: Profile = Profile {
    software_name: CLIENT_ID,
    first_version: 3,
    falls_back: true,
    authenticate_version_max: 2,
};
/// Applies to connecting and to the first response, so that a hung node does not block trying the
/// next one.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer than the broker may take for any request of this client.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Fetch responses are the largest; a larger size means that the peer does not speak Kafka.
const RESPONSE_BYTES_MAX: i32 = 512 * 1024 * 1024;

enum Channel {
    Socket(Socket),
    Transport(Arc<dyn Transport>),
}

pub struct Connection {
    address: String,
    channel: Channel,
    correlation_id: i32,
    served: Versions,
    /// A response is missing or incomplete, so further bytes cannot be matched to a request.
    is_broken: bool,
    /// When to stop using the connection, shortly before its SASL session expires.
    renew_at: Option<Instant>,
}

impl Connection {
    /// Connects and learns which versions the node serves.
    pub fn open(address: &str) -> Result<Self, ClientError> {
        Self::open_with(address, &Security::default())
    }

    /// Like [`Self::open`], with TLS and a login as `security` says. A Unix socket has no TLS, and
    /// a login only if its listener uses SASL, so that one `security` fits all nodes.
    pub fn open_with(address: &str, security: &Security) -> Result<Self, ClientError> {
        if let Some(transport) = security.transport.clone() {
            return Self::over(address, Channel::Transport(transport), None);
        }
        let stream = connect(address)?;
        let timeouts = stream.set_read_timeout(Some(CONNECT_TIMEOUT));
        let timeouts = timeouts.and_then(|()| stream.set_write_timeout(Some(RESPONSE_TIMEOUT)));
        timeouts.map_err(|cause| broken(address, cause))?;
        let mut stream = Socket::plain(stream);
        if let Some(config) = security.tls.clone().filter(|_| unix::path_of(address).is_none()) {
            let failed = |cause| tls_failure(address.to_owned(), cause);
            stream.start_tls(config, address).map_err(failed)?;
        }
        let connection =
            Self::over(address, Channel::Socket(stream), security.credentials.clone())?;
        if let Channel::Socket(stream) = &connection.channel {
            let timeout_set = stream.tcp.set_read_timeout(Some(RESPONSE_TIMEOUT));
            timeout_set.map_err(|cause| broken(address, cause))?;
        }
        Ok(connection)
    }

    fn over(
        address: &str,
        channel: Channel,
        credentials: Option<Credentials>,
    ) -> Result<Self, ClientError> {
        let mut connection = Self {
            address: address.to_owned(),
            channel,
            correlation_id: 0,
            served: Versions::default(),
            is_broken: false,
            renew_at: None,
        };
        let began = Instant::now();
        let mut setup = Setup::new(&PROFILE, credentials, unix::path_of(address).is_some());
        while let Some(request) = setup.request() {
            let header = connection.header(request.api, request.version);
            let response = connection.exchange(&header, &[request.frame(&header)])?;
            advance(&mut setup, &header, &response).map_err(|it| setup_failure(address, it))?;
        }
        connection.served = setup.versions().clone();
        connection.renew_at = setup.renew_after().map(|after| began + after);
        Ok(connection)
    }

    /// Whether the node supports a later format version than the one that it knows as finalized.
    pub fn awaits_format_version(&mut self) -> Result<bool, ClientError> {
        const FEATURE: &str = "millrace.format.version";
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str(CLIENT_ID))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
        let response = self.call(&request)?;
        let supported = response.supported_features.iter().find(|it| &*it.name == FEATURE);
        let finalized = response.finalized_features.iter().find(|it| &*it.name == FEATURE);
        Ok(supported.map(|it| it.max_version) > finalized.map(|it| it.max_version_level))
    }

    /// Whether the connection can no longer be used.
    pub(crate) fn is_broken(&self) -> bool {
        self.is_broken || self.renew_at.is_some_and(|at| Instant::now() >= at)
    }

    /// Whether the connection broke right after ApiVersions, which takes one or two requests.
    pub(crate) fn broke_at_start(&self) -> bool {
        self.is_broken && self.correlation_id <= 3
    }

    /// The highest version up to `limit` that the node and this client know.
    pub fn version_up_to(&self, api: ApiKey, limit: i16) -> Result<i16, ClientError> {
        let ours = protocol::served_range(api as i16);
        let common = ours.and_then(|ours| self.served.highest(api, ours.min..=ours.max.min(limit)));
        common.ok_or_else(|| ClientError::not_served(&self.address, api))
    }

    /// Sends a request in the highest common version that can express it, and returns the response.
    pub fn call<T: ApiRequest>(&mut self, request: &T) -> Result<T::Response, ClientError> {
        self.call_up_to(request, i16::MAX)
    }

    /// Like [`Self::call`], but in version `limit` at most, for requests built for that version.
    pub fn call_up_to<T: ApiRequest>(
        &mut self,
        request: &T,
        limit: i16,
    ) -> Result<T::Response, ClientError> {
        let version = self.version_up_to(T::API, limit.min(request.version_max()))?;
        let header = self.header(T::API, version);
        let response = self.exchange(&header, &[protocol::encode_request(&header, request)?])?;
        Ok(protocol::decode_response(response, version)?.1)
    }

    /// The header of the next request.
    pub(crate) fn header(&mut self, api: ApiKey, version: i16) -> RequestHeader {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let client_id = match &self.channel {
            Channel::Socket(_) => CLIENT_ID,
            Channel::Transport(transport) => transport.client_id(),
        };
        RequestHeader {
            api_key: api as i16,
            api_version: version,
            correlation_id: self.correlation_id,
            client_id: Some(StrBytes::from_static_str(client_id)),
        }
    }

    /// Sends the segments of one frame and returns the response without its length prefix.
    pub(crate) fn exchange(
        &mut self,
        header: &RequestHeader,
        frame: &[Bytes],
    ) -> Result<Bytes, ClientError> {
        self.is_broken = true;
        let address = &self.address;
        let response = match &mut self.channel {
            Channel::Socket(stream) => exchange_on_socket(stream, address, frame)?,
            Channel::Transport(transport) => {
                let request = Bytes::from(frame.concat()).slice(size_of::<i32>()..);
                transport.exchange(address, request).map_err(|cause| undelivered(address, cause))?
            }
        };
        let got = response.first_chunk().map_or(-1, |id| i32::from_be_bytes(*id));
        if got != header.correlation_id {
            let (address, expected) = (self.address.clone(), header.correlation_id);
            return Err(ClientError::AnswerOrder { address, expected, got });
        }
        self.is_broken = false;
        Ok(response)
    }
}

fn advance(setup: &mut Setup, request: &RequestHeader, response: &[u8]) -> Result<(), SetupError> {
    let mut body = Reader::at(response, size_of_val(&request.correlation_id));
    if response_header_version(request.api_key, request.api_version) == 1 {
        body.skip_tagged_fields()?;
    }
    setup.advance(&mut body)
}

fn exchange_on_socket(
    stream: &mut Socket,
    address: &str,
    frame: &[Bytes],
) -> Result<Bytes, ClientError> {
    let failed = |cause| broken(address, cause);
    stream.begin_request(frame.iter().map(Bytes::len).sum());
    frame.iter().try_for_each(|segment| stream.write_all(segment)).map_err(failed)?;
    let mut size = [0; 4];
    stream.read_exact(&mut size).map_err(failed)?;
    let bytes = i32::from_be_bytes(size);
    if !(4..=RESPONSE_BYTES_MAX).contains(&bytes) {
        return Err(ClientError::AnswerSize { address: address.to_owned(), bytes });
    }
    let mut response = BytesMut::zeroed(bytes as usize);
    stream.read_exact(&mut response).map_err(failed)?;
    Ok(response.freeze())
}

fn connect(address: &str) -> Result<TcpStream, ClientError> {
    if let Some(path) = unix::path_of(address) {
        let failed = |cause| ClientError::Connect { address: address.to_owned(), cause };
        return unix::connect(path).map_err(failed);
    }
    let found = address.to_socket_addrs().map_err(|cause| match cause.kind() {
        ErrorKind::InvalidInput => ClientError::Address { address: address.to_owned() },
        _ => ClientError::Connect { address: address.to_owned(), cause },
    })?;
    let mut last = std::io::Error::new(ErrorKind::NotFound, "the name has no address");
    for candidate in found {
        match TcpStream::connect_timeout(&candidate, CONNECT_TIMEOUT) {
            Ok(stream) => {
                stream.set_nodelay(true).map_err(|cause| broken(address, cause))?;
                return Ok(stream);
            }
            Err(error) => last = error,
        }
    }
    Err(ClientError::Connect { address: address.to_owned(), cause: last })
}

fn broken(address: &str, cause: std::io::Error) -> ClientError {
    let address = address.to_owned();
    match cause.kind() {
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
            ClientError::Closed { address }
        }
        ErrorKind::WouldBlock | ErrorKind::TimedOut => ClientError::Silent { address },
        // With TLS 1.3, a rejected client certificate is reported after the handshake.
        ErrorKind::InvalidData => tls_failure(address, cause),
        _ => ClientError::Broken { address, cause },
    }
}

fn undelivered(address: &str, cause: std::io::Error) -> ClientError {
    match cause.kind() {
        ErrorKind::InvalidInput => ClientError::Refused {
            what: "the request is invalid".to_owned(),
            code: ErrorCode::InvalidRequest,
            reason: cause.to_string(),
        },
        _ => ClientError::Broken { address: address.to_owned(), cause },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::TcpListener;

    fn open_error(response: &'static [u8]) -> ClientError {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let broker = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut size = [0; 4];
            stream.read_exact(&mut size).unwrap();
            let mut request = vec![0; i32::from_be_bytes(size) as usize];
            stream.read_exact(&mut request).unwrap();
            stream.write_all(response).unwrap();
        });
        let open_error = Connection::open(&address).err().unwrap();
        broker.join().unwrap();
        open_error
    }

    #[test]
    fn a_peer_that_is_not_a_broker_is_reported() {
        assert!(matches!(open_error(b""), ClientError::Closed { .. }));
        assert!(matches!(
            open_error(b"HTTP/1.1 400 Bad Request\r\n\r\n"),
            ClientError::AnswerSize { .. }
        ));
        assert!(matches!(
            open_error(b"\0\0\0\x04\0\0\0\x63"),
            ClientError::AnswerOrder { got: 0x63, .. }
        ));
    }

    #[test]
    fn an_address_without_a_port_is_reported() {
        assert!(matches!(Connection::open("localhost"), Err(ClientError::Address { .. })));
    }

    #[test]
    fn a_closed_port_is_reported_with_its_address() {
        let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let message = Connection::open(&format!("127.0.0.1:{port}")).err().unwrap().to_string();
        assert!(
            message.contains(&port.to_string()) && message.contains("--bootstrap"),
            "{message}"
        );
    }

    #[test]
    fn the_versions_of_an_old_broker_are_learned_with_version_0() {
        let (address, cluster) = crate::mock_cluster::start(1, &[1]);
        cluster.lock().unwrap().is_old = true;
        let connection = Connection::open(&address).unwrap();
        assert_eq!(connection.version_up_to(ApiKey::Fetch, 12).unwrap(), 12);
        let too_old = connection.version_up_to(ApiKey::Fetch, 3);
        assert!(matches!(too_old, Err(ClientError::NotServed { .. })));
    }
}
