//! Transcripts of a partition's lifecycle. Each line is an event, then its effect and the state:
//! the role, and the log start offset, flushed end, high watermark and log end offset.

use config::{NodeConfig, TopicOverrides};
use metadata::TopicId;
use record::BatchBuilder;

use super::*;

fn empty_partition() -> PartitionState {
    let (node, _) = NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
    let config = Arc::new(TopicConfig::resolve(&TopicOverrides::default(), &node.values));
    let id = PartitionId { topic: TopicId([7; 16]), index: 0 };
    PartitionState::new(id, RaftGroupId(1), config, StoredLog::default())
}

/// A batch of one record.
fn batch(offset: i64) -> (BatchHeader, Bytes) {
    let mut batch = BatchBuilder::new().base_offset(offset);
    batch.push(1_000, None, None, &[]).unwrap();
    let bytes = Bytes::copy_from_slice(batch.finish().unwrap());
    (BatchHeader::parse(&bytes).unwrap(), bytes)
}

/// Applies one event, and describes its effect.
fn apply(state: &mut PartitionState, event: &str) -> String {
    let (name, number) = event.split_once(' ').unwrap_or((event, "0"));
    let number: i64 = number.parse().unwrap();
    match name {
        "add" => state.begin_adding(Some(number as u64)),
        "lead" => state.lead(number as i32),
        "seal" => state.set_sealed(true),
        "unseal" => state.set_sealed(false),
        "flush" => state.mark_flushed(number),
        "reset" => *state = state.reset_to(number),
        "propose-start" => state.log_start_proposed(number),
        "propose" if !state.accepts_batches() => return "rejected".to_owned(),
        "propose" => assert!(state.propose(&batch(0).0, BatchSource::Client, 0).is_ok()),
        "commit" => {
            let (header, bytes) = batch(number);
            state.commit(&header, bytes, 0);
            return format!("{:?}", state.announce());
        }
        "commit-start" => return format!("{:?}", state.commit_log_start(number)),
        "follow" => return format!("{:?}", state.become_follower().0),
        "epoch" => return format!("{:?}", state.observe_epoch(number as i32)),
        "change-group" => return format!("{:?}", state.change_group(RaftGroupId(2))),
        "skip" if state.skip_to(number).is_none() => return "rejected".to_owned(),
        "skip" => {}
        _ => panic!("unknown event {event}"),
    }
    String::new()
}

fn check(transcript: &str) -> PartitionState {
    let mut state = empty_partition();
    for line in transcript.trim().lines() {
        let expected: Vec<&str> = line.split('|').map(str::trim).collect();
        let effect = apply(&mut state, expected[0]);
        let role = format!("{:?}", state.lifecycle);
        let offsets =
            [state.log_start_offset, state.flushed_end, state.high_watermark, state.log_end_offset];
        let offsets = offsets.map(|offset| offset.to_string()).join(" ");
        assert_eq!([&effect, role.split(' ').next().unwrap(), &offsets], expected[1..], "{line}");
    }
    state
}

#[test]
fn a_leader_that_becomes_a_follower_forgets_its_uncommitted_batches() {
    let state = check(
        "
        propose  | rejected     | Follower | 0 0 0 0
        epoch 1  | Fetches      | Follower | 0 0 0 0
        epoch 1  | None         | Follower | 0 0 0 0
        lead 1   |              | Leader   | 0 0 0 0
        propose  |              | Leader   | 0 0 0 1
        propose  |              | Leader   | 0 0 0 2
        commit 0 | Committed(1) | Leader   | 0 0 1 2
        skip 9   | rejected     | Leader   | 0 0 1 2
        follow   | All          | Follower | 0 0 1 1
        commit 1 | Committed(2) | Follower | 0 0 2 2
        ",
    );
    assert!(state.has_committed(0, 0));
    assert!(!state.has_committed(0, 1), "another leader may have written offset 1");
}

#[test]
fn a_seal_outlasts_changes_of_the_leader_and_ends_with_the_group() {
    check(
        "
        lead 1       |              | Leader         | 0 0 0 0
        propose      |              | Leader         | 0 0 0 1
        seal         |              | SealedLeader   | 0 0 0 1
        propose      | rejected     | SealedLeader   | 0 0 0 1
        commit 0     | Committed(1) | SealedLeader   | 0 0 1 1
        follow       | All          | SealedFollower | 0 0 1 1
        lead 2       |              | SealedLeader   | 0 0 1 1
        unseal       |              | Leader         | 0 0 1 1
        seal         |              | SealedLeader   | 0 0 1 1
        change-group | All          | Follower       | 0 0 1 1
        ",
    );
}

#[test]
fn an_adding_replica_stays_one_through_a_reset_until_its_group_changes() {
    let mut state = check(
        "
        add 300  |              | Adding | 0 0 0 0
        commit 0 | Committed(1) | Adding | 0 0 1 1
        reset 5  |              | Adding | 5 5 5 5
        skip 8   |              | Adding | 5 8 8 8
        ",
    );
    assert_eq!(state.added_by(), Some(300));
    assert_eq!(state.change_group(RaftGroupId(2)), Wake::None);
    assert_eq!((state.is_adding(), state.added_by()), (false, None));
}

#[test]
fn a_reset_keeps_the_seal_and_the_known_epoch_but_not_the_leadership() {
    check(
        "
        lead 3  |        | Leader         | 0 0 0 0
        seal    |        | SealedLeader   | 0 0 0 0
        reset 5 |        | SealedFollower | 5 5 5 5
        epoch 3 | None   | SealedFollower | 5 5 5 5
        ",
    );
}

#[test]
fn neither_the_log_start_nor_the_flushed_end_passes_the_high_watermark() {
    let mut state = check(
        "
        lead 1          |              | Leader       | 0 0 0 0
        propose         |              | Leader       | 0 0 0 1
        propose         |              | Leader       | 0 0 0 2
        commit 0        | Committed(1) | Leader       | 0 0 1 2
        flush 2         |              | Leader       | 0 1 1 2
        propose-start 2 |              | Leader       | 0 1 1 2
        commit-start 2  | LogStart(2)  | Leader       | 1 1 1 2
        seal            |              | SealedLeader | 1 1 1 2
        ",
    );
    assert_eq!(state.proposed_log_start(), 2);
    let _ = state.become_follower();
    state.lead(2);
    assert_eq!(state.proposed_log_start(), 0, "the proposal may have been lost");
}

#[test]
#[should_panic = "log start offset 5, flushed end 5, high watermark 5, log end offset 1"]
fn offsets_out_of_order_are_reported_with_their_values() {
    let (header, bytes) = batch(0);
    empty_partition().reset_to(5).extend(&header, &bytes, 0);
}

#[test]
#[should_panic = "cannot lead as Adding"]
fn a_replica_that_is_still_being_copied_cannot_lead() {
    check("add 1 | | Adding | 0 0 0 0").lead(1);
}

#[test]
#[should_panic = "cannot be added as Leader"]
fn a_leader_cannot_become_an_adding_replica() {
    check("lead 1 | | Leader | 0 0 0 0").begin_adding(None);
}
