//! Writes a successful response that ends with a long array, one result at a time. As structs, the
//! results take eight times their encoded size.
//!
//! For DescribeConfigs, DescribeAcls, DescribeClientQuotas and DescribeUserScramCredentials.

use bytes::{BufMut, Bytes, BytesMut};
pub use kafka_protocol::protocol::Encodable;

use crate::codec::put_response_header;
use crate::wire::WriteWire;
use crate::{ApiKey, EncodeError, api};

/// Results are kept in pieces of about this size; one growing buffer would be copied and half empty.
const PIECE_BYTES: usize = 64 << 10;

/// The results of one response, encoded.
#[derive(Debug)]
pub struct ResultsWriter {
    api: ApiKey,
    version: i16,
    count: usize,
    pieces: Vec<Bytes>,
    pieces_bytes: usize,
    open: BytesMut,
}

impl ResultsWriter {
    pub fn new(api: ApiKey, version: i16) -> ResultsWriter {
        let (pieces, open) = (Vec::new(), BytesMut::new());
        ResultsWriter { api, version, count: 0, pieces, pieces_bytes: 0, open }
    }

    /// The size of the results so far.
    pub fn bytes(&self) -> usize {
        self.pieces_bytes + self.open.len()
    }

    /// Appends a result. After an error the writer must be dropped.
    pub fn push(&mut self, result: &impl Encodable) -> Result<(), EncodeError> {
        let (api, version) = (self.api, self.version);
        let encoded = result.encode(&mut self.open, version);
        encoded.map_err(|e| EncodeError { api, version, reason: e.to_string() })?;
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
        let is_flexible = api::is_flexible(self.api as i16, self.version);
        self.open.put_no_tags(is_flexible);
        let mut head = BytesMut::new();
        put_response_header(&mut head, self.api as i16, self.version, correlation_id);
        head.put_i32(throttle_time_ms);
        if self.api != ApiKey::DescribeConfigs {
            // No error, and an empty message.
            head.put_i16(0);
            head.put_string(is_flexible, "");
        }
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
    use crate::messages::describe_acls_response::DescribeAclsResource;
    use crate::messages::describe_client_quotas_response::EntryData;
    use crate::messages::describe_configs_response::DescribeConfigsResult;
    use crate::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
    use crate::messages::{
        DescribeAclsResponse, DescribeClientQuotasResponse, DescribeConfigsResponse,
        DescribeUserScramCredentialsResponse,
    };
    use crate::{ApiResponse, RequestHeader, StrBytes, encode_response, served_range};

    fn assert_same_frames<T: Encodable + Clone, R: ApiResponse>(
        result: &T,
        response: impl Fn(Vec<T>) -> R,
    ) {
        let api_key = R::API as i16;
        let range = served_range(api_key).unwrap();
        for (api_version, count) in (range.min..=range.max).flat_map(|it| [(it, 0), (it, 200)]) {
            let mut writer = ResultsWriter::new(R::API, api_version);
            (0..count).for_each(|_| writer.push(result).unwrap());
            let header = RequestHeader { api_key, api_version, correlation_id: 7, client_id: None };
            let expected = encode_response(&header, &response(vec![result.clone(); count]));
            let expected = expected.unwrap().to_vec();
            assert_eq!(writer.finish(7, 9).concat(), expected, "{:?} {api_version}", R::API);
        }
    }

    #[test]
    fn the_frame_is_that_of_the_protocol_library_in_every_version() {
        let name = StrBytes::from_string("n".repeat(1000));
        let configs = DescribeConfigsResult::default().with_resource_name(name.clone());
        assert_same_frames(&configs, |it| {
            DescribeConfigsResponse::default().with_throttle_time_ms(9).with_results(it)
        });
        assert_same_frames(&DescribeAclsResource::default().with_resource_name(name), |it| {
            DescribeAclsResponse::default().with_throttle_time_ms(9).with_resources(it)
        });
        assert_same_frames(&EntryData::default(), |it| {
            DescribeClientQuotasResponse::default().with_throttle_time_ms(9).with_entries(Some(it))
        });
        assert_same_frames(&DescribeUserScramCredentialsResult::default(), |it| {
            DescribeUserScramCredentialsResponse::default()
                .with_throttle_time_ms(9)
                .with_results(it)
        });
    }
}
