//! The first line of the health report, and the names in its other lines.

use controller::QuorumSize;
use controller::health::{Finding, Report, Served, Service, Summary, Survey, assess};
use metadata::{Image, MetadataRecord, PartitionRecord, RaftGroupId, RedundancyRecord, TopicId};

use crate::planned_work::{TOPIC, cluster, ids};

/// Adds a topic with a partition in each of these Raft groups.
fn create(image: &mut Image, name: &str, groups: &[u64], configs: &[(&str, &str)]) {
    let topic = TopicId([100 + image.topics().count() as u8; 16]);
    let partition = |group: &u64| PartitionRecord { group: RaftGroupId(*group), epoch_base: 0 };
    let partitions = groups.iter().map(partition).collect();
    let configs = configs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    let name = name.to_owned();
    image.apply(&MetadataRecord::CreateTopic { topic, name, partitions, configs }).unwrap();
}

fn report(image: &Image, silent: &[i32]) -> Report {
    let (voters, silent) = (ids(&[1, 2, 3]), ids(silent).into_iter().collect());
    let survey = Survey { has_majority: true, voters, silent, ..Survey::default() };
    assess(image, QuorumSize { voters: 3, intended: 3 }, survey)
}

fn summary(image: &Image, silent: &[i32]) -> Summary {
    report(image, silent).availability.unwrap()
}

/// `t-0` is on the nodes 1 to 3, and `t-1` on 4 to 6. Groups use both, and transactions the first.
fn with_coordinators() -> Image {
    let mut image = cluster(&[&[1, 2, 3], &[4, 5, 6]]);
    create(&mut image, "__consumer_offsets", &[1, 2].repeat(25), &[]);
    create(&mut image, "__transaction_state", &[1], &[]);
    image
}

#[test]
fn the_first_line_says_what_works_and_names_the_hosts_that_are_down() {
    let image = with_coordinators();
    let line = |silent| {
        let service = Service::of(&summary(&image, silent));
        (service.state, service.message)
    };
    let all = "clients are served: all topics, groups and transactions work";
    assert_eq!(line(&[]), (Served::All, all.to_owned()));
    assert_eq!(line(&[3]), (Served::All, format!("{all}; node 3 (h) is down")));
    let partly = "clients are partly served: t (1 of 2 partitions) cannot be read or written; some \
                  groups do not work; transactions work; nodes 5 (h), 6 (h) are down";
    assert_eq!(line(&[5, 6]), (Served::Partial, partly.to_owned()));
    let (state, message) = line(&[2, 3, 5, 6]);
    assert_eq!(state, Served::None);
    assert!(message.contains("; groups do not work; transactions do not work;"), "{message}");
}

#[test]
fn the_users_topics_come_before_the_many_partitions_of_internal_ones() {
    let found = summary(&with_coordinators(), &[5, 6]).problems;
    let expected = "partitions without a working leader (26): t-1, 25 of __consumer_offsets";
    assert_eq!(found[1].message, expected);
    assert_eq!(found[1].affected[..3], ["t-1", "__consumer_offsets-1", "__consumer_offsets-3"]);
}

#[test]
fn a_topic_below_its_min_insync_replicas_is_named_as_not_writable() {
    let mut image = cluster(&[&[1, 2, 3]]);
    create(&mut image, "strict", &[1], &[("min.insync.replicas", "3")]);
    let expected = "clients are partly served: strict (1 of 1 partitions) cannot be written with \
                    acks=all; groups are not in use, and may fail to start; transactions are not \
                    in use, and may fail to start; node 3 (h) is down";
    assert_eq!(Service::of(&summary(&image, &[3])).message, expected);
}

#[test]
fn a_critical_problem_or_an_older_node_never_reads_as_all_served() {
    let mut full = summary(&with_coordinators(), &[]);
    let problem = Finding::new("full-disks", String::new(), vec!["2".to_owned()]);
    full.problems.push(Finding { critical: true, ..problem });
    let service = Service::of(&full);
    assert_eq!(service.state, Served::Partial);
    assert!(service.message.ends_with("writes may fail on node 2 (h)"), "{}", service.message);
    assert_eq!(Service::of(&Summary { topics: None, ..full }).state, Served::Unknown);
}

#[test]
fn two_replicas_are_a_warning_unless_the_topic_is_to_regain_more() {
    let mut image = cluster(&[&[1, 2, 3], &[1, 2]]);
    create(&mut image, "three", &[1], &[]);
    let Report { availability, warnings, .. } = report(&image, &[]);
    assert_eq!(availability.unwrap().problems, []);
    let [warning] = &warnings[..] else { panic!("{warnings:?}") };
    assert_eq!((&*warning.kind, &warning.affected[..]), ("two-replicas", &["t".to_owned()][..]));
    assert!(warning.message.ends_with("`millrace topic alter t --replication 3`"), "{warning:?}");

    image.apply(&RedundancyRecord::regain(TOPIC, 3)).unwrap();
    assert_eq!(report(&image, &[]).warnings, []);
}
