//! Millrace's second tagged field in DescribeCluster, from version 2: a page of the client
//! connections of the node that gets the request. It needs DESCRIBE on the cluster.
//!
//! | message | content of the field |
//! |---|---|
//! | request | the lowest connection id to list (int64) |
//! | response | a JSON array of connections, ordered by their `id`; more may follow a full page |
//!
//! Kafka and earlier releases ignore the field, so their response has none.

use bytes::Bytes;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

const TAG: i32 = 10_001;
/// The connections of a full page.
pub const PAGE_CONNECTIONS: usize = 500;

/// The request for the page that starts at connection `from`.
pub fn request(from: u64) -> DescribeClusterRequest {
    let field = Bytes::copy_from_slice(&from.to_be_bytes());
    DescribeClusterRequest::default().with_unknown_tagged_field(TAG, field)
}

/// The start of the page that a request asks for, if any.
pub fn requested(request: &DescribeClusterRequest) -> Option<u64> {
    request.unknown_tagged_fields.get(&TAG)?.first_chunk().copied().map(u64::from_be_bytes)
}

/// Adds a page to a response.
pub fn set_page(response: &mut DescribeClusterResponse, json: Vec<u8>) {
    response.unknown_tagged_fields.insert(TAG, json.into());
}

/// The page of a response; `None` if the broker does not know the field.
pub fn page(response: &DescribeClusterResponse) -> Option<&[u8]> {
    response.unknown_tagged_fields.get(&TAG).map(|json| &json[..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_field_keeps_its_bytes() {
        assert_eq!(request(258).unknown_tagged_fields[&10_001][..], [0, 0, 0, 0, 0, 0, 1, 2]);
        assert_eq!(requested(&request(258)), Some(258));
    }
}
