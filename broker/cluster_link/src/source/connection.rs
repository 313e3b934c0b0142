//! A connection to one broker of the source. Requests may be pipelined.
//!
//! After an error or a cancelled call the connection must be dropped. Responses pass the guard
//! before they are decoded, because the source is outside this cluster's control.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use context::excerpt;
use millrace_client::setup::{Profile, Setup, SetupError, SetupRequest, Versions};
use protocol::wire::Reader;
use protocol::{ApiKey, ApiRequest, ApiResponse, DecodeError, RequestHeader, StrBytes, guard};
use runtime::net::{TcpStream, resolve};
use runtime::task::{compute, yield_if_slice_used};
use runtime::time::{Instant, timeout};
use sasl::client::Credentials;
use transport::{ClientConfig, Stream};

use crate::error::SourceError;
use crate::settings::Address;

const CLIENT_ID: &str = "millrace-link";
/// Keeps to the versions that the guard knows.
const PROFILE: Profile = Profile {
    software_name: CLIENT_ID,
    first_version: 0,
    falls_back: false,
    authenticate_version_max: 1,
};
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
    served: Versions,
    /// The correlation ids of the last request and of the last response.
    sent: i32,
    received: i32,
    /// When to stop using the connection, shortly before its SASL session expires.
    renew_at: Option<Instant>,
}

impl Connection {
    /// Connects, learns which versions the broker serves, and logs in.
    pub(super) async fn open(
        (host, port): &Address,
        tls: Option<Arc<ClientConfig>>,
        credentials: Option<Credentials>,
    ) -> Result<Connection, SourceError> {
        let address = format!("{host}:{port}");
        let stream = match connect(host, *port, tls).await {
            Ok(stream) => stream,
            Err(cause) => return Err(SourceError::Unreachable { address, cause }),
        };
        let (served, began) = (Versions::default(), Instant::now());
        let mut connection =
            Connection { address, stream, served, sent: 0, received: 0, renew_at: None };
        let mut setup = Setup::new(&PROFILE, credentials, false);
        while let Some(request) = setup.request() {
            setup = connection.advance(setup, request).await?;
        }
        connection.served = setup.versions().clone();
        connection.renew_at = setup.renew_after().map(|after| began + after);
        Ok(connection)
    }

    async fn advance(
        &mut self,
        mut setup: Setup,
        request: SetupRequest,
    ) -> Result<Setup, SourceError> {
        let SetupRequest { api, version, .. } = request;
        let header = self.header(api, version);
        self.write(request.frame(&header)).await?;
        let bytes = self.receive_size().await?;
        let frame = self.read_frame(bytes).await?;
        let step = move || {
            let body = guarded_body(api, version, frame);
            body.map(|body| setup.advance(&mut Reader::new(&body)).map(|()| setup))
        };
        // SCRAM derives a key, which takes milliseconds.
        let is_long = api == ApiKey::SaslAuthenticate || bytes > INLINE_DECODE_BYTES_MAX;
        let outcome = if is_long { compute(step).await } else { step() };
        outcome.map_err(|error| self.malformed(error))?.map_err(|error| self.setup_failure(error))
    }

    pub(crate) fn is_expiring(&self) -> bool {
        self.renew_at.is_some_and(|at| Instant::now() >= at)
    }

    /// The highest version up to `limit` that both sides support.
    pub(crate) fn version(&self, api: ApiKey, limit: i16) -> Result<i16, SourceError> {
        let is_served =
            |version: &i16| self.served.range(api as i16).is_some_and(|it| it.contains(version));
        let common =
            guard::response_versions(api as i16).filter(|it| *it <= limit && is_served(it));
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
        let header = self.header(T::API, version);
        let frame = protocol::encode_request(&header, request).map_err(|e| self.malformed(e))?;
        self.write(frame).await
    }

    /// The header of the next request.
    fn header(&mut self, api: ApiKey, version: i16) -> RequestHeader {
        self.sent = self.sent.wrapping_add(1);
        RequestHeader {
            api_key: api as i16,
            api_version: version,
            correlation_id: self.sent,
            client_id: Some(StrBytes::from_static_str(CLIENT_ID)),
        }
    }

    async fn write(&mut self, frame: Bytes) -> Result<(), SourceError> {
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
        let frame = self.read_frame(bytes).await?;
        let decode = move || T::decode_body(guarded_body(T::API, version, frame)?, version);
        let decoded = match bytes <= INLINE_DECODE_BYTES_MAX || T::API == ApiKey::Fetch {
            true => decode(),
            false => compute(decode).await,
        };
        decoded.map_err(|error| self.malformed(error))
    }

    /// Reads a response of this size, and returns what follows its correlation id.
    async fn read_frame(&mut self, bytes: usize) -> Result<Bytes, SourceError> {
        let mut frame = self.read(bytes).await?;
        self.received = self.received.wrapping_add(1);
        if frame.get_i32() != self.received {
            return Err(self.malformed("it has the wrong correlation id"));
        }
        Ok(frame)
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
                    let cause = "it closed the connection; check security.protocol, and the \
                                 source's max.connections";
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

    fn setup_failure(&self, error: SetupError) -> SourceError {
        let address = self.address.clone();
        let cause = match error {
            SetupError::Malformed(cause) => return self.malformed(cause),
            SetupError::Unsupported(api) => return SourceError::Unsupported { address, api },
            SetupError::Versions(code) => {
                return SourceError::Rejected {
                    what: "ApiVersions".to_owned(),
                    code: code.number(),
                };
            }
            SetupError::NoSasl { mechanism } | SetupError::Mechanism { mechanism, .. } => {
                format!("the listener does not offer {mechanism}")
            }
            SetupError::Rejected { message, .. } => {
                excerpt(message.as_deref().unwrap_or("authentication failed")).to_owned()
            }
            SetupError::Server(cause) => cause.to_string(),
        };
        SourceError::Login { address, cause }
    }
}

/// The body in what follows the correlation id, if it is safe to decode.
fn guarded_body(api: ApiKey, version: i16, mut frame: Bytes) -> Result<Bytes, DecodeError> {
    if protocol::api::response_header_version(api as i16, version) >= 1 {
        let mut reader = Reader::new(&frame);
        reader.skip_tagged_fields()?;
        let header_bytes = reader.position();
        frame.advance(header_bytes);
    }
    Ok(guard::check_response(api as i16, version, frame)?)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guard_knows_every_response_of_a_setup() {
        let known = |api: ApiKey| guard::response_versions(api as i16).collect::<Vec<_>>();
        assert_eq!(known(ApiKey::ApiVersions), [PROFILE.first_version]);
        assert_eq!(
            known(ApiKey::SaslAuthenticate),
            Vec::from_iter(0..=PROFILE.authenticate_version_max)
        );
    }
}
