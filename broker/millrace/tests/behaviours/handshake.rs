//! The ApiVersions handshake, and the request formats that a node accepts.

use std::io::{Read, Write};
use std::net::TcpStream;

use protocol::messages::*;
use protocol::{ErrorCode, SUPPORTED};

use super::{fresh, partition_requests};
use crate::node::Node;
use crate::node::requests::text;

/// Sends an ApiVersions request with `rest` after the client id. Returns the response without its
/// length prefix.
fn ask_versions(stream: &mut TcpStream, version: u8, rest: &[u8]) -> Vec<u8> {
    let head = [0, 18, 0, version, 0, 0, 0, 7, 0xff, 0xff];
    let length = (head.len() + rest.len()) as u32;
    stream
        .write_all(&[&length.to_be_bytes(), &head[..], rest].concat())
        .expect("the write succeeds");
    let mut length = [0; 4];
    stream.read_exact(&mut length).expect("a response");
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).expect("all of it");
    response
}

fn stream_to(node: &Node) -> TcpStream {
    let stream = TcpStream::connect(&node.address).expect("the node accepts");
    stream.set_read_timeout(Some(std::time::Duration::from_secs(30))).expect("a timeout");
    stream
}

#[test]
fn an_unknown_api_versions_version_gets_a_supported_one_to_retry_with() {
    let (_data, node) = fresh(&[]);
    let mut stream = stream_to(&node);
    let rejected = ask_versions(&mut stream, 9, &[0, 2, b'a', 2, b'1', 0]);
    // correlation id, UNSUPPORTED_VERSION, one API: ApiVersions from 0 to 5, and nothing of later
    // versions
    assert_eq!(rejected, [0, 0, 0, 7, 0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, 5]);
    let highest = rejected[15];
    // an empty list of tags of the header, two names, no cluster id, node id -1, an empty list of tags
    let served =
        ask_versions(&mut stream, highest, &[0, 2, b'a', 2, b'1', 0, 255, 255, 255, 255, 0]);
    // The version is flexible, but the header has no tagged fields: the error code follows the
    // correlation id.
    // The two telemetry APIs are advertised only while a subscription exists.
    let advertised = SUPPORTED.len() as u8 - 2;
    assert_eq!(served[..7], [0, 0, 0, 7, 0, 0, advertised + 1]);
}

#[test]
fn a_client_that_means_another_cluster_or_node_must_bootstrap_again() {
    let (_data, node) = fresh(&[]);
    let metadata = node.connect().call(&MetadataRequest::default()).expect("a response");
    let (cluster, id) = (metadata.cluster_id.as_deref(), metadata.brokers[0].node_id.0);
    for (cluster, id, expected) in [
        (cluster, id, ErrorCode::None),
        (cluster, id + 1, ErrorCode::RebootstrapRequired),
        (Some("other"), id, ErrorCode::RebootstrapRequired),
        (cluster, -1, ErrorCode::InvalidRequest),
        (None, id, ErrorCode::InvalidRequest),
    ] {
        let names = [0, 2, b'a', 2, b'1', cluster.map_or(0, |it| it.len() as u8 + 1)];
        let rest = [&names, cluster.unwrap_or_default().as_bytes(), &id.to_be_bytes(), &[0]];
        let response = ask_versions(&mut stream_to(&node), 5, &rest.concat());
        assert_eq!(response[4..6], expected.code().to_be_bytes(), "{cluster:?} {id}");
    }
}

#[test]
fn an_invalid_client_software_name_is_rejected_and_the_connection_stays_open() {
    let (_data, node) = fresh(&[]);
    let mut connection = node.connect();
    let named = |software: &str, version: &str| {
        ApiVersionsRequest::default()
            .with_client_software_name(text(software))
            .with_client_software_version(text(version))
    };
    for (software, version) in [("", "1"), ("a", ""), ("a b", "1"), ("a", "1."), ("-a", "1")] {
        let response = connection.call(&named(software, version)).expect("a response");
        assert_eq!(response.error_code, ErrorCode::InvalidRequest.code(), "{software} {version}");
        assert!(response.api_keys.is_empty());
    }
    assert_eq!(connection.call(&named("a", "1.0-x")).expect("a response").error_code, 0);
    // Versions below 3 have no names to validate.
    assert_eq!(connection.call_up_to(&named("", ""), 2).expect("a response").error_code, 0);
}

#[test]
fn unstable_versions_and_telemetry_apis_are_not_advertised() {
    let (_data, node) = fresh(&[]);
    let asked = ApiVersionsRequest::default()
        .with_client_software_name(text("a"))
        .with_client_software_version(text("1"));
    let response = node.connect().call(&asked).expect("a response");
    let range = |key: i16| {
        let found = response.api_keys.iter().find(|api| api.api_key == key)?;
        Some((found.min_version, found.max_version))
    };
    assert_eq!(range(22), Some((0, 5)), "InitProducerId 6 is unstable in Kafka 4.4");
    assert_eq!((range(71), range(72)), (None, None), "clients would push their metrics");
    assert_eq!(range(0), Some((0, 13)), "librdkafka compresses only if 0 is there");
}

#[test]
fn versions_mix_on_one_connection_and_unknown_tags_are_skipped() {
    let (_data, node) = fresh(&[]);
    let mut connection = node.connect();
    let plain = MetadataRequest::default().with_topics(Some(Vec::new()));
    let mut tagged = plain.clone();
    tagged.unknown_tagged_fields.insert(77, bytes::Bytes::from_static(b"from the future"));
    for (request, version) in [(&plain, 1), (&tagged, 12), (&plain, 8), (&tagged, 9)] {
        let response = connection.call_up_to(request, version).expect("a response");
        assert_eq!(response.brokers.len(), 1, "version {version}");
    }
    assert_eq!(partition_requests::metadata_of(&mut connection, "t").error_code, 3);
}
