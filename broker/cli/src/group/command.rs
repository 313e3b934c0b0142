//! `millrace group list|describe|seek|delete`.

use super::seek;
use crate::command::{Connect, Output};
use crate::examples::examples;
use crate::output::{done, json, lines, number_or_dash, table};
use anyhow::Result;
use clap::Subcommand;
use client::{
    Client, ClientError, CommittedOffset, Group, GroupAdmin, GroupDescription, TopicOffsets, Typed,
};
use serde_json::json;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List all classic, consumer, share and streams groups
    #[command(after_help = examples!("millrace group list"))]
    List {
        #[command(flatten)]
        connect: Connect,
    },
    /// Show the members, committed offsets and lag of a group
    #[command(after_help = examples!("millrace group describe billing"))]
    Describe {
        group: String,
        #[command(flatten)]
        connect: Connect,
    },
    /// Move the offsets of a group that has no members
    #[command(after_help = examples!(
        "millrace group seek billing --to start",
        "millrace group seek billing --to 2026-01-31T12:00:00+01:00 --topic orders --dry-run",
        "millrace group seek billing-v2 --to-group billing",
        "millrace group seek billing --to-file offsets.txt",
    ))]
    Seek(seek::Args),
    /// Delete a group that has no members, or only its offsets of one topic
    #[command(after_help = examples!(
        "millrace group delete billing",
        "millrace group delete billing --topic refunds",
    ))]
    Delete {
        group: String,
        /// Keep the group, and delete its offsets of this topic
        #[arg(short, long)]
        topic: Option<String>,
        #[command(flatten)]
        connect: Connect,
    },
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::List { connect } => {
            print_list(&GroupAdmin::of(&mut connect.client()?).list()?, connect.output)
        }
        Command::Describe { group, connect } => {
            print_description(&describe(&mut connect.client()?, &group)?, connect.output)
        }
        Command::Seek(args) => seek::run(&args),
        Command::Delete { group, topic: None, connect } => {
            connect.confirm(&format!("delete group {group}"))?;
            GroupAdmin::of(&mut connect.client()?).delete(&group)?;
            done(connect.output, &format!("deleted group {group}"), &json!({"deleted": group}))
        }
        Command::Delete { group, topic: Some(topic), connect } => {
            connect.confirm(&format!("delete the offsets of group {group} in topic {topic}"))?;
            GroupAdmin::of(&mut connect.client()?).delete_offsets(&group, &topic)?;
            let sentence = format!("deleted the offsets of group {group} in topic {topic}");
            done(connect.output, &sentence, &json!({"group": group, "deleted_offsets": topic}))
        }
    }
}

/// A group with the lag of its partitions.
pub struct Described {
    group: Typed<GroupDescription>,
    lags: TopicOffsets,
}

impl Described {
    fn lag(&self, offset: &CommittedOffset) -> Option<i64> {
        self.lags.get(&(offset.topic.clone(), offset.partition)).copied()
    }
}

pub fn describe(client: &mut Client, group: &str) -> Result<Described, ClientError> {
    let group = GroupAdmin::of(client).describe(group)?;
    Ok(Described { lags: GroupAdmin::of(client).lags(&group)?, group })
}

fn print_list(groups: &[Typed<Group>], output: Output) -> Result<()> {
    if output == Output::Json {
        let values = groups.iter().map(|group| {
            json!({"group": group.id, "state": group.state, "protocol_type": group.protocol_type, "group_type": group.group_type})
        });
        return json(&values.collect());
    }
    let rows = groups.iter().map(|group| {
        [&group.id, &group.state, &group.protocol_type, &group.group_type]
            .map(|text| dash_if_empty(text).to_owned())
            .to_vec()
    });
    // The released column `type` is the protocol type.
    table(&["group", "state", "type", "group-type"], rows)
}

fn print_description(described: &Described, output: Output) -> Result<()> {
    if output == Output::Json {
        return json(&as_json(described));
    }
    let group = &described.group;
    let (id, state, assignor) = (&group.id, &group.state, dash_if_empty(&group.protocol));
    lines([format!(
        "group {id}, state {state}, assignor {assignor}, group type {}",
        group.group_type
    )])?;
    if !group.members.is_empty() {
        lines([""])?;
        let rows = group.members.iter().map(|member| {
            let assigned = member.assigned.len().to_string();
            vec![member.id.clone(), member.client_id.clone(), member.host.clone(), assigned]
        });
        table(&["member", "client", "host", "partitions"], rows)?;
    }
    if !group.offsets.is_empty() {
        lines([""])?;
        let row = |offset: &CommittedOffset| {
            vec![
                offset.topic.clone(),
                offset.partition.to_string(),
                number_or_dash(offset.committed),
                number_or_dash(offset.end_offset),
                number_or_dash(described.lag(offset)),
                dash_if_empty(offset.member.as_deref().unwrap_or_default()).to_owned(),
            ]
        };
        table(
            &["topic", "partition", "committed", "end", "lag", "member"],
            group.offsets.iter().map(row),
        )?;
    }
    Ok(())
}

fn dash_if_empty(text: &str) -> &str {
    if text.is_empty() { "-" } else { text }
}

pub fn as_json(described: &Described) -> serde_json::Value {
    let group = &described.group;
    let members = group.members.iter().map(|member| {
        let assigned = member
            .assigned
            .iter()
            .map(|(topic, partition)| json!({"topic": topic, "partition": partition}));
        json!({
            "member": member.id,
            "instance": member.instance_id,
            "client": member.client_id,
            "host": member.host,
            "assigned": assigned.collect::<Vec<_>>(),
        })
    });
    let offsets = group.offsets.iter().map(|offset| {
        json!({
            "topic": offset.topic,
            "partition": offset.partition,
            "committed": offset.committed,
            "end_offset": offset.end_offset,
            "lag": described.lag(offset),
            "member": offset.member,
        })
    });
    json!({
        "group": group.id,
        "state": group.state,
        "protocol_type": group.protocol_type,
        "group_type": group.group_type,
        "assignor": group.protocol,
        "members": members.collect::<Vec<_>>(),
        "offsets": offsets.collect::<Vec<_>>(),
    })
}
