//! The health report. Its JSON is the result of `protocol::health::Query::Report`, and the commands
//! of other releases read it, so fields are only added.

use metadata::NodeId;
use serde::{Deserialize, Serialize};

use super::names::Hosts;
use super::service::Topics;

/// Subjects that a message names; `affected` lists all of them.
const EXAMPLES_MAX: usize = 10;

/// The health of a cluster, as far as one node knows it.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// Absent before release 0.4. It is apart from `problems`, because the commands of those releases
    /// derive its problems themselves, and would print them twice.
    pub availability: Option<Summary>,
    /// The problems that Kafka's APIs do not show.
    pub problems: Vec<Finding>,
    /// Conditions with which the cluster still counts as healthy.
    pub warnings: Vec<Finding>,
    /// Nodes that are not fenced, but did not respond or may have an outdated view.
    pub stale_nodes: Vec<i32>,
    pub voters_intended: usize,
    /// Nodes with the controller role that could replace a voter, if they are not voters already.
    pub voter_candidates: Vec<i32>,
}

/// The size of a cluster, and the problems of its nodes and partitions.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Summary {
    /// Brokers and metadata voters.
    pub nodes: usize,
    pub partitions: usize,
    pub offline_partitions: usize,
    pub under_replicated_partitions: usize,
    /// Nodes that do not respond, or are fenced.
    pub nodes_down: Vec<i32>,
    /// No problem, or a rolling restart could not wait for health before it ends the maintenance.
    pub maintenance: Vec<i32>,
    pub hosts: Hosts,
    /// Absent before release 0.5.
    pub topics: Option<Topics>,
    pub problems: Vec<Finding>,
}

/// A problem or a warning.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Finding {
    /// A stable name for scripts, listed in `docs/operate/health.md`.
    pub kind: String,
    pub message: String,
    /// The nodes, partitions, replicas or directories concerned.
    pub affected: Vec<String>,
    /// The node that reports it about itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<i32>,
    /// The drives concerned, if it is about drives.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub drives: Vec<AffectedDrive>,
    /// Whether requests of clients fail because of it.
    pub critical: bool,
    /// What to do, unless the message already ends with that. Findings with one cause share it.
    pub next_step: Option<String>,
    /// The command that `next_step` ends with. It never has a flag that accepts a loss of records.
    pub command: Option<String>,
}

/// A directory of a node's `log.dirs`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AffectedDrive {
    pub node: i32,
    pub path: String,
}

impl Finding {
    pub fn new(kind: impl Into<String>, message: String, affected: Vec<String>) -> Finding {
        Finding { kind: kind.into(), message, affected, ..Finding::default() }
    }

    /// A finding that a node has reported, with the next step if its kind has one.
    pub fn of_node(kind: String, message: String, affected: Vec<String>) -> Finding {
        let finding = Finding::new(kind, message, affected);
        if finding.kind != "store-conflict" {
            return finding;
        }
        // `store confirm` ends a conflict too, but gives up records, which no step's command may do.
        finding.with(&Step::wait_after(
            "stop this cluster if it is a clone; otherwise bring its current store back, or confirm \
             the store as the problem says",
        ))
    }

    /// A finding whose message counts and names its subjects, if there are any.
    pub fn listing(kind: &str, title: &str, affected: Vec<String>) -> Option<Finding> {
        let message = format!("{title} ({}): {}", affected.len(), examples(&affected));
        (!affected.is_empty()).then(|| Finding::new(kind, message, affected))
    }

    pub(super) fn with(self, Step { preparation, arguments }: &Step) -> Finding {
        let command = format!("millrace {arguments}");
        let next_step = Some(format!("{preparation} `{command}`"));
        Finding { next_step, command: Some(command), ..self }
    }
}

/// Advice that ends with a command.
#[derive(Clone)]
pub(super) struct Step {
    preparation: String,
    arguments: String,
}

impl Step {
    pub fn new(preparation: impl Into<String>, arguments: impl Into<String>) -> Step {
        Step { preparation: preparation.into(), arguments: arguments.into() }
    }

    /// Adds an option whose value is quoted for a shell if necessary.
    pub fn with_option(mut self, name: &str, value: &str) -> Step {
        let is_plain = value.chars().all(|it| it.is_ascii_alphanumeric() || "/._-".contains(it));
        self.arguments += &match is_plain {
            true => format!(" {name} {value}"),
            false => format!(" {name} '{}'", value.replace('\'', "'\\''")),
        };
        self
    }

    /// For a problem that ends by itself after `action`.
    pub fn wait_after(action: &str) -> Step {
        Step::new(format!("{action}, and wait with"), "cluster health --wait 600")
    }
}

pub(super) fn examples(subjects: &[String]) -> String {
    let more = if subjects.len() > EXAMPLES_MAX { ", ..." } else { "" };
    subjects[..subjects.len().min(EXAMPLES_MAX)].join(", ") + more
}

pub(super) fn ids<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<String> {
    nodes.into_iter().map(|node| node.0.to_string()).collect()
}

/// "node 4", or "nodes 4,5".
pub(super) fn named<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    let ids = ids(nodes);
    format!("node{} {}", if ids.len() == 1 { "" } else { "s" }, ids.join(","))
}
