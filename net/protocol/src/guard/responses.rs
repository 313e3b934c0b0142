//! The schemas of the responses that a node reads from another cluster, which it does not trust.
//!
//! Rows are as in `requests.rs`. Element sizes are nominal: valid responses decode to more than
//! eight times their size, so the check here is that the bytes cover every declared count.

use bytes::Bytes;

use super::GuardError;
use super::RESERVED_PER_BYTE_MAX;
use super::schema::Schema;
use super::walker::{Limits, Walker};

#[rustfmt::skip]
const RESPONSES: &[(i16, i16, i16, &str)] = &[
    // Fetch
    (1, 10, 10, "424[8;s[8;42888?[8;88]R]]"),
    (1, 13, 13, "424<8;U<8;42888?<8;88{}>4Q{0:(48{}),1:(44{}),2:(84{})}>{}>{}"),
    // ListOffsets
    (2, 4, 5, "4[8;s[8;42884]]"),
    // Metadata
    (3, 7, 7, "4[8;4s4S]S4[8;2sb[8;2444[4;4][4;4][4;4]]]"),
    (3, 12, 12, "4<8;4c4C{}>C4<8;2CUb<8;2444<4;4><4;4><4;4>{}>4{}>{}"),
    // OffsetFetch
    (9, 5, 5, "4[8;s[8;484S2]]2"),
    (9, 7, 7, "4<8;c<8;484C2{}>{}>2{}"),
    // FindCoordinator
    (10, 1, 2, "42S4s4"),
    // ListGroups
    (16, 1, 2, "42[8;ss]"),
    (16, 4, 4, "42<8;ccc{}>{}"),
    // SaslHandshake
    (17, 1, 1, "2[8;s]"),
    // ApiVersions
    (18, 0, 0, "2[8;222]"),
    // DescribeAcls
    (29, 1, 1, "42S[8;1s1[8;ss11]]"),
    // DescribeConfigs
    (32, 1, 2, "4[8;2S1s[8;sSb1b[8;sS1]]]"),
    // SaslAuthenticate
    (36, 0, 0, "2Sy"),
    (36, 1, 1, "2Sy8"),
    // DescribeClientQuotas
    (48, 0, 0, "42S?[8;[8;sS][8;s8]]"),
];

/// The versions of an API whose responses [`check_response`] knows, ascending.
pub fn response_versions(api_key: i16) -> impl Iterator<Item = i16> {
    RESPONSES.iter().filter(move |row| row.0 == api_key).flat_map(|row| row.1..=row.2)
}

/// Returns a response body if it is safe to decode, unchanged or in canonical form.
pub fn check_response(api_key: i16, version: i16, body: Bytes) -> Result<Bytes, GuardError> {
    let row = RESPONSES.iter().find(|row| row.0 == api_key && (row.1..=row.2).contains(&version));
    let schema = Schema(row.ok_or(GuardError::UnknownSchema { api_key, version })?.3.as_bytes());
    let limits = Limits { elements_max: usize::MAX, reserved_per_byte_max: RESERVED_PER_BYTE_MAX };
    if Walker::new(&body, limits).walk(schema)?.canonical {
        return Ok(body);
    }
    Ok(Walker::rewriting(&body, limits).walk(schema)?.rewritten.into())
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::*;
    use crate::ApiResponse;
    use crate::messages::*;

    /// Every schema covers exactly the encoded response, and rejects each of its prefixes.
    fn assert_covered<T: ApiResponse>(response: T) {
        let api = T::API as i16;
        assert!(response_versions(api).next().is_some(), "{:?}", T::API);
        for version in response_versions(api) {
            let mut body = BytesMut::new();
            response.encode_body(&mut body, version).unwrap();
            let body = body.freeze();
            assert_eq!(check_response(api, version, body.clone()), Ok(body.clone()));
            for bytes in 0..body.len() {
                let checked = check_response(api, version, body.slice(..bytes));
                assert!(checked.is_err(), "{:?} {version}", T::API);
            }
        }
    }

    fn one<T: Default>() -> Vec<T> {
        vec![T::default()]
    }

    #[test]
    fn the_schemas_match_the_encoders() {
        let partition = fetch_response::PartitionData::default()
            .with_aborted_transactions(Some(one()))
            .with_records(Some(Bytes::from_static(b"abc")));
        let topic = fetch_response::FetchableTopicResponse::default();
        let topics = vec![topic.with_partitions(vec![partition])];
        assert_covered(FetchResponse::default().with_responses(topics));
        let topic = list_offsets_response::ListOffsetsTopicResponse::default();
        assert_covered(
            ListOffsetsResponse::default().with_topics(vec![topic.with_partitions(one())]),
        );
        let topic = metadata_response::MetadataResponseTopic::default().with_partitions(one());
        assert_covered(MetadataResponse::default().with_brokers(one()).with_topics(vec![topic]));
        let topic = offset_fetch_response::OffsetFetchResponseTopic::default();
        assert_covered(
            OffsetFetchResponse::default().with_topics(vec![topic.with_partitions(one())]),
        );
        assert_covered(FindCoordinatorResponse::default());
        assert_covered(ListGroupsResponse::default().with_groups(one()));
        assert_covered(SaslHandshakeResponse::default().with_mechanisms(one()));
        assert_covered(ApiVersionsResponse::default().with_api_keys(one()));
        let entry = describe_configs_response::DescribeConfigsResourceResult::default();
        let result = describe_configs_response::DescribeConfigsResult::default();
        let results = vec![result.with_configs(vec![entry.with_synonyms(one())])];
        assert_covered(DescribeConfigsResponse::default().with_results(results));
        assert_covered(SaslAuthenticateResponse::default());
        let resource = describe_acls_response::DescribeAclsResource::default().with_acls(one());
        assert_covered(DescribeAclsResponse::default().with_resources(vec![resource]));
        let entry = describe_client_quotas_response::EntryData::default().with_entity(one());
        let entries = vec![entry.with_values(one())];
        assert_covered(DescribeClientQuotasResponse::default().with_entries(Some(entries)));
    }

    #[test]
    fn a_count_that_the_bytes_do_not_cover_is_rejected() {
        assert!(check_response(18, 0, Bytes::from_static(b"\0\0\x7f\xff\xff\xff")).is_err());
    }
}
