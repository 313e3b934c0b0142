//! ApiVersions, the first request on every connection.
//!
//! Rules (KIP-35, KIP-511, KIP-584, KIP-1242, KAFKA-17011):
//! - An unsupported version gets a version 0 response with UNSUPPORTED_VERSION and only the range
//!   of ApiVersions itself.
//! - Up to version 3, supported features with minimum level 0 are omitted.
//! - From version 5, which `kafka-protocol` 0.18 lacks, a request may name the cluster and node
//!   that the client means to reach. The struct keeps them in tagged fields, never encoded as such.
//! - The response header never has tagged fields.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::ApiKey;
use crate::api::{SUPPORTED, served_range};
use crate::codec::{EncodeError, encode_response_as};
use crate::error_code::ErrorCode;
use crate::header::{RequestHeader, str_bytes};
use crate::wire::{Reader, WireError, WriteWire};

/// First version that may list features with minimum level 0.
const LEVEL_ZERO_FROM: i16 = 4;
/// First version whose request names a cluster and a node.
pub(crate) const DESTINATION_FROM: i16 = 5;
/// No tag on the wire is negative.
const CLUSTER_ID_TAG: i32 = -1;
const NODE_ID_TAG: i32 = -2;
const NO_NODE: i32 = -1;

/// A feature that this node supports, and its finalized level in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Feature {
    pub name: &'static str,
    pub min_level: i16,
    pub max_level: i16,
    /// 0 if the feature is not finalized; it is then omitted from the finalized features.
    pub finalized_level: i16,
}

/// Builds the normal response. `features_epoch` is -1 until a feature has been finalized.
pub fn response(version: i16, features: &[Feature], features_epoch: i64) -> ApiVersionsResponse {
    let supported = features
        .iter()
        .filter(|f| f.min_level > 0 || version >= LEVEL_ZERO_FROM)
        .map(|f| {
            SupportedFeatureKey::default()
                .with_name(StrBytes::from_static_str(f.name))
                .with_min_version(f.min_level)
                .with_max_version(f.max_level)
        })
        .collect();
    let finalized = features
        .iter()
        .filter(|f| f.finalized_level > 0)
        .map(|f| {
            FinalizedFeatureKey::default()
                .with_name(StrBytes::from_static_str(f.name))
                .with_min_version_level(f.finalized_level)
                .with_max_version_level(f.finalized_level)
        })
        .collect();
    ApiVersionsResponse::default()
        .with_api_keys(SUPPORTED.iter().map(|r| key(r.api, r.advertised_min, r.max)).collect())
        .with_supported_features(supported)
        .with_finalized_features_epoch(features_epoch)
        .with_finalized_features(finalized)
}

/// Builds the complete response frame for an unsupported ApiVersions version.
pub fn unsupported_version(header: &RequestHeader) -> Result<Bytes, EncodeError> {
    let own = served_range(ApiKey::ApiVersions as i16).map(|r| key(r.api, r.min, r.max));
    let body = ApiVersionsResponse::default()
        .with_error_code(ErrorCode::UnsupportedVersion.code())
        .with_api_keys(own.into_iter().collect());
    encode_response_as(header, 0, &body)
}

fn key(api: ApiKey, min: i16, max: i16) -> ApiVersion {
    ApiVersion::default().with_api_key(api as i16).with_min_version(min).with_max_version(max)
}

/// Whether a client's software name or version is well formed
/// (`[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?`). If not, the response is INVALID_REQUEST.
pub fn is_software_name(name: &str) -> bool {
    let ends = |b: Option<&u8>| b.is_some_and(u8::is_ascii_alphanumeric);
    ends(name.as_bytes().first())
        && ends(name.as_bytes().last())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'.')
}

/// The cluster id and the node id that the client means to reach, as far as it names them.
pub fn destination(request: &ApiVersionsRequest) -> (Option<&[u8]>, Option<i32>) {
    let field = |tag| request.unknown_tagged_fields.get(&tag).map(|bytes| &bytes[..]);
    let node_id = field(NODE_ID_TAG).and_then(|bytes| Reader::new(bytes).i32().ok());
    (field(CLUSTER_ID_TAG), node_id.filter(|id| *id != NO_NODE))
}

pub(crate) fn decode_request(body: &Bytes) -> Result<ApiVersionsRequest, WireError> {
    let mut r = Reader::new(body);
    let mut out = ApiVersionsRequest::default()
        .with_client_software_name(str_bytes(body.slice_ref(r.string(true)?)))
        .with_client_software_version(str_bytes(body.slice_ref(r.string(true)?)));
    let fields = &mut out.unknown_tagged_fields;
    fields.extend(r.nullable_string(true)?.map(|id| (CLUSTER_ID_TAG, body.slice_ref(id))));
    fields.insert(NODE_ID_TAG, body.slice_ref(r.take(size_of::<i32>())?));
    r.skip_tagged_fields()?;
    Ok(out)
}

pub(crate) fn encode_request(request: &ApiVersionsRequest, out: &mut BytesMut) {
    let (cluster_id, node_id) = destination(request);
    out.put_string(true, &request.client_software_name);
    out.put_string(true, &request.client_software_version);
    out.put_nullable_string(true, cluster_id);
    out.put_i32(node_id.unwrap_or(NO_NODE));
    out.put_no_tags(true);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode_response, encode_response};

    const FEATURES: &[Feature] = &[
        Feature { name: "metadata.version", min_level: 7, max_level: 30, finalized_level: 30 },
        Feature { name: "group.version", min_level: 0, max_level: 1, finalized_level: 0 },
    ];

    fn header(version: i16) -> RequestHeader {
        RequestHeader { api_key: 18, api_version: version, correlation_id: 9, client_id: None }
    }

    #[test]
    fn produce_is_advertised_from_version_0_and_every_response_version_round_trips() {
        for version in 0..=5 {
            let body = response(version, FEATURES, 5);
            let frame = encode_response(&header(version), &body).unwrap();
            assert_eq!(&frame[..4], ((frame.len() - 4) as u32).to_be_bytes());
            let (id, back): (i32, ApiVersionsResponse) =
                decode_response(frame.slice(4..), version).unwrap();
            assert_eq!((id, back.api_keys.len()), (9, SUPPORTED.len()));
            assert_eq!((back.api_keys[0].api_key, back.api_keys[0].min_version), (0, 0));
            let features = back.supported_features.len();
            assert_eq!(features, [0, 0, 0, 1, 2, 2][version as usize], "version {version}");
            assert_eq!(back.finalized_features.len(), usize::from(version >= 3));
        }
    }

    #[test]
    fn an_unsupported_version_gets_a_version_0_response_with_the_supported_range() {
        let frame = unsupported_version(&header(99)).unwrap();
        let (_, back): (i32, ApiVersionsResponse) = decode_response(frame.slice(4..), 0).unwrap();
        assert_eq!(back.error_code, 35);
        let ranges: Vec<_> =
            back.api_keys.iter().map(|k| (k.api_key, k.min_version, k.max_version)).collect();
        assert_eq!(ranges, [(18, 0, 5)]);
    }

    #[test]
    fn software_names_are_validated_as_in_kafka() {
        for good in ["a", "1.0-SNAPSHOT", "v1", "apache-kafka-java"] {
            assert!(is_software_name(good), "{good}");
        }
        for bad in ["", "1.0 ", "1_0", "1.", "-1", "ü"] {
            assert!(!is_software_name(bad), "{bad}");
        }
    }
}
