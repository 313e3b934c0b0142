//! Decides about a run of which a round of the survey has not found every batch. No I/O.
//!
//! Invariants:
//! - A run is given up only if every voter has responded. No timeout replaces a response.
//! - A run that a majority lacks is not given up. That majority elects a leader, which replaces it.

use metadata::NodeId;
use runtime::Mutant;

/// A voter's relation to a run. The numbers are part of the peer protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// It has the entry, or may have had it. An expelled voter counts as this.
    Holder = 0,
    /// It lacks the entry, and would vote for a candidate that lacks it too.
    Absent = 1,
    /// It has known a leader within the last election timeout, so its log may still change.
    Led = 2,
}

impl Standing {
    pub fn from_byte(byte: u8) -> Option<Standing> {
        [Standing::Holder, Standing::Absent, Standing::Led].into_iter().find(|it| *it as u8 == byte)
    }
}

/// The result of a round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// The group has a leader, or can elect one without the run.
    AwaitLeader,
    /// These voters have not responded, and may have the last copy.
    AwaitVoters(Vec<NodeId>),
    /// One round can miss a run that is on its way between two voters.
    Confirm,
    /// The run becomes a stub.
    GiveUp,
}

/// `round` has every voter, the surveyor included. `previous` is the result of the run's last round.
pub(super) fn decide(
    round: &[(NodeId, Option<Standing>)],
    previous: Option<&Decision>,
) -> Decision {
    let with = |standing| round.iter().filter(move |it| it.1 == standing).map(|it| it.0);
    let is_uncommitted = 2 * with(Some(Standing::Absent)).count() > round.len()
        && !Mutant::MinorityRunBecomesStub.is_on();
    let silent = Vec::from_iter(with(None));
    if is_uncommitted || with(Some(Standing::Led)).next().is_some() {
        Decision::AwaitLeader
    } else if !silent.is_empty() && !Mutant::StubWithoutAllVoters.is_on() {
        Decision::AwaitVoters(silent)
    } else if previous == Some(&Decision::Confirm) {
        Decision::GiveUp
    } else {
        Decision::Confirm
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One letter for each voter: holder, absent, led or silent.
    fn decided(letters: &str, previous: Option<&Decision>) -> Decision {
        let standing = |letter| Standing::from_byte("HAL".find(letter)? as u8);
        decide(&Vec::from_iter((1..).map(NodeId).zip(letters.chars().map(standing))), previous)
    }

    #[test]
    fn of_all_rounds_of_up_to_five_voters_only_these_give_up_a_run_and_only_the_second_time() {
        let given_up = "HH AH HHH AHH HHHH AHHH AAHH HHHHH AHHHH AAHHH";
        let mut rounds = vec!["H".to_owned()];
        for _ in 2..=5 {
            let extended = |it: &String| ["H", "A", "L", "-"].map(|next| format!("{it}{next}"));
            rounds = rounds.iter().flat_map(extended).collect();
            for round in &rounds {
                let mut sorted = round.clone().into_bytes();
                sorted.sort_unstable();
                let is_given_up = given_up.split(' ').any(|it| it.as_bytes() == sorted);
                let first = decided(round, None);
                assert_eq!(first == Decision::Confirm, is_given_up, "{round}");
                assert_eq!(decided(round, Some(&Decision::AwaitLeader)), first, "{round}");
                let second = if is_given_up { Decision::GiveUp } else { first };
                assert_eq!(decided(round, Some(&Decision::Confirm)), second, "{round}");
            }
        }
    }

    #[test]
    fn a_silent_voter_is_awaited_unless_the_others_have_or_can_elect_a_leader() {
        for round in ["HAA", "HHL", "HL-", "HAAA-", "HHAAA"] {
            assert_eq!(decided(round, None), Decision::AwaitLeader, "{round}");
        }
        for (round, silent) in
            [("HA-", &[3][..]), ("H-H", &[2]), ("HAA-", &[4]), ("H-AA-", &[2, 5])]
        {
            let silent = silent.iter().copied().map(NodeId).collect();
            assert_eq!(decided(round, None), Decision::AwaitVoters(silent), "{round}");
        }
    }
}
