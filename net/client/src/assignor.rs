//! The assignment that this client computes when it leads a classic consumer group.

use crate::consumer_protocol::{Assignment, Subscription};
use std::collections::BTreeMap;

const RANGE: &str = "range";
const COOPERATIVE: &str = "cooperative-sticky";
/// In order of preference; they cover the defaults of the Java client, librdkafka and franz-go.
pub(crate) const ASSIGNORS: [&str; 3] = [RANGE, "roundrobin", COOPERATIVE];

/// One assignment for each member, given the partition count of each topic.
pub(crate) fn assign(
    assignor: &str,
    members: &[Subscription],
    topics: &BTreeMap<String, usize>,
) -> Vec<Assignment> {
    let mut assignments = vec![Assignment::new(); members.len()];
    let mut dealt = 0;
    for (topic, &count) in topics {
        let subscribers: Vec<usize> =
            (0..members.len()).filter(|at| members[*at].topics.contains(topic)).collect();
        for index in (0..count).filter(|_| !subscribers.is_empty()) {
            let turn = match assignor {
                RANGE => index * subscribers.len() / count,
                _ => dealt % subscribers.len(),
            };
            dealt += 1;
            assignments[subscribers[turn]].insert((topic.clone(), index as i32));
        }
    }
    if assignor == COOPERATIVE {
        // A partition moves in two rebalances (KIP-429): its owner first gives it up and rejoins.
        let owned: Assignment = members.iter().flat_map(|it| it.owned.iter().cloned()).collect();
        for (member, assignment) in members.iter().zip(&mut assignments) {
            assignment.retain(|it| member.owned.contains(it) || !owned.contains(it));
        }
    }
    assignments
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(topics: &[&str], owned: &[i32]) -> Subscription {
        Subscription {
            topics: topics.iter().map(ToString::to_string).collect(),
            owned: owned.iter().map(|index| ("a".to_owned(), *index)).collect(),
        }
    }

    fn assigned(assignor: &str, members: &[Subscription]) -> Vec<String> {
        let topics = [("a".to_owned(), 3), ("b".to_owned(), 1)].into();
        let show = |all: Assignment| all.iter().map(|(t, p)| format!("{t}{p}")).collect::<Vec<_>>();
        assign(assignor, members, &topics).into_iter().map(|all| show(all).join(" ")).collect()
    }

    #[test]
    fn every_partition_goes_to_one_subscriber_of_its_topic() {
        let members = [member(&["a"], &[]), member(&["a", "b"], &[]), member(&["gone"], &[])];
        assert_eq!(assigned("range", &members), ["a0 a1", "a2 b0", ""]);
        assert_eq!(assigned("roundrobin", &members), ["a0 a2", "a1 b0", ""]);
    }

    #[test]
    fn a_cooperative_rebalance_moves_a_partition_only_after_its_owner_gave_it_up() {
        let round = |owned| assigned(COOPERATIVE, &[member(&["a"], owned), member(&["a"], &[])]);
        assert_eq!(round(&[0, 1, 2]), ["a0 a2", ""]);
        assert_eq!(round(&[0, 2]), ["a0 a2", "a1"]);
    }
}
