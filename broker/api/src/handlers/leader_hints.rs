//! Current-leader hints (KIP-951), sent with NOT_LEADER_OR_FOLLOWER and FENCED_LEADER_EPOCH in
//! Produce and Fetch responses so that clients need not refresh metadata first. No hint is sent if
//! this node knows no other leader, except that a node that leads again in a later epoch names
//! itself.

use metadata::NodeId;
use protocol::ErrorCode;
use protocol::produce::{CurrentLeader, NodeEndpoint};

use crate::request_context::{AuthorizedTopic, MetadataView};

/// Collects the leaders named in one response.
pub struct LeaderHints<'a> {
    view: &'a MetadataView<'a>,
    listener: &'a str,
    named: Vec<NodeId>,
}

impl<'a> LeaderHints<'a> {
    /// Creates the hints for a response on a connection to `listener`.
    pub fn new(view: &'a MetadataView<'a>, listener: &'a str) -> LeaderHints<'a> {
        LeaderHints { view, listener, named: Vec::new() }
    }

    /// The leader to send with `code`, if a hint would help the client.
    pub fn hint(
        &mut self,
        topic: impl FnOnce() -> Option<AuthorizedTopic<'a>>,
        index: i32,
        code: ErrorCode,
    ) -> Option<CurrentLeader> {
        if !matches!(code, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch) {
            return None;
        }
        let topic = topic()?;
        let image = self.view.image_for(&topic);
        let placement = image.placement(&topic, index)?;
        if image.suspected_leaders.contains_key(&placement.group) {
            return None;
        }
        let leads_again = code == ErrorCode::FencedLeaderEpoch;
        let leader = placement.leader.filter(|it| leads_again || *it != image.node)?;
        let node = image.nodes.get(&leader).filter(|node| !node.fenced)?;
        node.endpoint(self.listener)?;
        if !self.named.contains(&leader) {
            self.named.push(leader);
        }
        Some(CurrentLeader { leader_id: leader.0, leader_epoch: placement.leader_epoch })
    }

    /// The endpoints of the leaders named so far.
    pub fn endpoints(&self) -> Vec<NodeEndpoint<'a>> {
        let endpoint = |id: &NodeId| {
            let node = self.view.node(*id)?;
            let (host, port) = node.endpoint(self.listener)?;
            let (port, rack) = (i32::from(port), node.rack.as_deref());
            Some(NodeEndpoint { node_id: id.0, host, port, rack })
        };
        self.named.iter().filter_map(endpoint).collect()
    }
}
