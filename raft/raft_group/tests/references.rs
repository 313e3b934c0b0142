//! A follower whose WAL refers to payloads elsewhere, and that loses one of them.

use std::collections::BTreeMap;

use raft::eraftpb::MessageType;
use raft_group::*;

use crate::node::{GROUP, ME, Node, append, replay};

const LEADER: (u64, u64) = (2, 2);
const PAYLOADS: [&str; 3] = ["a", "b", "c"];

/// Appends the nth payload by reference, and commits it if `is_committed`.
fn receive(node: &mut Node, nth: usize, is_committed: bool) {
    let (index, payload) = (nth as u64 + 2, PAYLOADS[nth]);
    let commit = if is_committed { index } else { 1 };
    let message = append(LEADER, (index - 1, 1 + u64::from(nth > 0)), &[(2, payload)], commit);
    let stored =
        StoredPayload { payload: payload.into(), reference: payload.to_uppercase().into() };
    node.shard.step_stored(GROUP, message, stored).unwrap();
    node.finish();
}

fn follower() -> Node {
    let mut node = Node::new();
    node.shard.create_group(GROUP, Membership::of_voters([1, 2, 3].map(ReplicaId))).unwrap();
    (0..PAYLOADS.len()).for_each(|nth| receive(&mut node, nth, false));
    node
}

/// Checkpoints what is applied and restarts in `stream`. The references in `lost` cannot be resolved.
fn restart(node: &Node, (from, stream): (u16, u16), lost: &str) -> Node {
    let applied = BTreeMap::from([(GROUP, node.shard.status(GROUP).unwrap().delivered)]);
    let ShardCheckpoint { groups, release_before } = node.shard.checkpoint(&applied).unwrap();
    let groups = groups.iter().map(|it| GroupCheckpoint::decode(&it.encode()).unwrap()).collect();
    let wal = node.wal.crash(0);
    let mut group = replay(from, &wal, groups, Some(release_before)).unwrap().remove(0);
    let references: Vec<_> = group.references().map(|(at, _, to)| (at, to.clone())).collect();
    let is_lost = |reference: &[u8]| lost.as_bytes().contains(&reference[0]);
    for (index, reference) in references.iter().filter(|(_, reference)| !is_lost(reference)) {
        group.resolve(*index, EntryKind::Inline, reference.to_ascii_lowercase().into());
    }
    if let Some((index, _)) = references.iter().find(|(_, reference)| is_lost(reference)) {
        group.lose_entries_from(*index);
    }
    let wal = if from == stream { wal } else { MemoryWal::stepped() };
    let mut node = Node::with(RaftOptions::new(ME, stream), wal);
    node.shard.add_group(group).unwrap();
    node.finish();
    node
}

/// Whether the node would vote for a candidate whose log ends at this index of the leader's term.
fn would_vote_for(node: &mut Node, index: u64) -> bool {
    let mut request =
        Message { from: 3, to: ME.0, term: 3, index, log_term: 2, ..Message::default() };
    request.set_msg_type(MessageType::MsgRequestPreVote);
    node.sent.0.borrow_mut().clear();
    node.shard.step(GROUP, request).unwrap();
    node.finish();
    node.sent.0.borrow().iter().any(|(_, response)| !response.reject)
}

#[test]
fn a_loss_is_remembered_after_a_part_was_fetched_again_and_checkpointed() {
    let mut node = restart(&follower(), (0, 0), "AB");
    receive(&mut node, 0, true);
    assert_eq!(node.applied_text(), ["a"]);
    let mut node = restart(&node, (0, 0), "B");
    assert!(!would_vote_for(&mut node, 3) && would_vote_for(&mut node, 4));

    (1..PAYLOADS.len()).for_each(|nth| receive(&mut node, nth, true));
    assert_eq!(node.shard.checkpoint(&BTreeMap::new()).unwrap().groups[0].lost, None);
}

#[test]
fn dropped_entries_move_to_another_stream_and_return_with_their_payload() {
    let mut node = restart(&restart(&follower(), (0, 1), "B"), (1, 1), "B");
    assert_eq!(node.shard.status(GROUP).unwrap().last_index, RaftIndex(2));
    assert!(!would_vote_for(&mut node, 3));

    let mut node = restart(&node, (1, 1), "");
    node.shard.step(GROUP, append(LEADER, (4, 2), &[], 4)).unwrap();
    node.finish();
    assert_eq!(node.applied_text(), PAYLOADS);
}

fn id(index: u64) -> EntryId {
    (Term(2), RaftIndex(index))
}

#[test]
fn a_loss_is_remembered_after_a_snapshot_has_replaced_the_dropped_entries() {
    let mut node = restart(&follower(), (0, 0), "A");
    assert_eq!(node.shard.holding(GROUP, id(5)), Some(Holding::Absent));
    let membership = node.shard.status(GROUP).unwrap().membership;
    let start = LogStart { index: RaftIndex(2), term: Term(2), membership };
    assert!(node.shard.install_snapshot(GROUP, start).unwrap());
    node.finish();
    let mut node = restart(&node, (0, 0), "");
    assert!(!would_vote_for(&mut node, 3) && would_vote_for(&mut node, 4));
    assert!((2..6).all(|index| node.shard.holding(GROUP, id(index)) == Some(Holding::Unknown)));
}

#[test]
fn a_restored_entry_brings_back_those_up_to_the_next_loss_and_is_acknowledged_once_durable() {
    let mut node = restart(&follower(), (0, 0), "AC");
    assert!(!node.shard.restore(GROUP, id(3), EntryKind::Stub, "B".into()));
    assert!(node.shard.restore(GROUP, id(2), EntryKind::Inline, "a".into()));
    assert_eq!(node.shard.first_dropped(GROUP), Some((id(4), "C".into())));
    node.shard.step(GROUP, append(LEADER, (3, 2), &[], 1)).unwrap();
    node.run();
    assert!(node.sent.0.borrow().is_empty());
    assert_eq!(restart(&node, (0, 0), "AC").shard.first_dropped(GROUP).unwrap().0, id(2));
    node.finish();
    assert!(node.sent.0.borrow().iter().any(|(_, it)| !it.reject && it.index == 3));
    assert_eq!(restart(&node, (0, 0), "AC").shard.first_dropped(GROUP).unwrap().0, id(4));
}

#[test]
fn a_stub_from_the_leader_replaces_only_a_payload_that_is_lost() {
    let mut node = restart(&follower(), (0, 0), "A");
    let mut stubs = append(LEADER, (1, 1), &[(2, "A"), (2, "B")], 1);
    stubs.entries.iter_mut().for_each(|it| it.context = vec![EntryKind::Stub as u8].into());
    node.shard.step(GROUP, stubs).unwrap();
    node.finish();
    let expected = [(EntryKind::Stub, "A"), (EntryKind::Inline, "b"), (EntryKind::Inline, "c")];
    let expected = expected.map(|(kind, payload)| HeldEntry::Whole(kind, payload.into()));
    assert_eq!(restart(&node, (0, 0), "A").shard.held_after(GROUP, RaftIndex(0)), expected);
}

#[test]
fn sealed_payloads_of_the_log_and_the_dropped_tail_need_no_reference() {
    let mut node = restart(&follower(), (0, 0), "B");
    assert!(node.shard.seal_stored(GROUP, |_| true) && !node.shard.seal_stored(GROUP, |_| true));
    node.finish();
    let mut node = restart(&node, (0, 0), "AC");
    node.shard.step(GROUP, append(LEADER, (4, 2), &[], 4)).unwrap();
    node.finish();
    assert_eq!(node.applied_text(), PAYLOADS);
}
