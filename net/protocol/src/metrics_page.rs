//! Millrace's fourth tagged field in DescribeCluster, from version 2: the metrics of the node that
//! gets the request. It needs DESCRIBE on the cluster.
//!
//! | message | content of the field |
//! |---|---|
//! | request | 1 (int8) |
//! | response | the OpenMetrics text of the node's `/metrics` |
//!
//! Kafka and earlier releases ignore the field, so their response has none.

use bytes::Bytes;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

const TAG: i32 = 10_003;

/// The request for a node's metrics.
pub fn request() -> DescribeClusterRequest {
    DescribeClusterRequest::default().with_unknown_tagged_field(TAG, Bytes::from_static(&[1]))
}

/// Whether a request asks for the metrics.
pub fn is_requested(request: &DescribeClusterRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&TAG)
}

/// Adds the metrics to a response.
pub fn set_text(response: &mut DescribeClusterResponse, text: String) {
    response.unknown_tagged_fields.insert(TAG, text.into());
}

/// The metrics of a response; `None` if the broker does not know the field.
pub fn text(response: &DescribeClusterResponse) -> Option<&str> {
    str::from_utf8(response.unknown_tagged_fields.get(&TAG)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_field_keeps_its_tag() {
        assert_eq!(request().unknown_tagged_fields[&10_003][..], [1]);
        assert!(is_requested(&request()) && !is_requested(&DescribeClusterRequest::default()));
    }
}
