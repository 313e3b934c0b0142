//! The families of `/metrics` that are labelled with a topic or a group.

use context::snapshot::{GroupStats, Lag, PartitionStats, Snapshot, TopicStats};

use super::exposition::{Exposition, Rows};
use super::selection::{Replica, Selection};

pub(super) fn write(page: &mut Exposition, snapshot: &Snapshot, selection: &Selection<'_>) {
    write_traffic(page, &selection.topics);
    write_logs(page, &selection.topics);
    write_partitions(page, &selection.replicas);
    write_groups(page, &selection.groups);
    write_lag(page, "group", "over all its partitions", &selection.groups, |group| group.lag());
    write_lag(page, "group_topic", "in a topic", &selection.group_topics, |it| Lag::over(it));
    write_lag(page, "group_partition", "in a partition", &selection.group_partitions, |it| it.lag);

    let help = "Topics, groups or their combinations without series because of a \
                millrace.metrics.*.max limit";
    page.gauge("millrace_series_omitted", help, &selection.omitted, |count| Some(*count));
    let positions = snapshot.groups.iter().flat_map(|group| &group.partitions);
    let unknown = positions.filter(|it| it.lag.is_none_or(|lag| lag.age_ms.is_none())).count();
    let help = "Positions of groups that the lag metrics leave out, because no replica responded \
                or no timestamp was read";
    page.single("millrace_lag_positions_unknown", help, Some(unknown));
    let help = "How long the shards took to collect the topics and groups of this page";
    page.single("millrace_collection_seconds", help, Some(snapshot.took.as_secs_f64()));
}

fn write_traffic(page: &mut Exposition, topics: &Rows<&TopicStats>) {
    let mut counter = |name, help, value: fn(&TopicStats) -> u64| {
        page.counter(&format!("millrace_topic_{name}"), help, topics, |topic| value(topic));
    };
    counter("records_in", "Records that this node appended as leader", |it| it.records_in);
    counter("bytes_in", "Bytes of the batches that this node appended as leader", |it| it.bytes_in);
    counter("records_out", "Records in the batches that this node sent to consumers", |it| {
        it.records_out
    });
    counter("bytes_out", "Bytes of the batches that this node sent to consumers", |it| {
        it.bytes_out
    });
}

fn write_logs(page: &mut Exposition, topics: &Rows<&TopicStats>) {
    let mut led = |name, help, value: fn(&TopicStats) -> u64| {
        let value = |topic: &&TopicStats| (topic.partitions_led > 0).then(|| value(topic));
        page.gauge(&format!("millrace_topic_{name}"), help, topics, value);
    };
    led("partitions_led", "Partitions of the topic that this node leads", |it| it.partitions_led);
    led("partitions_under_replicated", "Partitions led here with a replica out of the ISR", |it| {
        it.partitions_under_replicated
    });
    led(
        "size_bytes",
        "Size of the partitions led here; a sum over nodes counts one replica",
        |it| it.size_bytes,
    );
    led("start_offset", "Sum of the log start offsets of the partitions led here", |it| {
        it.start_offset as u64
    });
    led("end_offset", "Sum of the high watermarks of the partitions led here", |it| {
        it.end_offset as u64
    });
    let help = "Size of the topic's replicas on this node; a sum over nodes counts every replica";
    page.gauge("millrace_topic_replica_size_bytes", help, topics, |it| Some(it.replica_size_bytes));
}

fn write_partitions(page: &mut Exposition, replicas: &Rows<Replica<'_>>) {
    let mut led = |name, help, value: fn(&PartitionStats) -> u64| {
        let value = |replica: &Replica<'_>| replica.is_leader.then(|| value(replica.stats));
        page.gauge(&format!("millrace_partition_{name}"), help, replicas, value);
    };
    led("size_bytes", "Size of a partition led here", |it| it.size_bytes);
    led("start_offset", "Log start offset of a partition led here", |it| it.start_offset as u64);
    led("end_offset", "High watermark of a partition led here", |it| it.end_offset as u64);
}

fn write_groups(page: &mut Exposition, groups: &Rows<&GroupStats>) {
    let help = "Members of a group that this node coordinates";
    page.gauge("millrace_group_members", help, groups, |group| Some(group.members));
    let help = "Rebalances since the group was created, as counted by its generation or epoch";
    page.counter("millrace_group_rebalances", help, groups, |group| group.rebalances);
    let state = |(labels, group): &(String, &GroupStats)| {
        (format!("{labels},type=\"{}\",state=\"{}\"", group.kind, group.state), ())
    };
    let states: Rows<()> = groups.iter().map(state).collect();
    let help = "1 for the current type and state of a group";
    page.gauge("millrace_group_state", help, &states, |()| Some(1));
}

fn write_lag<T>(
    page: &mut Exposition,
    level: &str,
    scope: &str,
    rows: &Rows<T>,
    lag: impl Fn(&T) -> Option<Lag>,
) {
    let help = format!("Offsets from a group's committed position to the high watermark, {scope}");
    page.gauge(&format!("millrace_{level}_lag_records"), &help, rows, |it| Some(lag(it)?.records));
    let help = format!("Age of a group's oldest unconsumed record by its timestamp, {scope}");
    let seconds = |row: &T| Some(lag(row)?.age_ms? as f64 / 1e3);
    page.gauge(&format!("millrace_{level}_lag_seconds"), &help, rows, seconds);
}
