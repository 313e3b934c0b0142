//! Writes a DescribeConfigs response one resource at a time. As structs, the results take eight
//! times their encoded size.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::protocol::Encodable;

use crate::codec::put_response_header;
use crate::messages::describe_configs_response::DescribeConfigsResult;
use crate::wire::WriteWire;
use crate::{ApiKey, EncodeError, api};

const API: ApiKey = ApiKey::DescribeConfigs;
/// Results are kept in pieces of about this size; one growing buffer would be copied and half empty.
const PIECE_BYTES: usize = 64 << 10;

/// The results of one response, encoded.
#[derive(Debug)]
pub struct ResultsWriter {
    version: i16,
    count: usize,
    pieces: Vec<Bytes>,
    pieces_bytes: usize,
    open: BytesMut,
}

impl ResultsWriter {
    pub fn new(version: i16) -> ResultsWriter {
        let (pieces, open) = (Vec::new(), BytesMut::new());
        ResultsWriter { version, count: 0, pieces, pieces_bytes: 0, open }
    }

    /// The size of the results so far.
    pub fn bytes(&self) -> usize {
        self.pieces_bytes + self.open.len()
    }

    /// Appends a result. After an error the writer must be dropped.
    pub fn push(&mut self, result: &DescribeConfigsResult) -> Result<(), EncodeError> {
        let version = self.version;
        let encoded = result.encode(&mut self.open, version);
        encoded.map_err(|e| EncodeError { api: API, version, reason: e.to_string() })?;
        self.count += 1;
        if self.open.len() >= PIECE_BYTES {
            self.pieces_bytes += self.open.len();
            self.pieces.push(Bytes::copy_from_slice(&self.open));
            self.open.clear();
        }
        Ok(())
    }

    /// The segments of the frame.
    pub fn finish(mut self, correlation_id: i32, throttle_time_ms: i32) -> Vec<Bytes> {
        let is_flexible = api::is_flexible(API as i16, self.version);
        self.open.put_no_tags(is_flexible);
        let mut head = BytesMut::new();
        put_response_header(&mut head, API as i16, self.version, correlation_id);
        head.put_i32(throttle_time_ms);
        head.put_array_len(is_flexible, Some(self.count));
        let length = head.len() - 4 + self.bytes();
        head[..4].copy_from_slice(&(length as i32).to_be_bytes());
        let segments = [head.freeze()].into_iter().chain(self.pieces).chain([self.open.freeze()]);
        segments.filter(|segment| !segment.is_empty()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::DescribeConfigsResponse;
    use crate::{RequestHeader, StrBytes, encode_response};

    #[test]
    fn the_frame_is_that_of_the_protocol_library_in_every_version() {
        let name = StrBytes::from_string("n".repeat(1000));
        let result = DescribeConfigsResult::default().with_resource_name(name);
        for (api_version, count) in (1..=4).flat_map(|it| [(it, 0), (it, 1), (it, 200)]) {
            let response = DescribeConfigsResponse::default()
                .with_throttle_time_ms(9)
                .with_results(vec![result.clone(); count]);
            let mut writer = ResultsWriter::new(api_version);
            response.results.iter().for_each(|result| writer.push(result).unwrap());
            let api_key = API as i16;
            let header = RequestHeader { api_key, api_version, correlation_id: 7, client_id: None };
            let expected = encode_response(&header, &response).unwrap();
            assert_eq!(writer.finish(7, 9).concat(), expected.to_vec(), "version {api_version}");
        }
    }
}
