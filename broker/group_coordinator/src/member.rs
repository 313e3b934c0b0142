//! One member of a classic group.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use coordinator_core::Session;

use crate::record::MemberValue;
use crate::{DescribedMember, JoinGroupRequest, JoinedMember, Protocol, RequestToken, Settings};

/// Owned by its [`crate::group::ClassicGroup`], keyed by `id`.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) id: Arc<str>,
    /// Set for a static member; never changes.
    pub(crate) instance_id: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    /// In the member's order of preference.
    pub(crate) protocols: Vec<Protocol>,
    /// Empty until the leader's assignment is stored; reset when a sync fails.
    pub(crate) assignment: Bytes,
    /// The parked JoinGroup. Set and cleared only by the group, which counts these.
    pub(crate) awaiting_join: Option<RequestToken>,
    /// The parked SyncGroup.
    pub(crate) awaiting_sync: Option<RequestToken>,
    /// True until the member's first join phase completes; until then it does not know its id.
    pub(crate) is_new: bool,
    pub(crate) session: Session,
}

impl Member {
    pub(crate) fn from_value(value: &MemberValue, protocol_name: &Arc<str>) -> Self {
        Member {
            id: value.member_id.clone(),
            instance_id: value.instance_id.clone(),
            client_id: value.client_id.clone(),
            client_host: value.client_host.clone(),
            rebalance_timeout_ms: match value.rebalance_timeout_ms {
                -1 => value.session_timeout_ms,
                timeout_ms => timeout_ms,
            },
            session_timeout_ms: value.session_timeout_ms,
            protocols: vec![Protocol {
                name: protocol_name.clone(),
                metadata: value.subscription.clone(),
            }],
            assignment: value.assignment.clone(),
            awaiting_join: None,
            awaiting_sync: None,
            is_new: false,
            session: Session::default(),
        }
    }

    pub(crate) fn to_value(&self, protocol_name: Option<&str>, assignment: Bytes) -> MemberValue {
        MemberValue {
            member_id: self.id.clone(),
            instance_id: self.instance_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            session_timeout_ms: self.session_timeout_ms,
            subscription: self.metadata(protocol_name),
            assignment,
        }
    }

    pub(crate) fn to_joined(&self, protocol_name: Option<&str>) -> JoinedMember {
        JoinedMember {
            member_id: self.id.clone(),
            instance_id: self.instance_id.clone(),
            metadata: self.metadata(protocol_name),
        }
    }

    /// Describes the member. Metadata is included only if `protocol_name` is given.
    pub(crate) fn to_described(&self, protocol_name: Option<&str>) -> DescribedMember {
        DescribedMember {
            member_id: self.id.clone(),
            instance_id: self.instance_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            metadata: self.metadata(protocol_name),
            assignment: self.assignment.clone(),
        }
    }

    /// The member's memory, as counted against [`Settings::members_bytes_max`].
    pub(crate) fn memory_bytes(&self) -> usize {
        let base_bytes =
            member_bytes(&self.client_id, self.instance_id.as_deref(), &self.protocols);
        base_bytes + self.assignment.len()
    }

    /// The member's metadata for a protocol; empty if it does not support the protocol.
    pub(crate) fn metadata(&self, protocol_name: Option<&str>) -> Bytes {
        self.protocols
            .iter()
            .find(|protocol| Some(&*protocol.name) == protocol_name)
            .map(|protocol| protocol.metadata.clone())
            .unwrap_or_default()
    }

    /// A member with a parked request need not heartbeat. A new member still times out, because the
    /// coordinator would otherwise never notice that its client has given up.
    pub(crate) fn is_exempt_from_heartbeat(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }
}

impl JoinGroupRequest {
    /// The memory of a member that joins with this request, before it has an assignment.
    pub(crate) fn memory_bytes(&self) -> usize {
        member_bytes(&self.client_id, self.instance_id.as_deref(), &self.protocols)
    }
}

/// The memory of a pending member: an id that was assigned but not used yet.
pub(crate) fn pending_bytes(member_id: &str) -> usize {
    Settings::MEMBER_BYTES + member_id.len()
}

fn member_bytes(client_id: &str, instance_id: Option<&str>, protocols: &[Protocol]) -> usize {
    // Counted twice, because the member id is prefixed with one of them.
    let texts = 2 * (client_id.len() + instance_id.map_or(0, str::len));
    let bytes_of = |protocol: &Protocol| {
        Settings::PROTOCOL_BYTES + protocol.name.len() + protocol.metadata.len()
    };
    Settings::MEMBER_BYTES + texts + protocols.iter().map(bytes_of).sum::<usize>()
}

/// The protocol names, without any duplicates that the client sent.
pub(crate) fn distinct_names(protocols: &[Protocol]) -> BTreeSet<&Arc<str>> {
    protocols.iter().map(|protocol| &protocol.name).collect()
}
