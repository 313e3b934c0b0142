//! One connection to the node under test, in the simulated world.
//!
//! Requests use fixed versions that identify topics by name. Any transport failure is [`Lost`]: it
//! is unknown whether the node executed the request.

use bytes::{Bytes, BytesMut};
use protocol::{ApiKey, ApiRequest, RequestHeader, StrBytes};
use runtime::net::TcpStream;
use runtime::time::timeout;
use std::net::SocketAddr;
use std::time::Duration;

/// The newest versions that name topics by name.
const PRODUCE: i16 = 12;
const FETCH: i16 = 12;
const OFFSETS: i16 = 9;
/// How long a client waits for a response or a connection, in virtual time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The connection broke, or the response timed out.
#[derive(Debug)]
pub struct Lost;

/// A connection; it is unusable after [`Lost`].
pub struct Connection {
    stream: TcpStream,
    buffer: BytesMut,
    correlation_id: i32,
    /// The correlation id of the last response.
    received_id: i32,
}

impl Connection {
    /// Connects, with a timeout.
    pub async fn open(address: SocketAddr) -> Result<Connection, Lost> {
        let stream = timeout(REQUEST_TIMEOUT, TcpStream::connect(address)).await;
        let stream = stream.map_err(|_| Lost)?.map_err(|_| Lost)?;
        Ok(Connection { stream, buffer: BytesMut::new(), correlation_id: 0, received_id: 0 })
    }

    /// Whether the last request has had its response.
    pub fn is_idle(&self) -> bool {
        self.received_id == self.correlation_id
    }

    /// Notes that the requests sent so far get no response, as with acks=0.
    pub fn expect_no_response(&mut self) {
        self.received_id = self.correlation_id;
    }

    /// Sends a request and waits for its response.
    pub async fn call<T: ApiRequest>(&mut self, request: &T) -> Result<T::Response, Lost> {
        self.call_up_to(request, i16::MAX).await
    }

    /// Like [`Connection::call`], in `version_max` at most.
    pub async fn call_up_to<T: ApiRequest>(
        &mut self,
        request: &T,
        version_max: i16,
    ) -> Result<T::Response, Lost> {
        let mut header = self.header(T::API);
        header.api_version = header.api_version.min(version_max).min(request.version_max());
        let frame = protocol::encode_request(&header, request)
            .unwrap_or_else(|cause| panic!("{:?} cannot be encoded: {cause}", T::API));
        self.send(vec![frame]).await?;
        let response = self.receive(&header).await?;
        let decoded = protocol::decode_response::<T::Response>(response, header.api_version);
        let (_, body) =
            decoded.unwrap_or_else(|cause| panic!("invalid response to {:?}: {cause}", T::API));
        Ok(body)
    }

    /// The header of the next request.
    pub fn header(&mut self, api: ApiKey) -> RequestHeader {
        let limit = match api {
            ApiKey::Produce => PRODUCE,
            ApiKey::Fetch => FETCH,
            ApiKey::OffsetCommit | ApiKey::OffsetFetch => OFFSETS,
            _ => i16::MAX,
        };
        let served = protocol::served_range(api as i16).expect("only served APIs are called");
        self.correlation_id += 1;
        RequestHeader {
            api_key: api as i16,
            api_version: served.max.min(limit),
            correlation_id: self.correlation_id,
            client_id: Some(StrBytes::from_static_str("simulator")),
        }
    }

    /// Sends the segments of one frame.
    pub async fn send(&mut self, mut frame: Vec<Bytes>) -> Result<(), Lost> {
        timeout(REQUEST_TIMEOUT, self.stream.write_all(&mut frame))
            .await
            .map_err(|_| Lost)?
            .map_err(|_| Lost)
    }

    /// The response to the oldest outstanding request, without its length prefix.
    pub async fn receive(&mut self, header: &RequestHeader) -> Result<Bytes, Lost> {
        let response = timeout(REQUEST_TIMEOUT, self.read_frame()).await.map_err(|_| Lost)??;
        let id = response.first_chunk().map(|id| i32::from_be_bytes(*id));
        assert_eq!(id, Some(header.correlation_id), "responses arrive in request order");
        self.received_id = header.correlation_id;
        Ok(response)
    }

    async fn read_frame(&mut self) -> Result<Bytes, Lost> {
        loop {
            if let Some(size) = self.buffer.first_chunk::<4>() {
                let size = i32::from_be_bytes(*size) as usize;
                if self.buffer.len() >= 4 + size {
                    let mut frame = self.buffer.split_to(4 + size).freeze();
                    let _ = frame.split_to(4);
                    return Ok(frame);
                }
            }
            match self.stream.read(&mut self.buffer).await {
                Ok(0) | Err(_) => return Err(Lost),
                Ok(_) => {}
            }
        }
    }
}
