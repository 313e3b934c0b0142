//! The encodings of the durable states.

use super::*;

fn membership() -> Membership {
    Membership {
        voters: vec![ReplicaId(1), ReplicaId(2), ReplicaId(4)],
        learners: vec![ReplicaId(9)],
        voters_outgoing: vec![ReplicaId(1), ReplicaId(2), ReplicaId(3)],
        learners_next: vec![ReplicaId(3)],
        auto_leave: true,
    }
}

fn origin() -> Origin {
    Origin {
        start: LogStart { index: RaftIndex(40), term: Term(6), membership: membership() },
        hard_state: HardState { term: Term(7), vote: Some(ReplicaId(2)), commit: RaftIndex(41) },
        last_index: RaftIndex(44),
        last_term: Term(7),
        generation: 3,
        lost: None,
    }
}

#[test]
fn states_read_back_as_written() {
    let origin = origin();
    assert_eq!(Origin::decode(&origin.encode()), Ok(origin.clone()));
    let state = origin.hard_state;
    assert_eq!(HardState::decode(&state.encode()), Ok(state));
    let none = HardState::default();
    assert_eq!(HardState::decode(&none.encode()), Ok(none));
    let checkpoint = GroupCheckpoint {
        raft_group: RaftGroupId(3),
        start: origin.start,
        hard_state: state,
        covers_before: WalPosition { sequence: 9, file: 2, offset: 4096 },
        generation: 3,
        lost: None,
    };
    assert_eq!(GroupCheckpoint::decode(&checkpoint.encode()), Ok(checkpoint));
}

#[test]
fn the_bytes_of_a_hard_state_are_fixed() {
    let bytes = origin().hard_state.encode();
    assert_eq!(bytes, [1, 7, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 41, 0, 0, 0, 0, 0, 0, 0]);
}

#[test]
fn membership_survives_the_conversion_to_the_raft_crate() {
    assert_eq!(Membership::from_raft(&membership().to_raft()), membership());
}

#[test]
fn truncated_extended_and_oversized_states_are_errors() {
    let bytes = origin().encode();
    for len in 0..bytes.len() {
        assert!(Origin::decode(&bytes[..len]).is_err(), "{len} bytes");
    }
    let mut longer = bytes.clone();
    longer.push(0);
    assert_eq!(Origin::decode(&longer), Err(StateError::Trailing(1)));
    let mut many = bytes.clone();
    many[17..21].copy_from_slice(&u32::MAX.to_le_bytes());
    assert_eq!(
        Origin::decode(&many),
        Err(StateError::TooManyMembers { count: u32::MAX as usize, count_max: MEMBERS_READ_MAX })
    );
    let mut other = bytes;
    other[0] = 4;
    assert_eq!(Origin::decode(&other), Err(StateError::Version { expected: 3, found: 4 }));
}

#[test]
fn an_origin_without_a_generation_is_still_read() {
    let mut bytes = origin().encode();
    bytes[0] = 1;
    bytes.truncate(bytes.len() - 4);
    assert_eq!(Origin::decode(&bytes), Ok(Origin { generation: 0, ..origin() }));
}

#[test]
fn a_later_hard_state_supersedes_an_earlier_one_and_not_the_reverse() {
    let state = |term, vote, commit| HardState {
        term: Term(term),
        vote: Some(ReplicaId(vote)).filter(|vote| vote.0 != 0),
        commit: RaftIndex(commit),
    };
    let written = [state(1, 0, 0), state(1, 3, 0), state(1, 3, 8), state(2, 0, 8)];
    for (i, earlier) in written.iter().enumerate() {
        for later in &written[i..] {
            assert!(later.supersedes(earlier));
            assert_eq!(earlier.supersedes(later), earlier == later);
        }
    }
}

#[test]
fn lost_entries_follow_the_other_fields_in_version_3() {
    let with_lost = Origin { lost: Some((Term(7), RaftIndex(258))), ..origin() };
    let expected =
        [&[3], &origin().encode()[1..], b"\x07\0\0\0\0\0\0\0\x02\x01\0\0\0\0\0\0"].concat();
    assert_eq!(with_lost.encode(), expected);
    assert_eq!(Origin::decode(&expected), Ok(with_lost));
}
