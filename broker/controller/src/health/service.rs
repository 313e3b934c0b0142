//! The first line of a health report: whether clients are served.
//!
//! The command and the console both make it from a [`Summary`], because the command first adds what
//! only a client can know. It must never claim more than the summary shows.

use std::collections::BTreeMap;

use metadata::{INTERNAL_TOPICS, NodeId};
use serde::{Deserialize, Serialize};

use super::drives::{FULL_DISKS, STALLED_DISKS};
use super::names::topic_order;
use super::report::Summary;

/// The topics or nodes that one clause names; the rest are counted.
const NAMED_MAX: usize = 5;
const OFFSETS_TOPIC: &str = INTERNAL_TOPICS[0];
const TRANSACTIONS_TOPIC: &str = INTERNAL_TOPICS[1];
const SHARE_STATE_TOPIC: &str = INTERNAL_TOPICS[2];

/// How much of something works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Served {
    All,
    Partial,
    None,
    Unknown,
    /// Only for groups and transactions: their topic does not exist, and may not be creatable now.
    Unused,
}

/// The partitions of a topic that fail requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicService {
    pub name: String,
    pub partitions: usize,
    /// They can be neither read nor written.
    pub offline: usize,
    /// They have a leader, but fewer replicas in sync than `min.insync.replicas`.
    pub read_only: usize,
}

impl TopicService {
    pub(super) fn named(name: &str) -> TopicService {
        TopicService { name: name.to_owned(), ..TopicService::default() }
    }

    fn failing(&self) -> usize {
        self.offline + self.read_only
    }

    fn is_internal(&self) -> bool {
        INTERNAL_TOPICS.contains(&self.name.as_str())
    }
}

/// What a node reports about its topics.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Topics {
    /// The internal topics that exist, and the other topics that fail requests.
    pub listed: Vec<TopicService>,
    /// The partitions of all topics but the internal ones.
    pub user_partitions: usize,
}

impl Topics {
    pub(super) fn of(all: &BTreeMap<String, TopicService>) -> Topics {
        let listed = all.values().filter(|it| it.is_internal() || it.failing() > 0);
        let of_users = all.values().filter(|it| !it.is_internal());
        Topics {
            listed: listed.cloned().collect(),
            user_partitions: of_users.map(|it| it.partitions).sum(),
        }
    }
}

/// Whether clients are served.
#[derive(Debug, Serialize)]
pub struct Service {
    pub state: Served,
    pub message: String,
    /// The user's topics that fail requests.
    pub topics: Vec<TopicService>,
    pub groups: Served,
    pub transactions: Served,
}

impl Service {
    /// For a cluster whose state cannot be seen.
    pub fn unknown(reason: &str) -> Service {
        Service {
            state: Served::Unknown,
            message: format!("whether clients are served is unknown: {reason}"),
            topics: Vec::new(),
            groups: Served::Unknown,
            transactions: Served::Unknown,
        }
    }

    /// `summary` must have all problems, not only those of availability.
    pub fn of(summary: &Summary) -> Service {
        let unreported = Topics::default();
        let reported = match &summary.topics {
            Some(topics) => topics,
            None if summary.problems.is_empty() => &unreported,
            None => return Service::unknown("the node runs an earlier release"),
        };
        let mut topics = reported.listed.clone();
        topics.retain(|it| !it.is_internal());
        topics.sort_by(|a, b| topic_order(&a.name).cmp(&topic_order(&b.name)));
        let coordinators = |name: &str| match reported.listed.iter().find(|it| it.name == name) {
            Some(topic) if topic.failing() == topic.partitions => Served::None,
            Some(topic) if topic.failing() > 0 => Served::Partial,
            // The first use creates the topic, which can need every node.
            None if has(summary, "no-metadata-majority") || !summary.nodes_down.is_empty() => {
                Served::Unused
            }
            Some(_) | None => Served::All,
        };
        let is_share_state = |it: &TopicService| it.name == SHARE_STATE_TOPIC && it.failing() > 0;
        let groups = match coordinators(OFFSETS_TOPIC) {
            Served::All if reported.listed.iter().any(is_share_state) => Served::Partial,
            groups => groups,
        };
        let transactions = coordinators(TRANSACTIONS_TOPIC);

        let mut clauses = topic_clauses(&topics);
        let offline: usize = topics.iter().map(|it| it.offline).sum();
        let fails = |served| matches!(served, Served::Partial | Served::None);
        let has_failures = !topics.is_empty() || fails(groups) || fails(transactions);
        let has_risks = summary.problems.iter().any(|it| it.critical);
        let (state, verdict) = if offline > 0 && offline == reported.user_partitions {
            (Served::None, "not served")
        } else if has_failures || has_risks {
            (Served::Partial, "partly served")
        } else {
            (Served::All, "served")
        };
        if [state, groups, transactions] == [Served::All; 3] {
            clauses.push("all topics, groups and transactions work".to_owned());
        } else {
            let intact = if has_risks { "all topics have leaders" } else { "all topics work" };
            clauses.extend(topics.is_empty().then(|| intact.to_owned()));
            clauses.extend([clause("groups", groups), clause("transactions", transactions)]);
        }
        clauses.extend(other_clauses(summary));
        let message = format!("clients are {verdict}: {}", clauses.join("; "));
        Service { state, message, topics, groups, transactions }
    }
}

fn has(summary: &Summary, kind: &str) -> bool {
    summary.problems.iter().any(|it| it.kind == kind)
}

fn clause(subject: &str, served: Served) -> String {
    match served {
        Served::All => format!("{subject} work"),
        Served::Partial => format!("some {subject} do not work"),
        Served::None => format!("{subject} do not work"),
        Served::Unknown => format!("{subject} may not work"),
        Served::Unused => format!("{subject} are not in use, and may fail to start"),
    }
}

fn topic_clauses(topics: &[TopicService]) -> Vec<String> {
    let clause = |count: fn(&TopicService) -> usize, effect: &str| {
        let name = |it: &TopicService| {
            format!("{} ({} of {} partitions)", it.name, count(it), it.partitions)
        };
        let names = Vec::from_iter(topics.iter().filter(|it| count(it) > 0).map(name));
        (!names.is_empty()).then(|| format!("{} {effect}", first_few(&names)))
    };
    let offline = clause(|it| it.offline, "cannot be read or written");
    let read_only = clause(|it| it.read_only, "cannot be written with acks=all");
    offline.into_iter().chain(read_only).collect()
}

/// The nodes that are down, and the failures that the state of the partitions does not show.
fn other_clauses(summary: &Summary) -> Vec<String> {
    let nodes = |ids: Vec<i32>| {
        let labels = Vec::from_iter(ids.into_iter().map(|id| summary.hosts.label(NodeId(id))));
        let plural = if labels.len() == 1 { "" } else { "s" };
        format!("node{plural} {}", first_few(&labels))
    };
    let mut clauses = Vec::new();
    if !summary.nodes_down.is_empty() {
        let verb = if summary.nodes_down.len() == 1 { "is" } else { "are" };
        clauses.push(format!("{} {verb} down", nodes(summary.nodes_down.clone())));
    }
    for problem in &summary.problems {
        let named = || nodes(problem.affected.iter().filter_map(|id| id.parse().ok()).collect());
        let clause = match (problem.kind.as_str(), problem.critical) {
            ("no-metadata-majority", _) => {
                "without a metadata majority, no topic can be created, and this view may be stale"
                    .to_owned()
            }
            ("unreachable-nodes", true) => format!("this client cannot use {}", named()),
            (FULL_DISKS, _) => format!("writes may fail on {}", named()),
            (STALLED_DISKS, true) => format!("requests may hang on {}", named()),
            ("lost-records" | "corrupt-records" | "missing-objects", _) => {
                "reads of lost records may fail".to_owned()
            }
            ("store-failing" | "store-not-configured", _) => {
                "reads from the object store may fail".to_owned()
            }
            _ => continue,
        };
        // Several nodes can report the same kind.
        if !clauses.contains(&clause) {
            clauses.push(clause);
        }
    }
    clauses
}

fn first_few(names: &[String]) -> String {
    let (named, rest) = names.split_at(names.len().min(NAMED_MAX));
    match rest.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}
