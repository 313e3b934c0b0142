//! Current-leader hints (KIP-951), sent with NOT_LEADER_OR_FOLLOWER and FENCED_LEADER_EPOCH in
//! Produce and Fetch responses so that clients need not refresh metadata first. No hint is sent if
//! this node knows no other leader, except that a node that leads again in a later epoch names
//! itself. On a shard-direct listener the leader may be another shard of this node.

use metadata::Broker;
use protocol::ErrorCode;
use protocol::produce::{CurrentLeader, NodeEndpoint};

use crate::request_context::{AuthorizedTopic, MetadataView};

/// Collects the leaders named in one response.
pub struct LeaderHints<'a> {
    view: &'a MetadataView<'a>,
    named: Vec<Broker<'a>>,
}

impl<'a> LeaderHints<'a> {
    /// Creates the hints for one response.
    pub fn new(view: &'a MetadataView<'a>) -> LeaderHints<'a> {
        LeaderHints { view, named: Vec::new() }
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
        let leader = self.view.live_broker(placement.leader?, placement.group);
        let leader = leader.filter(|it| leads_again || it.id != self.view.own_broker_id())?;
        if self.named.iter().all(|named| named.id != leader.id) {
            self.named.push(leader);
        }
        Some(CurrentLeader { leader_id: leader.id.0, leader_epoch: placement.leader_epoch })
    }

    /// The endpoints of the leaders named so far.
    pub fn endpoints(&self) -> Vec<NodeEndpoint<'a>> {
        let endpoint = |&Broker { id, node, host, port }: &Broker<'a>| NodeEndpoint {
            node_id: id.0,
            host,
            port: port.into(),
            rack: node.rack.as_deref(),
        };
        self.named.iter().map(endpoint).collect()
    }
}
