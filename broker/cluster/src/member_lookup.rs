//! Asks other nodes for a node's data directory, when that node has presented an unexpected one.
//!
//! A node that was away during another's reinstall knows only the old directory, and rejects the new
//! one. If that is the metadata leader, no entry can arrive to correct it.
//!
//! Lives on: every shard; the metadata shard asks.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use context::{Router, ShardContext, Sharded};
use futures_util::future::join_all;
use metadata::{METADATA_SHARD, NodeId, TopicId};
use replica::Raft;
use rpc::NodeAddress;
use runtime::Mutant;
use runtime::task::Class;
use runtime::time::sleep;
use serde::{Deserialize, Serialize};

use crate::discovery::metadata_voters;
use crate::metadata_writer::MetadataWriter;
use crate::methods::Method;
use crate::peers::{PeerCall, Peers, Sighting};

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after a lookup. An empty node may wait for its id for hours, and keeps connecting.
const PAUSE: Duration = Duration::from_secs(2);

/// Asks for the registration of a node.
#[derive(Debug, Serialize, Deserialize)]
struct LookUpMember(NodeId);

/// A registration, as of a committed index of the responder's metadata.
#[derive(Debug, Serialize, Deserialize)]
struct Member {
    index: u64,
    directory: TopicId,
    peer: (String, u16),
}

impl PeerCall for LookUpMember {
    const METHOD: Method = Method::LookUpMember;
    type Response = Option<Member>;
}

/// Both sides of a lookup.
pub(crate) struct MemberLookup {
    shard: ShardContext,
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    running: RefCell<BTreeSet<NodeId>>,
}

impl MemberLookup {
    pub fn new(
        shard: &ShardContext,
        raft: &Rc<Raft>,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
    ) -> Rc<MemberLookup> {
        let part = shard.router.register(
            context::part!(MemberLookup: shard, raft, peers, writer; running: RefCell::default()),
        );
        if shard.id == METADATA_SHARD {
            peers.register(&part, async |LookUpMember(node), it: Rc<Self>| it.member(node));
        }
        part
    }

    fn member(&self, node: NodeId) -> Option<Member> {
        let image = self.writer.latest();
        let peering = image.nodes.get(&node)?.peering.as_ref()?;
        let peer = (peering.peer.0.to_string(), peering.peer.1);
        Some(Member { index: image.index, directory: peering.directory, peer })
    }

    /// Looks a node up, unless that has just been done.
    pub fn start(self: &Rc<Self>, node: NodeId) {
        self.send_to(METADATA_SHARD, move |there| {
            if !Mutant::StaleDirectoryKept.is_on() && there.running.borrow_mut().insert(node) {
                there.spawn(Class::Latency, async move |there: Rc<Self>| {
                    there.look_up(node).await;
                    sleep(PAUSE).await;
                    there.running.borrow_mut().remove(&node);
                });
            }
        });
    }

    /// Calls by address, which accepts any directory: the voters may have been reinstalled too.
    async fn look_up(&self, node: NodeId) {
        let servers = self.servers(node);
        let calls = servers.iter().map(|(host, port)| {
            self.peers.call_address(host, *port, LookUpMember(node), CALL_TIMEOUT)
        });
        let members = join_all(calls).await.into_iter().filter_map(|response| response.ok()?.1);

        let image = self.writer.latest();
        // An operator may have recovered an expelled directory, whose history is then the longer one.
        let is_newer =
            |it: &Member| it.index > image.index && !image.is_barred_directory(node, it.directory);
        let Some(newest) = members.filter(is_newer).max_by_key(|it| it.index) else { return };

        let (host, port) = newest.peer;
        let address = NodeAddress { host, port, directory: Some(newest.directory.0) };
        self.peers.learn(node, Sighting { index: newest.index, address: Some(address) });
    }

    /// The addresses of `node`, of the metadata voters and of the configured servers.
    fn servers(&self, node: NodeId) -> BTreeSet<(String, u16)> {
        let quorum = &self.shard.node.config.quorum;
        let configured = quorum.voters.iter().map(|voter| &voter.address).chain(&quorum.bootstrap);
        let mut servers = BTreeSet::from_iter(configured.map(|it| (it.host.clone(), it.port)));

        let voters = metadata_voters(&self.raft).unwrap_or_default();
        for id in voters.into_iter().chain([node]) {
            let state = self.peers.connections().and_then(|it| it.node_state(id.0));
            servers.extend(state.map(|it| (it.address.host, it.address.port)));
        }
        if let Some(own) = &quorum.peer_advertised {
            servers.remove(&(own.host.clone(), own.port));
        }
        servers
    }
}

impl Sharded for MemberLookup {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}
