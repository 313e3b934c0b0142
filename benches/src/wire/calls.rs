//! Requests and responses that are not on the hot path, through the generic codec.

use anyhow::Result;
use bytes::Bytes;
use protocol::ApiRequest;

use super::Connection;
use super::header::header;

pub fn send_request<T: ApiRequest>(
    connection: &mut Connection,
    version: i16,
    request: &T,
) -> Result<()> {
    let header = header(T::API, version, connection.correlation());
    connection.send(vec![protocol::encode_request(&header, request)?])
}

/// Decodes the response to a request of type `T`.
pub fn parse_response<T: ApiRequest>(frame: &[u8], version: i16) -> Result<T::Response> {
    Ok(protocol::decode_response(Bytes::copy_from_slice(frame), version)?.1)
}
