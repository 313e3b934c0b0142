//! The health report as gauges. A scrape must succeed while shards or peers hang, so this report
//! has only the image and the node's own problems and warnings.

use context::{NodeContext, Problem, Problems};
use controller::QuorumSize;
use controller::health::{Finding, NodeState, Report, Survey, assess};
use metadata::METADATA_SHARD;
use metadata::staleness::{groups_in_doubt, lacks_metadata_leader, may_be_stale};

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
    let (may_be_stale, groups_in_doubt) = (may_be_stale(&image), groups_in_doubt(&image));
    let own =
        NodeState { problems, warnings, may_be_stale, groups_in_doubt, ..NodeState::default() };
    let (has_majority, responses) = (!lacks_metadata_leader(&image), [(image.node, own)].into());
    let gauges = &node.metrics.shards[METADATA_SHARD.index()];
    let voters = gauges.metadata_voters.get() as usize;
    let size =
        QuorumSize { voters, intended: voters + gauges.metadata_voters_missing.get() as usize };
    assess(&image, size, Survey { has_majority, responses, ..Survey::default() })
}
