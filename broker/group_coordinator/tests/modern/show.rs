//! The text of responses and records in the transcripts.

use group_coordinator::record::ModernRecord;
use group_coordinator::*;

use super::client::{decode_assignment, name_of};

/// Partitions as `t-0,1`, active tasks as `0-0,1` and standby tasks as `(0-2)`.
fn units<'a>(units: impl IntoIterator<Item = &'a Unit>) -> String {
    let show = |(source, partitions): (&Source, Vec<i32>)| {
        let partitions = Vec::from_iter(partitions.iter().map(i32::to_string)).join(",");
        match source.role() {
            None | Some(TaskRole::Active) => format!("{}-{partitions}", name_of(source)),
            Some(_) => format!("({}-{partitions})", name_of(source)),
        }
    };
    format!("[{}]", Vec::from_iter(by_source(units).into_iter().map(show)).join(" "))
}

fn sizes<'a>(topics: impl IntoIterator<Item = &'a InternalTopic>) -> String {
    topics.into_iter().map(|topic| format!(" {}:{}", topic.name, topic.partitions)).collect()
}

pub fn response(response: &Response) -> String {
    match response {
        Response::GroupHeartbeat(Err(rejection)) | Response::DescribeGroup(Err(rejection)) => {
            let message = rejection.message.iter().map(|message| format!(": {message}"));
            format!("{:?}{}", rejection.error, String::from_iter(message))
        }
        Response::GroupHeartbeat(Ok(response)) => heartbeat(response),
        Response::DescribeGroup(Ok(group)) => description(group),
        Response::SyncGroup(SyncGroupResponse { error: None, assignment, .. }) => {
            format!("assigned {}", units(&decode_assignment(assignment)))
        }
        other => crate::transcripts::show(other),
    }
}

fn heartbeat(response: &GroupHeartbeatResponse) -> String {
    let mut text = format!("epoch {}", response.member_epoch);
    text.extend(response.assignment.iter().map(|assigned| format!(" {}", units(assigned))));
    if ![0, 5_000].contains(&response.heartbeat_interval_ms) {
        text += &format!(" every {}", response.heartbeat_interval_ms);
    }
    let streams = &response.streams;
    text.extend(streams.statuses.iter().map(|(status, why)| format!("\n  {status:?}: {why}")));
    if !streams.missing_topics.is_empty() {
        text += &format!("\n  create{}", sizes(&streams.missing_topics));
    }
    for EndpointPartitions { endpoint, active, standby } in streams.endpoints.iter().flatten() {
        text += &format!("\n  {}: active {active:?} standby {standby:?}", endpoint.0);
    }
    text
}

fn description(group: &GroupDescription) -> String {
    let GroupDescription { state, group_epoch, assignment_epoch, assignor, .. } = group;
    let mut text = format!("{state} epoch {group_epoch} target {assignment_epoch} {assignor}");
    let subtopologies = group.topology.iter().flat_map(|topology| &topology.subtopologies);
    text += &sizes(subtopologies.flat_map(Subtopology::internal_topics));
    for member in &group.members {
        let classic = if member.metadata.classic.is_some() { " classic" } else { "" };
        let (id, epoch) = (&member.member_id, member.member_epoch);
        let (assigned, target) = (units(&member.assignment), units(&member.target));
        text += &format!("\n  {id}{classic} epoch {epoch} {assigned} target {target}");
    }
    text
}

pub fn record(record: &Record) -> String {
    let Some(modern) = ModernRecord::read(&record.key, record.value.as_deref()).unwrap() else {
        return crate::transcripts::show_record(record);
    };
    let (key, value) = match modern.change {
        Change::GroupEpoch(it) => ("epoch".into(), it.map(|it| format!(" {}", it.epoch))),
        Change::TargetEpoch(it) => ("target epoch".into(), it.map(|it| format!(" {}", it.epoch))),
        Change::Member(id, it) => (format!("member {id}"), it.map(|_| String::new())),
        Change::Target(id, it) => (format!("target {id}"), it.map(|it| format!(" {}", units(&it)))),
        Change::Current(id, it) => {
            let show = |it: CurrentAssignment| format!(" {} {:?}", it.epoch, it.state);
            (format!("current {id}"), it.map(show))
        }
        Change::Regex(regex, it) => {
            (format!("regex {regex}"), it.map(|it| format!(" {:?}", it.topics)))
        }
        Change::Topology(it) => ("topology".into(), it.map(|_| String::new())),
    };
    key + value.as_deref().unwrap_or(" gone")
}
