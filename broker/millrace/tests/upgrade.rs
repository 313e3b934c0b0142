//! Format versions: finalized automatically or on request, durable, and never lowered.

use metadata::FormatVersion;
use protocol::StrBytes;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::{ApiVersionsRequest, StreamsGroupHeartbeatRequest, UpdateFeaturesRequest};

use crate::node::place::{places, start_all, voters};
use crate::node::{Node, eventually};

const FEATURE: &str = "millrace.format.version";
pub const MANUAL: &str = "millrace.format.auto.finalize=false";
const LATEST: i16 = FormatVersion::LATEST.0 as i16;

fn finalized(node: &Node) -> i16 {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("test"))
        .with_client_software_version(StrBytes::from_static_str("1"));
    let features = node.connect().call(&request).unwrap().finalized_features;
    features.iter().find(|feature| &*feature.name == FEATURE).unwrap().max_version_level
}

/// The error message, if the update is rejected.
pub fn update(node: &Node, level: i16, validate_only: bool) -> Option<String> {
    let update = FeatureUpdateKey::default()
        .with_feature(StrBytes::from_static_str(FEATURE))
        .with_max_version_level(level);
    let request = UpdateFeaturesRequest::default()
        .with_feature_updates(vec![update])
        .with_validate_only(validate_only);
    let response = node.connect().call(&request).unwrap();
    (response.error_code != 0).then(|| response.error_message.unwrap().to_string())
}

#[test]
fn a_single_node_finalizes_the_latest_format_before_it_serves() {
    let data = tempfile::tempdir().unwrap();
    assert_eq!(finalized(&Node::start(data.path(), 1, &[])), LATEST);
}

#[test]
fn a_format_that_was_finalized_on_request_survives_restarts_and_cannot_be_lowered() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[MANUAL]);
    assert_eq!((update(&node, 2, true), finalized(&node)), (None, 1));
    assert!(update(&node, LATEST + 1, false).unwrap().contains(&format!("versions 1 to {LATEST}")));
    assert_eq!((update(&node, 2, false), finalized(&node)), (None, 2));
    node.kill();
    for _ in ["from the WAL", "from the checkpoint"] {
        let node = Node::start(data.path(), 1, &[MANUAL]);
        assert_eq!(finalized(&node), 2);
        assert!(update(&node, 1, false).unwrap().contains("cannot be downgraded"));
        assert!(node.stop().success());
    }
}

#[test]
fn a_cluster_finalizes_a_format_only_when_every_node_allows_it() {
    let dir = tempfile::tempdir().unwrap();
    let all = places(dir.path(), &[1, 2, 3]);
    let quorum = voters(&all);
    let last = all[2].spawn(&format!("{quorum}\n{MANUAL}"));
    let nodes = start_all(&all[..2], &quorum);
    last.ready().kill();
    assert!(update(&nodes[0], 2, false).unwrap().contains("node 3 does not respond"));
    assert_eq!(finalized(&nodes[0]), 1);
    let last = all[2].start(&quorum);
    for node in nodes.iter().chain([&last]) {
        eventually("the latest version is finalized", || (finalized(node) == LATEST).then_some(()));
    }
}

#[test]
fn a_static_member_cannot_join_a_streams_group_before_format_14() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[MANUAL]);
    let is_gated = |instance_id: Option<&'static str>| {
        let instance_id = instance_id.map(StrBytes::from_static_str);
        let join = StreamsGroupHeartbeatRequest::default().with_instance_id(instance_id);
        let message = node.connect().call(&join).unwrap().error_message;
        message.is_some_and(|it| it.contains("needs millrace.format.version 14"))
    };
    for (version, expected) in [(13, [false, true]), (14, [false, false])] {
        assert_eq!(update(&node, version, false), None);
        assert_eq!([None, Some("i")].map(is_gated), expected);
    }
}
