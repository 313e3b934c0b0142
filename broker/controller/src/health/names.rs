//! How findings name nodes and partitions: each node with its host, and the user's topics first.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{Image, NodeId, RegisteredNode};
use serde::{Deserialize, Serialize};

use super::report::{Finding, examples, ids};

/// The partitions or replicas of one topic that a message names; more are counted.
const NAMED_PER_TOPIC_MAX: usize = 3;

/// The host of each node, as far as it is known.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Hosts(BTreeMap<i32, String>);

impl Hosts {
    pub(super) fn of(image: &Image) -> Hosts {
        let host = |node: &RegisteredNode| match &node.peering {
            Some(peering) => Some(peering.peer.0.to_string()),
            None => node.endpoints.first().map(|(_, _, host, _)| host.clone()),
        };
        let hosts = image.nodes.iter().filter_map(|(id, node)| Some((id.0, host(node)?)));
        Hosts(hosts.filter(|(_, host)| !host.is_empty()).collect())
    }

    /// "3 (host-c)", or "3" if the host is unknown.
    pub(super) fn label(&self, node: NodeId) -> String {
        self.label_with(node, "")
    }

    /// "3 (host-c: `detail`)".
    pub(super) fn label_with(&self, NodeId(node): NodeId, detail: &str) -> String {
        match (self.0.get(&node), detail) {
            (None, "") => node.to_string(),
            (None, detail) => format!("{node} ({detail})"),
            (Some(host), "") => format!("{node} ({host})"),
            (Some(host), detail) => format!("{node} ({host}: {detail})"),
        }
    }

    /// A finding whose message counts and names nodes, if there are any.
    pub fn listing(&self, kind: &str, title: &str, nodes: &BTreeSet<NodeId>) -> Option<Finding> {
        let labels = nodes.iter().map(|node| self.label(*node)).collect();
        Some(Finding { affected: ids(nodes), ..Finding::listing(kind, title, labels)? })
    }
}

/// Sorts topics so that the user's come first. Those of the broker and its tools begin with `_`.
pub(super) fn topic_order(topic: &str) -> (bool, bool, &str) {
    (topic.starts_with("__"), topic.starts_with('_'), topic)
}

impl Finding {
    /// Like [`Finding::listing`], for subjects such as "orders-0" or "orders-0 on node 3". The
    /// message counts them for each topic, so that one large topic does not hide the others.
    pub fn of_partitions(kind: &str, title: &str, mut affected: Vec<String>) -> Option<Finding> {
        fn topic(subject: &str) -> &str {
            subject.rsplit_once('-').map_or(subject, |(topic, _)| topic)
        }
        affected.sort_by(|a, b| topic_order(topic(a)).cmp(&topic_order(topic(b))));
        let mut shown = Vec::new();
        for of_topic in affected.chunk_by(|a, b| topic(a) == topic(b)) {
            match of_topic.len() {
                ..=NAMED_PER_TOPIC_MAX => shown.extend_from_slice(of_topic),
                count => shown.push(format!("{count} of {}", topic(&of_topic[0]))),
            }
        }
        let message = format!("{title} ({}): {}", affected.len(), examples(&shown));
        (!affected.is_empty()).then(|| Finding::new(kind, message, affected))
    }
}
