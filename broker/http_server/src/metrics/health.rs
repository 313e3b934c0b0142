//! The health report as gauges. A scrape must succeed while shards or peers hang, so this report
//! has only the image and the node's own problems and warnings.

use context::{NodeContext, Problem, Problems};
use controller::QuorumSize;
use controller::health::{CUT_CONNECTIONS, Finding, NodeState, Report, Survey, assess};
use metadata::staleness::{groups_in_doubt, is_cut_off, lacks_metadata_leader, may_be_stale};
use metadata::{Image, METADATA_SHARD};

use super::exposition::{Exposition, label};

pub(super) fn write(page: &mut Exposition, node: &NodeContext) {
    let Report { availability, problems, warnings, .. } = report(node);
    let mut gauge = |name, help, findings: Vec<Finding>| {
        let row = |it: &Finding| (label("kind", &it.kind), it.affected.len().max(1));
        page.gauge(name, help, &Vec::from_iter(findings.iter().map(row)), |count| Some(*count));
    };
    let problems = availability.into_iter().flat_map(|it| it.problems).chain(problems).collect();
    let help = "Subjects of the problems in `millrace cluster health` that this node knows itself";
    gauge("millrace_health_problems", help, problems);
    let help = "Warnings of this node that `millrace cluster health` shows";
    gauge("millrace_health_warnings", help, warnings);
}

fn report(node: &NodeContext) -> Report {
    let finding = |it: Problem| Finding::new(it.kind, it.message, it.affected);
    let findings = |all: &Problems| all.list().into_iter().map(finding).collect();
    let (problems, warnings) = (findings(&node.problems), findings(&node.warnings));
    let Some(image) = node.metrics.image() else {
        return Report { problems, warnings, ..Report::default() };
    };
    let own = own_state(&image, problems, warnings);
    let (has_majority, responses) = (!lacks_metadata_leader(&image), [(image.node, own)].into());
    let gauges = &node.metrics.shards[METADATA_SHARD.index()];
    let voters = gauges.metadata_voters.get() as usize;
    let size =
        QuorumSize { voters, intended: voters + gauges.metadata_voters_missing.get() as usize };
    assess(&image, size, Survey { has_majority, responses, ..Survey::default() })
}

/// A silent group alone does not show that this node is cut off: the group may wait for lost
/// records, which only the node that has lost them reports.
fn own_state(image: &Image, problems: Vec<Finding>, warnings: Vec<Finding>) -> NodeState {
    let state = NodeState { problems, warnings, ..NodeState::default() };
    if !is_cut_off(image) && !state.warnings.iter().any(|it| it.kind == CUT_CONNECTIONS) {
        return state;
    }
    NodeState {
        may_be_stale: may_be_stale(image),
        groups_in_doubt: groups_in_doubt(image),
        ..state
    }
}

#[cfg(test)]
mod tests {
    use metadata::{MetadataRecord, RaftGroupId};

    use super::*;
    use crate::replica_health::tests::image;

    fn has(kind: &str, image: &Image, warning: &str) -> bool {
        let warnings = vec![Finding::new(warning, String::new(), Vec::new())];
        let responses = [(image.node, own_state(image, Vec::new(), warnings))].into();
        let survey = Survey { has_majority: true, responses, ..Survey::default() };
        let report = assess(image, QuorumSize { voters: 3, intended: 3 }, survey);
        report.availability.unwrap().problems.iter().any(|it| it.kind == kind)
    }

    #[test]
    fn a_silent_group_is_blamed_on_the_network_only_if_a_connection_is_cut() {
        let mut image = image();
        assert!(!has("stale-nodes", &image, CUT_CONNECTIONS));
        image.silent_leaders.insert(RaftGroupId(2));
        assert!(has("stale-nodes", &image, CUT_CONNECTIONS));
        assert!(!has("stale-nodes", &image, "clock-skew"));
        image.apply(&MetadataRecord::Fence { node: image.node }).unwrap();
        assert!(own_state(&image, Vec::new(), Vec::new()).may_be_stale);
    }
}
