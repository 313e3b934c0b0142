//! Voter changes on a real metadata leader, node 1. The tests advance its Raft clock and send the
//! responses of the other nodes, so no outcome depends on real time.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;

use controller::Join;
use metadata::{BrokerRecord, FormatVersion, MetadataRecord, TopicId, encode_records};
use raft_group::{RaftOptions, decode_messages};
use replica::fixture::{Bench, on_a_shard};

use super::*;
use crate::ClusterShard;

/// Message types in the wire format of `raft_group`.
const APPEND_RESPONSE: u8 = 2;
const HEARTBEAT_RESPONSE: u8 = 4;
const VOTE_RESPONSE: u8 = 6;
const PRE_VOTE_RESPONSE: u8 = 8;
/// Bounds the wait for the end of a change.
const TICKS_MAX: usize = 1_000;
const DIRECTORY: TopicId = TopicId([9; 16]);

type Outcome = Result<(), VoterChangeError>;

struct Leader {
    bench: Bench,
    shard: Rc<ClusterShard>,
}

impl Leader {
    /// Node 1, elected by node 2 alone among voters 1 to 3. Node 4 is a registered learner.
    async fn elected(bench: Bench) -> Leader {
        let leader = Leader { shard: ClusterShard::new(&bench.shard), bench };
        let register = MetadataRecord::RegisterBroker(BrokerRecord {
            node: NodeId(4),
            rack: None,
            endpoints: Vec::new(),
            directory: DIRECTORY,
            peer: ("h".to_owned(), 1),
            shards: 1,
            epoch: 1,
            fenced: false,
        });
        leader.shard.metadata_writer.annotate(|image| image.apply(&register).is_ok());
        let voters = Membership::of_voters([1, 2, 3].map(|node| replica_of(NodeId(node))));
        let members = Membership { learners: vec![replica_of(NodeId(4))], ..voters };
        leader.bench.shard.raft.create_group(METADATA_GROUP, members).unwrap();
        leader.write().await;
        let term = leader.status().term.0 + 1;
        leader.bench.shard.raft.campaign(METADATA_GROUP).unwrap();
        for response in [PRE_VOTE_RESPONSE, VOTE_RESPONSE] {
            leader.receive(response, 2, term, 0);
            leader.write().await;
        }
        leader.respond(&[2]).await;
        leader.bench.run_until(|| leader.shard.metadata_writer.leads_metadata()).await;
        leader
    }

    /// A leader to which all nodes have always responded, at the tick at which Raft checks its
    /// quorum and forgets who has responded. The heartbeats of that tick are still in flight.
    async fn at_a_quorum_check(bench: Bench) -> Leader {
        let leader = Leader::elected(bench).await;
        for _ in 0..RaftOptions::new(ReplicaId(1), 0).election_ticks {
            leader.respond(&[2, 3, 4]).await;
            leader.bench.shard.raft.tick();
        }
        leader
    }

    fn status(&self) -> GroupStatus {
        self.bench.shard.raft.status(METADATA_GROUP).unwrap()
    }

    fn voters(&self) -> Vec<i32> {
        let voters = self.status().membership.voters;
        voters.into_iter().filter_map(node_of).map(|node| node.0).collect()
    }

    async fn write(&self) {
        self.bench.run_with(self.bench.shard.raft.all_durable()).await.unwrap();
    }

    fn receive(&self, message_type: u8, from: i32, term: u64, index: u64) {
        let [from, to] = [from, 1].map(|node| replica_of(NodeId(node)).0);
        let (wire_version, index_field) = (2, if index > 0 { 2 } else { 0 });
        let mut body = vec![wire_version, message_type, 0, index_field, 0];
        let numbers = [METADATA_GROUP.0, from, to, term].into_iter();
        body.extend(numbers.chain((index > 0).then_some(index)).flat_map(u64::to_le_bytes));
        for (group, message) in decode_messages(body.into(), 0).unwrap() {
            self.bench.shard.raft.step(group, message).unwrap();
        }
    }

    /// Those of `nodes` that are members respond to a heartbeat and acknowledge the whole log.
    async fn respond(&self, nodes: &[i32]) {
        self.write().await;
        for &node in nodes {
            let GroupStatus { term, last_index, membership, .. } = self.status();
            let replica = replica_of(NodeId(node));
            if membership.has_voter(replica) || membership.learners.contains(&replica) {
                self.receive(HEARTBEAT_RESPONSE, node, term.0, 0);
                self.receive(APPEND_RESPONSE, node, term.0, last_index.0);
            }
        }
    }

    async fn tick(&self, responding: &[i32]) {
        self.bench.shard.raft.tick();
        self.respond(responding).await;
    }

    /// Lets ticks pass until `change` ends. Its first poll precedes any further response.
    async fn run(&self, change: impl Future<Output = Outcome>, responding: &[i32]) -> Outcome {
        let mut change = pin!(change);
        for _ in 0..TICKS_MAX {
            if let Poll::Ready(outcome) = poll_once(change.as_mut()).await {
                return outcome;
            }
            self.tick(responding).await;
            // The change polls the group at this interval, so it sees each tick.
            sleep(POLL_INTERVAL).await;
        }
        panic!("the change has not ended after {TICKS_MAX} ticks");
    }

    async fn remove(&self, node: i32, responding: &[i32]) -> Outcome {
        self.run(self.shard.voters.apply(&change(false, node)), responding).await
    }
}

fn change(add: bool, node: i32) -> VoterChange {
    VoterChange { add, node: NodeId(node), directory: DIRECTORY, timeout_ms: 60_000 }
}

async fn poll_once(mut change: Pin<&mut impl Future<Output = Outcome>>) -> Poll<Outcome> {
    poll_fn(|cx| Poll::Ready(change.as_mut().poll(cx))).await
}

#[track_caller]
fn assert_no_majority(outcome: Outcome) {
    let message = outcome.unwrap_err().to_string();
    assert_eq!(message, "too few of the remaining voters (1, 3) respond to form a majority");
}

#[test]
fn a_voter_of_a_healthy_cluster_is_removed_right_after_a_quorum_check() {
    on_a_shard(|bench| async move {
        let leader = Leader::at_a_quorum_check(bench).await;
        leader.remove(2, &[2, 3]).await.unwrap();
        assert_eq!(leader.voters(), [1, 3]);
    });
}

#[test]
fn a_voter_of_a_healthy_cluster_is_removed_right_after_an_election() {
    on_a_shard(|bench| async move {
        let leader = Leader::elected(bench).await;
        leader.remove(2, &[2, 3]).await.unwrap();
        assert_eq!(leader.voters(), [1, 3]);
    });
}

#[test]
fn a_removal_is_rejected_if_a_needed_voter_has_been_silent_since_the_election() {
    on_a_shard(|bench| async move {
        let leader = Leader::elected(bench).await;
        assert_no_majority(leader.remove(2, &[2, 4]).await);
        assert_eq!(leader.voters(), [1, 2, 3]);
    });
}

#[test]
fn a_removal_is_rejected_if_a_needed_voter_has_only_just_fallen_silent() {
    on_a_shard(|bench| async move {
        let leader = Leader::elected(bench).await;
        leader.tick(&[2, 3]).await;
        assert_no_majority(leader.remove(2, &[2]).await);
        assert_eq!(leader.voters(), [1, 2, 3]);
    });
}

#[test]
fn a_silent_voter_is_removed() {
    on_a_shard(|bench| async move {
        let leader = Leader::at_a_quorum_check(bench).await;
        leader.remove(3, &[2]).await.unwrap();
        assert_eq!(leader.voters(), [1, 2]);
    });
}

#[test]
fn a_leader_that_is_to_be_removed_right_after_a_quorum_check_transfers_leadership() {
    on_a_shard(|bench| async move {
        let leader = Leader::at_a_quorum_check(bench).await;
        let own = change(false, 1);
        let mut removal = pin!(leader.shard.voters.apply(&own));
        let until_transfer = poll_fn(|cx| match removal.as_mut().poll(cx) {
            Poll::Pending if leader.status().is_transferring => Poll::Ready(Ok(())),
            outcome => outcome,
        });
        leader.run(until_transfer, &[2, 3]).await.unwrap();
        assert!(leader.status().is_transferring);
    });
}

#[test]
fn a_learner_that_has_caught_up_becomes_a_voter_only_once_it_responds_again() {
    on_a_shard(|bench| async move {
        let leader = Leader::elected(bench).await;
        leader.tick(&[2, 3, 4]).await;
        let (before, learner) = (leader.status().last_index, change(true, 4));
        let mut addition = pin!(leader.shard.voters.apply(&learner));
        assert!(poll_once(addition.as_mut()).await.is_pending());
        assert_eq!(leader.status().last_index, before, "nothing is proposed yet");
        leader.run(addition, &[2, 3, 4]).await.unwrap();
        assert_eq!(leader.voters(), [1, 2, 3, 4]);
    });
}

#[test]
fn an_obsolete_learner_is_not_removed_between_the_validation_and_the_commit_of_a_change() {
    on_a_shard(|bench| async move {
        let leader = Leader::elected(bench).await;
        leader.respond(&[2]).await;
        let ClusterShard { metadata_writer: writer, voters, .. } = &*leader.shard;
        let remove = encode_records(&[MetadataRecord::RemoveNode { node: NodeId(4) }]);
        let (seen, term) = (leader.status().last_index.0, leader.status().term.0);
        writer.applied().apply(seen, term, &remove.into());
        let change = writer.applied().lock().await;
        let mut removal = std::pin::pin!(voters.remove_obsolete_learner());
        assert!(futures_util::FutureExt::now_or_never(&mut removal).is_none());
        assert_eq!(leader.status().last_index.0, seen);
        drop(change);
        removal.await;
        assert_eq!(leader.status().last_index.0, seen + 1);
    });
}

#[test]
fn a_voter_change_waits_for_a_metadata_change() {
    on_a_shard(|bench| async move {
        let leader = Leader::elected(bench).await;
        leader.respond(&[2, 3]).await;
        let seen = leader.status().last_index;
        let lock = leader.shard.metadata_writer.applied().lock().await;
        let removal = change(false, 2);
        let mut removal = pin!(leader.shard.voters.apply(&removal));
        let mut polls = 0;
        let a_few_ticks = poll_fn(|cx| {
            polls += 1;
            assert!(removal.as_mut().poll(cx).is_pending());
            if polls < 5 { Poll::Pending } else { Poll::Ready(Ok(())) }
        });
        leader.run(a_few_ticks, &[2, 3]).await.unwrap();
        assert_eq!(leader.status().last_index, seen);
        drop(lock);
        leader.run(removal, &[2, 3]).await.unwrap();
        assert_eq!(leader.voters(), [1, 3]);
    });
}

#[test]
fn a_join_waits_for_a_metadata_change_unless_the_node_is_a_member() {
    on_a_shard(|bench| async move {
        let leader = Leader::elected(bench).await;
        leader.respond(&[2, 3]).await;
        let seen = leader.status().last_index.0;
        let join = async |node| {
            let (node, peer) = (NodeId(node), ("h".to_owned(), 1));
            let join = Join { node, directory: DIRECTORY, peer, shards: 1 };
            let request = Extended(join, Some(FormatVersion::LATEST));
            leader.shard.formation.handle_join(request).await.unwrap();
            Ok(())
        };
        let lock = leader.shard.metadata_writer.applied().lock().await;
        assert!(poll_once(pin!(join(4))).await.is_ready());
        let mut new = pin!(join(5));
        assert!(poll_once(new.as_mut()).await.is_pending());
        assert_eq!(leader.status().last_index.0, seen);
        drop(lock);
        new.await.unwrap();
        assert_eq!(leader.status().last_index.0, seen + 1);
    });
}
