//! A connection to one broker of the source. Requests may be pipelined.
//!
//! After an error or a cancelled call the connection must be dropped. Responses pass the guard
//! before they are decoded, because the source is outside this cluster's control.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use protocol::messages::ApiVersionsRequest;
use protocol::wire::Reader;
use protocol::{ApiKey, ApiRequest, ApiResponse, DecodeError, RequestHeader, StrBytes, guard};
use runtime::net::{TcpStream, resolve};
use runtime::task::{compute, yield_if_slice_used};
use runtime::time::{Instant, timeout};
use transport::{ClientConfig, Stream};

use crate::error::SourceError;
use crate::settings::Address;

const CLIENT_ID: &str = "millrace-link";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait for the next bytes. It does not bound a whole response on a slow network.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);
/// Above Kafka's default limit for a request, and so for a batch.
const RESPONSE_BYTES_MAX: usize = 128 << 20;
/// One read decrypts at most this much before the task may yield.
const READ_BYTES_MAX: usize = 256 << 10;
/// A larger response is decoded on the compute thread, unless it is mostly records.
const INLINE_DECODE_BYTES_MAX: usize = 256 << 10;

pub(crate) struct Connection {
    pub(super) address: String,
    stream: Stream,
    /// The lowest and highest version that the broker serves, by API key.
    served: BTreeMap<i16, (i16, i16)>,
    /// The correlation ids of the last request and of the last response.
    sent: i32,
    received: i32,
    /// When to stop using the connection, shortly before its SASL session expires.
    pub(super) renew_at: Option<Instant>,
}

impl Connection {
    /// Connects, and learns which versions the broker serves.
    pub(super) async fn open(
        (host, port): &Address,
        tls: Option<Arc<ClientConfig>>,
    ) -> Result<Connection, SourceError> {
        let address = format!("{host}:{port}");
        let stream = match connect(host, *port, tls).await {
            Ok(stream) => stream,
            Err(cause) => return Err(SourceError::Unreachable { address, cause }),
        };
        let served = [(ApiKey::ApiVersions as i16, (0, 0))].into();
        let mut connection =
            Connection { address, stream, served, sent: 0, received: 0, renew_at: None };
        let response = connection.call(&ApiVersionsRequest::default()).await?;
        SourceError::check(response.error_code, || "ApiVersions".to_owned())?;
        let ranges = response.api_keys.iter();
        connection.served =
            ranges.map(|it| (it.api_key, (it.min_version, it.max_version))).collect();
        Ok(connection)
    }

    pub(crate) fn is_expiring(&self) -> bool {
        self.renew_at.is_some_and(|at| Instant::now() >= at)
    }

    /// The highest version up to `limit` that both sides support.
    pub(crate) fn version(&self, api: ApiKey, limit: i16) -> Result<i16, SourceError> {
        let (min, max) = self.served.get(&(api as i16)).copied().unwrap_or((0, -1));
        let common = guard::response_versions(api as i16);
        let common = common.filter(|version| (min..=max.min(limit)).contains(version));
        common.last().ok_or_else(|| SourceError::Unsupported { address: self.address.clone(), api })
    }

    /// Sends a request in the highest common version, and waits for its response.
    pub(crate) async fn call<T>(&mut self, request: &T) -> Result<T::Response, SourceError>
    where
        T: ApiRequest<Response: Send + 'static>,
    {
        let version = self.version(T::API, i16::MAX)?;
        self.send(request, version).await?;
        self.receive(version).await
    }

    pub(crate) async fn send<T: ApiRequest>(
        &mut self,
        request: &T,
        version: i16,
    ) -> Result<(), SourceError> {
        self.sent = self.sent.wrapping_add(1);
        let header = RequestHeader {
            api_key: T::API as i16,
            api_version: version,
            correlation_id: self.sent,
            client_id: Some(StrBytes::from_static_str(CLIENT_ID)),
        };
        let frame = protocol::encode_request(&header, request).map_err(|e| self.malformed(e))?;
        let written = timeout(SILENCE_TIMEOUT, self.stream.write_all(&mut vec![frame])).await;
        written.unwrap_or(Err(io::ErrorKind::TimedOut.into())).map_err(|e| self.unreachable(e))
    }

    /// Reads the response to the oldest request.
    pub(crate) async fn receive<T>(&mut self, version: i16) -> Result<T, SourceError>
    where
        T: ApiResponse + Send + 'static,
    {
        let bytes = self.receive_size().await?;
        self.receive_body(bytes, version).await
    }

    /// Waits for the next response and returns its size; [`Self::receive_body`] must follow.
    pub(crate) async fn receive_size(&mut self) -> Result<usize, SourceError> {
        match self.read(size_of::<u32>()).await?.get_u32() as usize {
            bytes @ 4..=RESPONSE_BYTES_MAX => Ok(bytes),
            bytes => Err(self.malformed(format_args!("its declared size is {bytes} bytes"))),
        }
    }

    pub(crate) async fn receive_body<T>(
        &mut self,
        bytes: usize,
        version: i16,
    ) -> Result<T, SourceError>
    where
        T: ApiResponse + Send + 'static,
    {
        let mut frame = self.read(bytes).await?;
        self.received = self.received.wrapping_add(1);
        if frame.get_i32() != self.received {
            return Err(self.malformed("it has the wrong correlation id"));
        }
        let decoded = match bytes <= INLINE_DECODE_BYTES_MAX || T::API == ApiKey::Fetch {
            true => decode(frame, version),
            false => compute(move || decode(frame, version)).await,
        };
        decoded.map_err(|error| self.malformed(error))
    }

    async fn read(&self, bytes: usize) -> Result<Bytes, SourceError> {
        let mut buffer = BytesMut::with_capacity(bytes);
        while buffer.len() < bytes {
            let wanted = (bytes - buffer.len()).min(READ_BYTES_MAX);
            let mut part = (&mut buffer).limit(wanted);
            match timeout(SILENCE_TIMEOUT, self.stream.read_into(&mut part)).await {
                Err(_) => return Err(self.unreachable("it does not respond")),
                Ok(Err(error)) => return Err(self.unreachable(error)),
                Ok(Ok(0)) if self.received < 2 => {
                    let cause = "it closed the connection; check security.protocol";
                    return Err(self.unreachable(cause));
                }
                Ok(Ok(0)) => return Err(self.unreachable("it closed the connection")),
                Ok(Ok(_)) => yield_if_slice_used().await,
            }
        }
        Ok(buffer.freeze())
    }

    fn unreachable(&self, cause: impl ToString) -> SourceError {
        SourceError::Unreachable { address: self.address.clone(), cause: cause.to_string() }
    }

    fn malformed(&self, cause: impl ToString) -> SourceError {
        SourceError::Malformed { address: self.address.clone(), cause: cause.to_string() }
    }
}

/// Decodes what follows the correlation id.
fn decode<T: ApiResponse>(mut frame: Bytes, version: i16) -> Result<T, DecodeError> {
    if protocol::api::response_header_version(T::API as i16, version) >= 1 {
        let mut reader = Reader::new(&frame);
        reader.skip_tagged_fields()?;
        let header_bytes = reader.position();
        frame.advance(header_bytes);
    }
    T::decode_body(guard::check_response(T::API as i16, version, frame)?, version)
}

async fn connect(host: &str, port: u16, tls: Option<Arc<ClientConfig>>) -> Result<Stream, String> {
    let mut stream = Stream::plain(connect_socket(host, port).await.map_err(|e| e.to_string())?);
    if let Some(config) = tls {
        stream.connect_tls(config, host).map_err(|e| e.to_string())?;
        let handshake = timeout(SILENCE_TIMEOUT, stream.handshake()).await;
        let handshake = handshake.map_err(|_| "the TLS handshake timed out".to_owned())?;
        handshake.map_err(|error| format!("TLS failed: {error}"))?;
    }
    Ok(stream)
}

async fn connect_socket(host: &str, port: u16) -> io::Result<TcpStream> {
    let timed_out = || io::Error::from(io::ErrorKind::TimedOut);
    let found = timeout(CONNECT_TIMEOUT, resolve(host, port)).await.map_err(|_| timed_out())?;
    let mut last = timed_out();
    for address in found? {
        match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(socket)) => return socket.set_nodelay(true).map(|()| socket),
            Ok(Err(error)) => last = error,
            Err(_) => last = timed_out(),
        }
    }
    Err(last)
}
