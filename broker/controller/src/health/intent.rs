//! Voters, replicas, racks and classes that differ from what the operator has asked for.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{Image, MirrorWriter, NodeId, Racks, Redundancy, class_of};

use super::names::topic_order;
use super::report::{Finding, Step, examples, named};
use crate::QuorumSize;

/// `spare` is a node that could become a voter.
pub(super) fn too_few_voters(
    image: &Image,
    size: QuorumSize,
    spare: Option<NodeId>,
    reinstall: Option<Step>,
) -> Option<Finding> {
    let QuorumSize { voters, intended } = size;
    let message = format!(
        "the metadata quorum has {voters} of {intended} voters, and tolerates {} failed voters \
         instead of {}",
        voters.saturating_sub(1) / 2,
        intended / 2
    );
    let step = match spare {
        Some(node) if image.is_in_maintenance(node) => Step::new(
            format!("when the work on node {} is done, let it become a voter with", node.0),
            format!("cluster maintenance disable {}", node.0),
        ),
        Some(NodeId(node)) => Step::new("add a voter with", format!("cluster voter add {node}")),
        None => reinstall.unwrap_or_else(|| {
            Step::new("start a new node with the controller role, and repeat", "cluster health")
        }),
    };
    (size.missing() > 0).then(|| Finding::new("too-few-voters", message, Vec::new()).with(&step))
}

/// The step that brings back the nodes that a recovery has expelled, if there are any.
pub(super) fn reinstall(image: &Image, missing_seed: Option<String>) -> Option<Step> {
    let seed = missing_seed.map(|it| format!(" and controller.quorum.bootstrap.servers={it}"));
    let expelled = Vec::from_iter(image.removed.keys().filter(|it| image.is_expelled(**it)));
    let action = format!(
        "install {} again with an empty data directory{}, or add new nodes",
        named(expelled.iter().copied()),
        seed.unwrap_or_default()
    );
    (!expelled.is_empty()).then(|| Step::wait_after(&action))
}

pub(super) fn lost_group_offsets(image: &Image) -> Option<Finding> {
    let lost = image.unclean.lost_offsets.partitions();
    let affected = lost.map(|(index, _)| format!("__consumer_offsets-{index}")).collect();
    let step = Step::new(
        "once no partition of __consumer_offsets is offline, stop the consumers of the groups that \
         `millrace restore --lost-offsets --dry-run` lists, and run",
        "restore --lost-offsets",
    );
    let title = "partitions whose groups have lost their offsets in a recovery";
    Some(Finding::listing("lost-group-offsets", title, affected)?.with(&step))
}

pub(super) fn too_few_replicas(image: &Image, reinstall: Option<Step>) -> Option<Finding> {
    let (mut topics, mut affected) = (BTreeMap::new(), Vec::new());
    for id in Redundancy::all_lacking(image) {
        let name = &*image.topic_by_id(id.topic)?.name;
        topics.insert(name, image.redundancy.factor(id.topic)?);
        affected.push(format!("{name}-{}", id.index));
    }
    affected.sort();
    let step = match topics.values().max()?.saturating_sub(image.live_nodes().count()) {
        0 => Step::wait_after("let the new replicas catch up"),
        brokers => reinstall
            .unwrap_or_else(|| Step::wait_after(&format!("start {brokers} more broker(s)"))),
    };
    let message = format!(
        "partitions with fewer replicas than before the recovery ({}): {}; they regain them once \
         there are enough nodes, or set a lower factor with `millrace topic alter --replication`",
        affected.len(),
        examples(&Vec::from_iter(topics.iter().map(|(name, it)| format!("{name} needs {it}")))),
    );
    Some(Finding::new("too-few-replicas", message, affected).with(&step))
}

/// Kafka's operators expect two replicas to survive a stopped node. The finding has no step, because
/// an operator who follows the steps of an outage must not be led to copy whole topics.
pub(super) fn two_replicas(image: &Image) -> Option<Finding> {
    // `too_few_replicas` has the topics that are to regain a higher factor.
    let settled = image.topics().filter(|it| image.redundancy.factor(it.id).is_none_or(|n| n <= 2));
    let with_two = settled.filter(|topic| {
        let mut placements = (0..).map_while(|index| image.placement(topic, index));
        placements.any(|it| it.replicas.len() == 2 && image.reassignment_of(it.id).is_none())
    });
    let mut names = Vec::from_iter(with_two.map(|topic| topic.name.to_string()));
    names.sort_by(|a, b| topic_order(a).cmp(&topic_order(b)));
    let finding = Finding::listing("two-replicas", "topics with replication factor 2", names)?;
    let message = format!(
        "{}; a partition needs a majority of its replicas, so these go offline when either node \
         stops; with three brokers, run `millrace topic alter {} --replication 3`",
        finding.message, finding.affected[0]
    );
    Some(Finding { message, ..finding })
}

/// The partitions that would go offline with one rack, although the racks allow better.
pub(super) fn rack_majorities(image: &Image) -> Option<Finding> {
    let racks = Racks::of(image);
    let exposed = image.groups.iter().filter(|(_, it)| racks.majority_rack(&it.voters).is_some());
    let ids = exposed.flat_map(|(group, _)| image.partitions().of(*group));
    let mut partitions =
        Vec::from_iter(ids.filter_map(|id| Some((&*image.topic_by_id(id.topic)?.name, id.index))));
    partitions.sort_by_key(|(topic, index)| (topic_order(topic), *index));

    let affected = partitions.iter().map(|(topic, index)| format!("{topic}-{index}")).collect();
    let title = "partitions with a majority of their replicas in one rack";
    let finding = Finding::listing("rack-majority", title, affected)?;
    // Like `two_replicas`, it has no step.
    let message = format!(
        "{}; they go offline with that rack; when all nodes are up, run `millrace cluster balance`",
        finding.message
    );
    Some(Finding { message, ..finding })
}

/// A pin is accepted before its rack has a node, so only this reveals a misspelt rack.
pub(super) fn unknown_leader_racks(image: &Image) -> Option<Finding> {
    let known: BTreeSet<&str> = image.brokers().filter_map(|(_, it)| it.rack.as_deref()).collect();
    let is_unknown = |rack: &&String| !known.contains(rack.as_str());
    let (topic, rack) = image.pinned_topics().find_map(|topic| {
        Some((&topic.name, topic.config.leader_racks.iter().find(is_unknown)?))
    })?;
    let message = format!(
        "the leaders of topic {topic} are pinned to the rack {rack}, which no broker has; correct \
         millrace.leader.racks or broker.rack"
    );
    let step = Step::new(
        "start a broker in that rack, pin the topic to another rack, or remove the pin with",
        format!("topic alter {topic} --config millrace.leader.racks="),
    );
    Some(Finding::new("unknown-leader-rack", message, vec![rack.clone()]).with(&step))
}

/// The cluster cannot tell a running restore from an abandoned one, so this is only a warning.
pub(super) fn unfinished_restores(image: &Image) -> Option<Finding> {
    let unfinished = image.topics().filter(|topic| {
        topic.origin.as_ref().is_some_and(|it| it.is_read_only && it.writer == MirrorWriter::Client)
    });
    let title = "topics that reject producers until their restore or import finishes";
    let step = Step::new(
        "if that command has stopped, run it again or delete these topics; then check with",
        "cluster health",
    );
    let names = unfinished.map(|topic| topic.name.to_string()).collect();
    Some(Finding::listing("unfinished-restore", title, names)?.with(&step))
}

/// The partitions that [`crate::follow_pins`] has yet to move to a group of their topic's class.
pub(super) fn pending_classes(image: &Image) -> Option<Finding> {
    let (mut affected, mut in_maintenance) = (Vec::new(), None);
    for topic in image.topics_changing_class() {
        let groups = topic.partitions.iter().map(|it| it.group).enumerate();
        for (index, group) in groups.filter(|(_, it)| class_of(*it) != topic.config.class) {
            affected.push(format!("{}-{index}", topic.name));
            let mut voters = image.voters(group).iter().copied();
            in_maintenance = in_maintenance.or(voters.find(|it| image.is_in_maintenance(*it)));
        }
    }
    let step = match in_maintenance {
        Some(NodeId(node)) => Step::new(
            format!("when the work on node {node} is done, let the class change with"),
            format!("cluster maintenance disable {node}"),
        ),
        None => {
            Step::new("a class changes once all replicas are in sync; check with", "cluster health")
        }
    };
    let title = "partitions that wait to change their millrace.class";
    Some(Finding::of_partitions("class-change-pending", title, affected)?.with(&step))
}
