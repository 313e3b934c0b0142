//! Requests whose responses repeat stored state.

use std::io::{self, Read, Write};
use std::net::TcpStream;

use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use protocol::messages::{
    DescribeConfigsRequest, FindCoordinatorRequest, GroupId, MetadataRequest, OffsetCommitRequest,
    OffsetFetchRequest,
};
use protocol::{ApiKey, ErrorCode, RequestHeader};

use super::{assert_within_budget, start, start_with};
use crate::node::eventually;
use crate::node::records::create;
use crate::node::requests::{BROKER, TOPIC, known, name, text};

const BUDGET_MIB: u64 = 256;

fn describe(resource_type: i8, name: &str, count: usize) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(name))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource; count]);
    request.with_include_synonyms(true)
}

#[test]
fn several_clients_describe_the_configs_of_10_000_topics_within_the_budget() {
    let (node, _data) = start(BUDGET_MIB, 1);
    create(&node, "t", 1, &[]);
    let request = describe(TOPIC, "t", 10_000);
    std::thread::scope(|scope| {
        for _ in 0..3 {
            let (mut connection, request) = (node.connect(), &request);
            scope.spawn(move || {
                let results = connection.call(request).expect("a response").results;
                let complete = results.iter().filter(|it| it.configs.len() > 30);
                assert_eq!(complete.count(), 10_000);
            });
        }
    });
    assert_within_budget(&node, BUDGET_MIB, "DescribeConfigs");
}

#[test]
fn a_describe_configs_response_ends_with_errors_at_an_eighth_of_the_budget() {
    let (node, _data) = start(BUDGET_MIB, 1);
    let mut connection = node.connect();
    let metadata = MetadataRequest::default();
    let id = connection.call(&metadata).unwrap().brokers[0].node_id.0;
    let request = describe(BROKER, &id.to_string(), 2_000).with_include_documentation(true);
    let results = connection.call(&request).unwrap().results;
    let last = &results[1_999];
    assert_eq!((results[0].error_code, known(last.error_code)), (0, ErrorCode::InvalidRequest));
    assert!(last.error_message.as_ref().unwrap().contains("33554432 bytes"), "{last:?}");
    assert_within_budget(&node, BUDGET_MIB, "DescribeConfigs");
}

#[test]
fn repeating_a_partition_does_not_multiply_its_offset_metadata_beyond_the_budget() {
    let (node, _data) = start(BUDGET_MIB, 1);
    create(&node, "t", 1, &[]);
    let mut connection = node.connect();
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_metadata(Some(text(&"m".repeat(4096))));
    let topic =
        OffsetCommitRequestTopic::default().with_name(name("t")).with_partitions(vec![partition]);
    let commit = OffsetCommitRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    let find = FindCoordinatorRequest::default().with_key(text("g"));
    eventually("the commit", || {
        connection.call_up_to(&find, 3).expect("a response");
        let response = connection.call_up_to(&commit, 8).expect("a response");
        (response.topics[0].partitions[0].error_code == 0).then_some(())
    });
    let codes = [100, 100_000].map(|repeats| {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(name("t"))
            .with_partition_indexes(vec![0; repeats]);
        let fetch = OffsetFetchRequest::default()
            .with_group_id(GroupId(text("g")))
            .with_topics(Some(vec![topic]));
        known(connection.call_up_to(&fetch, 7).expect("a response").error_code)
    });
    assert_eq!(codes, [ErrorCode::None, ErrorCode::InvalidRequest]);
    assert_within_budget(&node, BUDGET_MIB, "OffsetFetch");
}

#[test]
fn unread_listings_do_not_delay_the_metadata_of_a_topic() {
    let (node, _data) = start_with(64, 1, &["millrace.frame.timeout.ms=3600000"]);
    let topic = "a-name-that-is-known";
    create(&node, topic, 1, &[]);
    let api_key = ApiKey::DescribeConfigs as i16;
    let header = RequestHeader { api_key, api_version: 4, correlation_id: 0, client_id: None };
    let request = describe(TOPIC, topic, 6_000).with_include_documentation(true);
    let frame = protocol::encode_request(&header, &request).unwrap();
    // Two responses of 8 MiB exceed one and a half times the share.
    let unread = [(); 2].map(|()| {
        let (mut stream, mut length) = (TcpStream::connect(&node.address).unwrap(), [0; 4]);
        stream.write_all(&frame).unwrap();
        stream.read_exact(&mut length).unwrap();
        (stream, u64::from(u32::from_be_bytes(length)))
    });
    let named = MetadataRequestTopic::default().with_name(Some(name(topic)));
    let metadata = MetadataRequest::default().with_topics(Some(vec![named]));
    assert_eq!(node.connect().call(&metadata).unwrap().topics[0].error_code, 0);
    for (stream, length) in unread {
        assert!(length > 8 << 20, "{length}");
        assert_eq!(io::copy(&mut stream.take(length), &mut io::sink()).unwrap(), length);
    }
}
