//! Every array of every API's newest version, as long as the node accepts it.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use bytes::BufMut;
use protocol::messages::{FindCoordinatorRequest, MetadataRequest};
use protocol::wire::WriteWire;
use protocol::{ApiKey, ApiVersionRange, SUPPORTED, guard};

use super::bodies::{Layout, NAME, Names};
use super::{assert_within_budget, start};
use crate::node::records::create;
use crate::node::requests::{name, text};
use crate::node::{Node, eventually};

const BUDGET_MIB: u64 = 128;
const SHARDS: usize = 2;
/// The limits that follow from that budget.
const ELEMENTS_MAX: usize = 32_768;
const PARTITIONS_MAX: usize = 20_000;
const BODY_BYTES_MAX: usize = 2 << 20;

/// Whether the node sends a whole response, and does not close the connection instead.
pub fn is_served(address: &str, api: ApiKey, version: i16, body: &[u8]) -> bool {
    let mut header = Vec::<u8>::new();
    header.put_i16(api as i16);
    header.put_i16(version);
    header.put_i32(7);
    header.put_nullable_string(false, None);
    header.put_no_tags(protocol::api::is_flexible(api as i16, version));
    let length = (header.len() + body.len()) as u32;
    let mut stream = TcpStream::connect(address).expect("the node accepts");
    stream.set_read_timeout(Some(Duration::from_secs(300))).expect("a timeout");
    stream.write_all(&[&length.to_be_bytes()[..], &header, body].concat()).expect("the node reads");
    let mut length = [0; 4];
    stream.read_exact(&mut length).is_ok() && {
        let length = u64::from(u32::from_be_bytes(length));
        io::copy(&mut stream.take(length), &mut io::sink()).is_ok_and(|read| read == length)
    }
}

/// The longest body that is within the limits, or one that is at most a quarter shorter.
fn largest(range: &ApiVersionRange, layout: &Layout, array: usize, names: Names) -> Vec<u8> {
    let is_hot = matches!(range.api, ApiKey::Produce | ApiKey::Fetch);
    let elements_max = if is_hot { PARTITIONS_MAX } else { ELEMENTS_MAX };
    // The rest is for the other arrays.
    let mut count = elements_max - 32;
    loop {
        let body = layout.body(array, count, names);
        let checked =
            guard::check_within(range.api as i16, range.max, body.clone().into(), elements_max);
        match checked {
            Ok(_) if body.len() <= BODY_BYTES_MAX => return body,
            checked => assert!(count > 1, "{:?}: {checked:?}", range.api),
        }
        count = count * 3 / 4;
    }
}

/// A node with the topic [`NAME`] and both kinds of coordinator.
fn prepared() -> (Node, tempfile::TempDir) {
    let (node, data) = start(BUDGET_MIB, SHARDS);
    create(&node, NAME, 1, &[]);
    let mut connection = node.connect();
    for key_type in [0, 1] {
        let find = FindCoordinatorRequest::default().with_key(text(NAME)).with_key_type(key_type);
        eventually("a coordinator", || {
            (connection.call_up_to(&find, 3).expect("a response").error_code == 0).then_some(())
        });
    }
    (node, data)
}

fn send_all(node: &Node, names: Names) {
    let mut ranges: Vec<_> = SUPPORTED.iter().collect();
    ranges.sort_by_key(|range| range.api == ApiKey::DeleteTopics);
    for range in ranges {
        let layout = Layout::of(range.api as i16, range.max);
        for array in 0..layout.arrays {
            let request = format!("{:?} with a long array {array}", range.api);
            let body = largest(range, &layout, array, names);
            assert!(
                is_served(&node.address, range.api, range.max, &body),
                "no response to {request}"
            );
            assert_within_budget(node, BUDGET_MIB, &request);
        }
    }
}

#[test]
fn the_largest_requests_for_distinct_unknown_names_stay_within_the_budget() {
    let (node, _data) = prepared();
    send_all(&node, Names::Distinct);
}

#[test]
fn the_largest_requests_that_repeat_one_partition_stay_within_the_budget() {
    let (node, _data) = prepared();
    let topics = node.connect().call(&MetadataRequest::default().with_topics(None)).unwrap().topics;
    let topic_id = topics.iter().find(|it| it.name == Some(name(NAME))).unwrap().topic_id;
    send_all(&node, Names::Repeated { topic_id });
}

#[test]
fn one_element_more_than_the_budget_allows_closes_the_connection() {
    let (node, _data) = start(BUDGET_MIB, SHARDS);
    let (api, version) = (ApiKey::DescribeProducers, 0);
    let layout = Layout::of(api as i16, version);
    // The topic is an element too.
    let served = [ELEMENTS_MAX - 1, ELEMENTS_MAX].map(|count| {
        is_served(&node.address, api, version, &layout.body(1, count, Names::Distinct))
    });
    assert_eq!(served, [true, false]);
}

#[test]
fn the_manual_states_the_bounds_of_every_api() {
    let page = include_str!("../../../../docs/reference/request-costs.md");
    let names: Vec<&str> = page.split([' ', ',']).collect();
    for range in SUPPORTED {
        assert!(names.contains(&format!("{:?}", range.api).as_str()), "{:?}", range.api);
    }
}
