//! A connection to one node, with at most one request in flight.

use crate::advertised::tls_failure;
use crate::error::ClientError;
use crate::login::log_in;
use crate::security::Security;
use crate::socket::Socket;
use crate::transport::Transport;
use crate::unix;
use bytes::{Bytes, BytesMut};
use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::{ApiKey, ApiRequest, ApiResponse, ErrorCode, RequestHeader, StrBytes};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

const CLIENT_ID: &str = "millrace-cli";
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
    /// API key to the versions that the node serves.
    served: BTreeMap<i16, (i16, i16)>,
    /// A response is missing or incomplete, so further bytes cannot be matched to a request.
    is_broken: bool,
    /// When to stop using the connection, shortly before its SASL session expires.
    renew_at: Option<Instant>,
}

fn versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str(CLIENT_ID))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")))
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
            return Self::over(address, Channel::Transport(transport));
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
        let mut connection = Self::over(address, Channel::Socket(stream))?;
        if let Some(credentials) = &security.credentials {
            let began = Instant::now();
            let lifetime = log_in(&mut connection, address, credentials)?;
            connection.renew_at = lifetime.and_then(|lifetime| began.checked_add(lifetime / 5 * 4));
        }
        if let Channel::Socket(stream) = &connection.channel {
            let timeout_set = stream.tcp.set_read_timeout(Some(RESPONSE_TIMEOUT));
            timeout_set.map_err(|cause| broken(address, cause))?;
        }
        Ok(connection)
    }

    fn over(address: &str, channel: Channel) -> Result<Self, ClientError> {
        let mut connection = Self {
            address: address.to_owned(),
            channel,
            correlation_id: 0,
            served: BTreeMap::new(),
            is_broken: false,
            renew_at: None,
        };
        connection.learn_versions()?;
        Ok(connection)
    }

    /// Tries version 3 first. A node that lacks it responds with an error in version 0.
    fn learn_versions(&mut self) -> Result<(), ClientError> {
        let request = versions_request();
        let frame = self.exchange_frame(&request, 3)?;
        let response = match decode::<ApiVersionsResponse>(frame.clone(), 3) {
            Ok(response) if response.error_code == ErrorCode::None.code() => response,
            _ => {
                let frame = self.exchange_frame(&request, 0)?;
                decode::<ApiVersionsResponse>(frame, 0)?
            }
        };
        ClientError::check(
            || format!("ask {} for its versions", self.address),
            response.error_code,
            None,
        )?;
        let ranges =
            response.api_keys.iter().map(|api| (api.api_key, (api.min_version, api.max_version)));
        self.served = ranges.collect();
        Ok(())
    }

    /// Whether the node supports a later format version than the one that it knows as finalized.
    pub fn awaits_format_version(&mut self) -> Result<bool, ClientError> {
        const FEATURE: &str = "millrace.format.version";
        let response = self.call(&versions_request())?;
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
        let ours = protocol::served_range(api as i16).map(|range| (range.min, range.max));
        let theirs = self.served.get(&(api as i16)).copied();
        let common = ours
            .zip(theirs)
            .map(|(ours, theirs)| (ours.0.max(theirs.0), ours.1.min(theirs.1).min(limit)));
        match common {
            Some((min, max)) if min <= max => Ok(max),
            _ => Err(ClientError::NotServed {
                address: self.address.clone(),
                api: format!("{api:?}"),
            }),
        }
    }

    /// Sends a request in the highest common version and waits for its response.
    pub fn call<T: ApiRequest>(&mut self, request: &T) -> Result<T::Response, ClientError> {
        self.call_up_to(request, i16::MAX)
    }

    /// Like [`Self::call`], but in version `limit` at most, for requests built for that version.
    pub fn call_up_to<T: ApiRequest>(
        &mut self,
        request: &T,
        limit: i16,
    ) -> Result<T::Response, ClientError> {
        let version = self.version_up_to(T::API, limit)?;
        let frame = self.exchange_frame(request, version)?;
        decode(frame, version)
    }

    fn exchange_frame<T: ApiRequest>(
        &mut self,
        request: &T,
        version: i16,
    ) -> Result<Bytes, ClientError> {
        let header = self.header(T::API, version);
        let frame = protocol::encode_request(&header, request)?;
        self.exchange(&header, &[frame])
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

fn exchange_on_socket(
    stream: &mut Socket,
    address: &str,
    frame: &[Bytes],
) -> Result<Bytes, ClientError> {
    let failed = |cause| broken(address, cause);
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

fn decode<T: ApiResponse>(frame: Bytes, version: i16) -> Result<T, ClientError> {
    Ok(protocol::decode_response::<T>(frame, version)?.1)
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
}
