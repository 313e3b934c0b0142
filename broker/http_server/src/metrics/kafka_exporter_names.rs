//! The families of kafka_exporter, for `/metrics/kafka`.
//!
//! That exporter describes a whole cluster. Here a partition comes from its leader, a group from its
//! coordinator and the rest from the metadata leader, so all nodes together have each series once.

use config::MetricsConfig;
use context::snapshot::{Lag, PartitionLag, PartitionStats};
use metadata::{Image, PartitionPlacement};

use super::exposition::{Exposition, Rows, label};
use super::selection::{Selection, with_partition};

/// A partition that this node reports; one without a leader has no offsets.
pub(super) struct Reported<'a> {
    pub(super) placement: PartitionPlacement,
    pub(super) offsets: Option<&'a PartitionStats>,
}

/// The partitions led here and, on the metadata leader, those without a leader.
pub(super) fn partitions<'a>(
    image: &Image,
    selection: &Selection<'a>,
    is_controller: bool,
    limits: MetricsConfig,
) -> Rows<Reported<'a>> {
    let led =
        selection.replicas.iter().filter(|(_, it)| it.is_leader).filter_map(|(labels, it)| {
            let placement = image.placement(image.topic(it.topic)?, it.stats.index)?;
            Some((labels.clone(), Reported { placement, offsets: Some(it.stats) }))
        });
    let leaderless = image.topics().filter(|_| is_controller).flat_map(|topic| {
        let all = (0..topic.partitions.len() as i32).filter_map(|it| image.placement(topic, it));
        all.filter(|it| image.serving_leader(it).is_none()).map(|placement| {
            let labels = with_partition(&label("topic", &topic.name), placement.id.index);
            (labels, Reported { placement, offsets: None })
        })
    });
    let led = led.filter(|(_, it)| image.serving_leader(&it.placement).is_some());
    leaderless.chain(led).take(limits.series_max).collect()
}

pub(super) fn write_cluster(
    page: &mut Exposition,
    image: &Image,
    is_controller: bool,
    limits: MetricsConfig,
) {
    let live =
        image.nodes.iter().filter(|(_, node)| is_controller && node.is_broker && !node.fenced);
    let brokers = live.filter_map(|(id, node)| {
        let (_, _, host, port) = node.endpoints.first()?;
        Some((format!("{},id=\"{}\"", label("address", &format!("{host}:{port}")), id.0), ()))
    });
    let brokers: Rows<()> = brokers.collect();
    page.single(
        "kafka_brokers",
        "Brokers that are not fenced",
        is_controller.then_some(brokers.len()),
    );
    page.gauge("kafka_broker_info", "1 for each of those brokers", &brokers, |()| Some(1));
    let topics = image.topics().filter(|_| is_controller).take(limits.topics_max);
    let topics: Rows<_> =
        topics.map(|it| (label("topic", &it.name), it.partitions.len())).collect();
    page.gauge("kafka_topic_partitions", "Partitions of a topic", &topics, |count| Some(*count));
}

pub(super) fn write_partitions(page: &mut Exposition, image: &Image, rows: &Rows<Reported<'_>>) {
    let mut gauge = |name, help, value: &dyn Fn(&Reported<'_>) -> Option<i64>| {
        page.gauge(&format!("kafka_topic_partition_{name}"), help, rows, value);
    };
    let leader = |it: &Reported<'_>| image.serving_leader(&it.placement);
    gauge("current_offset", "High watermark", &|it| Some(it.offsets?.end_offset));
    gauge("oldest_offset", "Log start offset", &|it| Some(it.offsets?.start_offset));
    gauge("leader", "The leader's node id, or -1", &|it| {
        Some(leader(it).map_or(-1, |id| id.0.into()))
    });
    gauge("leader_is_preferred", "1 if the first replica leads", &|it| {
        Some((leader(it) == it.placement.replicas.first().copied()).into())
    });
    gauge("replicas", "Replicas", &|it| Some(it.placement.replicas.len() as i64));
    gauge("in_sync_replica", "Replicas in the ISR", &|it| Some(it.placement.in_sync.len() as i64));
    gauge("under_replicated_partition", "1 if a replica is out of the ISR", &|it| {
        Some((it.placement.in_sync.len() < it.placement.replicas.len()).into())
    });
}

pub(super) fn write_groups(page: &mut Exposition, selection: &Selection<'_>) {
    let Selection { groups, group_topics, group_partitions, .. } = selection;
    page.gauge("kafka_consumergroup_members", "Members of a group", groups, |it| Some(it.members));
    let offset = |it: &&PartitionLag| Some(it.committed_offset);
    page.gauge("kafka_consumergroup_current_offset", "Committed offset", group_partitions, offset);
    let lag = |it: &&PartitionLag| Some(it.lag?.records);
    page.gauge("kafka_consumergroup_lag", "Lag in a partition", group_partitions, lag);
    let offsets = |all: &&[PartitionLag]| {
        all.iter().map(|it| it.committed_offset).reduce(i64::saturating_add)
    };
    let help = "Sum of the committed offsets in a topic";
    page.gauge("kafka_consumergroup_current_offset_sum", help, group_topics, offsets);
    let lag = |all: &&[PartitionLag]| Some(Lag::over(all)?.records);
    page.gauge("kafka_consumergroup_lag_sum", "Lag in a topic", group_topics, lag);
}
