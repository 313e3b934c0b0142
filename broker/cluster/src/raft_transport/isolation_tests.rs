//! One group's invalid message affects neither the connection nor the other groups on it.

use raft_group::{Membership, Term};
use replica::fixture::on_a_shard;
use runtime::shards::ShardId;

use super::*;
use crate::ClusterShard;

/// A heartbeat of term 5 in the wire format of `raft_group`.
fn heartbeat(group: RaftGroupId, from: ReplicaId, to: ReplicaId) -> Vec<u8> {
    let numbers = [group.0, from.0, to.0, 5].map(u64::to_le_bytes).concat();
    [&[3, 0, 0, 0], &numbers[..]].concat()
}

#[test]
fn messages_after_an_invalid_one_reach_their_groups() {
    on_a_shard(|bench| async move {
        let shard = &ClusterShard::new(&bench.shard);
        let [me, peer, other] = [1, 2, 3].map(|node| replica_of(NodeId(node)));
        let (broken, healthy) = (RaftGroupId(8), RaftGroupId(9));
        for group in [broken, healthy] {
            bench.shard.raft.create_group(group, Membership::of_voters([me, peer, other])).unwrap();
        }
        let wire_version = vec![2];
        let body = [
            wire_version,
            heartbeat(broken, peer, other),
            heartbeat(broken, other, me),
            heartbeat(healthy, peer, me),
        ];
        let from = PeerId { node: 2, shard: ShardId(0) };
        assert!(shard.raft_receiver.handle_raft_messages(from, body.concat().into(), 0).is_ok());
        let term = |group| bench.shard.raft.status(group).unwrap().term;
        assert_eq!((term(broken), term(healthy)), (Term(1), Term(5)));
        assert_eq!(bench.shard.shard.metrics.raft_messages_rejected.get(), 2);
    });
}
