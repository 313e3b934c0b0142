//! The health report and its steps, as decisions on an image.

use controller::QuorumSize;
use controller::health::{Finding, NodeState, PartitionHealth, Report, Survey, assess};
use metadata::{
    BalancerRecord, ConfigChange, ConfigResource, Image, MetadataRecord, NodeId, PartitionId,
    RaftGroupId,
};

use crate::planned_work::{TOPIC, cluster, ids};

const THREE_VOTERS: QuorumSize = QuorumSize { voters: 3, intended: 3 };
const FIRST: PartitionId = PartitionId { topic: TOPIC, index: 0 };
const WAIT: &str = "millrace cluster health --wait 600";

fn survey(silent: &[i32]) -> Survey {
    let (voters, silent) = (ids(&[1, 2, 3]), ids(silent).into_iter().collect());
    Survey { has_majority: true, voters, silent, ..Survey::default() }
}

fn problems(image: &Image, survey: Survey) -> Vec<Finding> {
    let Report { availability, problems, .. } = assess(image, THREE_VOTERS, survey);
    [availability.unwrap().problems, problems].concat()
}

/// Checks the messages, and that all problems have the same command.
#[track_caller]
fn assert_problems(found: &[Finding], messages: &[&str], command: &str) {
    assert_eq!(Vec::from_iter(found.iter().map(|it| &it.message)), messages);
    found.iter().for_each(|it| assert_eq!(it.command.as_deref(), Some(command), "{it:?}"));
}

fn fence(image: &mut Image, nodes: &[i32]) {
    ids(nodes).into_iter().for_each(|node| image.apply(&MetadataRecord::Fence { node }).unwrap());
}

fn begin_maintenance(image: &mut Image, node: i32) {
    let record = BalancerRecord::Maintenance { node: NodeId(node), is_enabled: true };
    image.apply(&MetadataRecord::Balancer(record)).unwrap();
}

#[test]
fn a_node_that_is_down_counts_before_it_is_fenced_but_is_not_given_up() {
    let image = cluster(&[&[1, 2, 3], &[2, 3, 1]]);
    assert_eq!(problems(&image, survey(&[])), []);
    let expected = [
        "nodes that do not respond (1): 2 (h)",
        "partitions without a working leader (1): t-1",
        "under-replicated partitions (1): t-0",
    ];
    assert_problems(&problems(&image, survey(&[2])), &expected, WAIT);
}

#[test]
fn a_partition_without_its_followers_is_offline_although_the_image_has_its_leader() {
    let mut image = cluster(&[&[2, 4, 5]]);
    image.controller = Some(NodeId(1));
    fence(&mut image, &[4, 5]);
    let expected = [
        "fenced nodes (2): 4 (h), 5 (h)",
        "partitions without a working leader (1): t-0",
        "offline replicas (2): t-0 on node 4, t-0 on node 5",
    ];
    let command = "millrace cluster recover --lost-nodes 4,5";
    assert_problems(&problems(&image, survey(&[])), &expected, command);
    let placement = image.placement_by_id(FIRST).unwrap();
    assert_eq!(PartitionHealth::of(&image, &placement), PartitionHealth::Offline);

    assert_eq!(image.serving_leader(&placement), Some(NodeId(2)), "fenced nodes may replicate");
    image.silent_leaders.insert(placement.group);
    assert_eq!(image.serving_leader(&placement), None);

    begin_maintenance(&mut image, 4);
    assert_problems(&problems(&image, survey(&[])), &expected, WAIT);
}

#[test]
fn without_a_majority_a_fenced_node_that_responds_is_not_given_up() {
    let mut image = cluster(&[&[1, 2, 4]]);
    fence(&mut image, &[4]);
    let data_dir = Some("/mnt/my data".to_owned());
    let found = problems(&image, Survey { has_majority: false, data_dir, ..survey(&[2, 3]) });
    let command = "millrace cluster recover --lost-nodes 2,3 --data-dir '/mnt/my data'";
    assert_eq!(found[0].command.as_deref(), Some(command));
    let found = problems(&image, Survey { has_majority: false, ..survey(&[2, 3]) });
    assert!(found[0].message.contains("cannot know"), "{found:?}");
    assert_eq!(found[0].command.as_deref(), Some("millrace cluster recover --lost-nodes 2,3"));
    assert!(found.iter().all(|it| it.kind != "offline-partitions"), "{found:?}");
}

#[test]
fn maintenance_leads_to_no_step_that_is_rejected_or_never_ends() {
    let mut image = cluster(&[&[1]]);
    begin_maintenance(&mut image, 2);
    let found = problems(&image, Survey { has_majority: false, ..survey(&[2, 3]) });
    assert_eq!(found[0].command.as_deref(), Some("millrace cluster recover --lost-nodes 2,3"));

    let command = |spares: &[i32]| {
        let state = |node| (node, NodeState { is_controller: true, ..NodeState::default() });
        let responses = ids(spares).into_iter().map(state).collect();
        let survey = Survey { voters: ids(&[1]), responses, ..survey(&[]) };
        assess(&image, QuorumSize { voters: 1, intended: 3 }, survey).problems.remove(0).command
    };
    assert_eq!(command(&[2, 3]).unwrap(), "millrace cluster voter add 3");
    assert_eq!(command(&[2]).unwrap(), "millrace cluster maintenance disable 2");
}

#[test]
fn failed_files_on_a_live_node_lead_to_its_drives() {
    let mut image = cluster(&[&[1, 2, 3]]);
    image.offline.set(NodeId(3), [(FIRST, RaftGroupId(1))].into());
    let expected = ["under-replicated partitions (1): t-0", "offline replicas (1): t-0 on node 3"];
    assert_problems(&problems(&image, survey(&[])), &expected, "millrace drive list");
}

fn reporting(kind: &str, subjects: &[&str]) -> NodeState {
    let affected = subjects.iter().map(|it| (*it).to_owned()).collect();
    let problems = vec![Finding::new(kind, "m".to_owned(), affected)];
    NodeState { problems, is_controller: true, ..NodeState::default() }
}

#[test]
fn a_node_whose_disk_hangs_is_neither_restarted_nor_given_up() {
    let mut image = cluster(&[&[1, 2, 3]]);
    fence(&mut image, &[3]);
    for has_majority in [true, false] {
        let hung = NodeState { may_be_stale: true, ..reporting("stalled-disks", &["/b", "3"]) };
        let responses = [(NodeId(3), hung)].into();
        let found = problems(&image, Survey { has_majority, responses, ..survey(&[]) });
        assert_eq!(found[0].message, "nodes whose disk hangs (1): 3 (h: /b)");
        assert!(found.iter().all(|it| it.next_step == found[0].next_step), "{found:?}");
        assert_eq!(found[0].command.as_deref(), Some(WAIT));
    }

    fence(&mut image, &[2]);
    let responses = [(NodeId(3), reporting("stalled-disks", &["3"]))].into();
    let report = assess(&image, THREE_VOTERS, Survey { responses, ..survey(&[]) });
    assert_eq!(report.voter_candidates, [0; 0]);
    let found = report.availability.unwrap().problems;
    assert_eq!(found[1].message, "fenced nodes (2): 2 (h), 3 (h)");
    assert_eq!(found[1].command.as_deref(), Some("millrace cluster recover --lost-nodes 2"));
}

#[test]
fn every_failed_or_full_drive_is_listed_with_its_node() {
    let states = [
        reporting("failed-disks", &["/a", "/b"]),
        reporting("full-disks", &["/c"]),
        reporting("full-disks", &["3"]),
    ];
    let responses = (1..).map(NodeId).zip(states).collect();
    let found = problems(&cluster(&[&[1]]), Survey { responses, ..survey(&[]) });
    let expected = [
        "nodes with a failed drive (1): 1 (h: /a, /b)",
        "nodes whose disk is nearly full (2): 2 (h: /c), 3 (h)",
    ];
    assert_eq!(Vec::from_iter(found.iter().map(|it| &it.message)), expected);
    let drives = found.iter().flat_map(|it| &it.drives).map(|it| (it.node, &*it.path));
    assert_eq!(Vec::from_iter(drives), [(1, "/a"), (1, "/b"), (2, "/c")]);
    assert_eq!(found[1].affected, ["2", "3"]);
}

#[test]
fn a_voter_or_a_joining_node_is_a_problem_until_it_has_registered() {
    let mut image = cluster(&[&[1]]);
    image.remove_node(NodeId(6), false);
    let survey = Survey { voters: ids(&[1, 2, 7]), observers: ids(&[5, 6, 8]), ..survey(&[]) };
    let expected = ["nodes that have not registered yet (2): 7, 8"];
    assert_problems(&problems(&image, survey), &expected, WAIT);
}

#[test]
fn the_largest_intent_counts_and_a_silent_or_stale_node_is_named_and_is_no_candidate() {
    let state = |voters_intended, may_be_stale| {
        let problems = vec![Finding::new("k", "m".to_owned(), Vec::new())];
        let warnings = problems.clone();
        NodeState {
            problems,
            warnings,
            may_be_stale,
            is_controller: true,
            voters_intended,
            ..NodeState::default()
        }
    };
    let responses = [(NodeId(4), state(5, true)), (NodeId(5), state(3, false))].into();
    let report = assess(&cluster(&[&[1]]), THREE_VOTERS, Survey { responses, ..survey(&[3]) });
    assert_eq!((report.stale_nodes, report.voter_candidates), (vec![3, 4], vec![5]));
    let expected = [
        "nodes that do not respond (1): 3 (h)",
        "nodes that are cut off from other nodes (1): 4 (h)",
    ];
    assert_problems(&report.availability.unwrap().problems, &expected, WAIT);
    let [voters, first, second] = &report.problems[..] else { panic!("{:?}", report.problems) };
    assert!(voters.message.contains("has 3 of 5 voters, and tolerates 1"), "{voters:?}");
    assert_eq!(voters.command.as_deref(), Some("millrace cluster voter add 5"));
    assert_eq!([&first.message, &second.message], ["node 4 (h): m", "node 5 (h): m"]);
    assert_eq!(report.warnings, report.problems[1..]);
}

#[test]
fn a_pending_class_is_a_warning_that_names_the_maintenance_in_its_way() {
    let mut image = cluster(&[&[1, 2, 3]]);
    begin_maintenance(&mut image, 3);
    let changes =
        vec![ConfigChange { key: "millrace.class".into(), value: Some("latency".into()) }];
    let resource = ConfigResource::Topic(TOPIC);
    image.apply(&MetadataRecord::AlterConfig { resource, changes }).unwrap();
    let warnings = assess(&image, THREE_VOTERS, survey(&[])).warnings;
    let expected = ["partitions that wait to change their millrace.class (1): t-0"];
    assert_problems(&warnings, &expected, "millrace cluster maintenance disable 3");
}

#[test]
fn a_message_counts_many_partitions_and_the_problem_lists_all() {
    let found = problems(&cluster(&[&[2][..]; 100]), survey(&[2]));
    assert_eq!(found[1].message, "partitions without a working leader (100): 100 of t");
    assert_eq!(found[1].affected.len(), 100);
}

#[test]
fn a_group_that_waits_for_lost_records_explains_only_its_own_silence() {
    let stale = |groups: &[u64]| NodeState {
        may_be_stale: true,
        groups_in_doubt: groups.iter().copied().map(RaftGroupId).collect(),
        ..NodeState::default()
    };
    let problems = vec![Finding::new("waiting-groups", "m".to_owned(), vec!["7".to_owned()])];
    let states = [NodeState { problems, ..stale(&[7]) }, stale(&[7]), stale(&[7, 8]), stale(&[])];
    let responses = (1..).map(NodeId).zip(states).collect();
    let report = assess(&cluster(&[&[1]]), THREE_VOTERS, Survey { responses, ..survey(&[]) });
    assert_eq!(report.stale_nodes, [3, 4]);
    assert_problems(&report.problems, &["node 1 (h): m"], WAIT);
}
