//! Transcript tests of consumer, share and streams groups. A line `> command` is executed; the
//! lines below it are the output. Run with `UPDATE_TRANSCRIPTS=1` to update the files.
//!
//! - `set KEY VALUE` before any other command; `type consumer|share|streams` for new clients;
//!   `topic NAME PARTITIONS` (0 deletes); `config KEY VALUE`; `log` toggles printing records.
//! - `beat C [topics=a,b] [regex=PREFIX] [instance=I] [assignor=A] [topology=T] [topology-epoch=N]
//!   [process=P] [endpoint=HOST] [shutdown] [epoch=N] [busy] [lost] [state=0,1]`. The client first
//!   puts its last assignment into use, unless it is `busy`. It never sees a `lost` response. It
//!   reports the `state` of these tasks of the first subtopology.
//! - `classic join C [instance=I] [type=T]`, `classic sync C [C=0,1 ...] [userdata]`,
//!   `classic beat C`, `classic leave C`.
//! - `commit C PARTITION [epoch=N] [v8]`, `fetch C [epoch=N]`; client `-` is not a member.
//! - `describe`, `list`, `delete group`, `delete offsets`, `check [create]`.
//! - `wait MS`, `hold` (appends stay in flight), `release`, `fail`, `restart` (from a compacted log).

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use coordinator_core::MetadataDelta;
use group_coordinator::*;

use super::client::{self, Client, GROUP};
use super::show;
use crate::world::{self, World};

struct Script {
    world: World,
    group_type: GroupType,
    clients: BTreeMap<String, Client>,
    /// The name to print for each pending request.
    waiting: BTreeMap<RequestToken, String>,
    prints_log: bool,
    written: usize,
}

/// The words of a command.
struct Words<'a>(Vec<&'a str>);

impl Words<'_> {
    fn has(&self, flag: &str) -> bool {
        self.0.contains(&flag)
    }

    fn text(&self, key: &str) -> Option<&str> {
        self.0.iter().find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
    }

    fn number(&self, key: &str) -> Option<i32> {
        self.text(key).map(|text| text.parse().unwrap())
    }
}

fn run(text: &str) -> String {
    let (mut settings, mut script) = (Settings::default(), None);
    testkit::transcript::replay(text, |words, out| {
        let words = Words(words.to_vec());
        if let ["set", key, value] = words.0[..] {
            return set(&mut settings, key, value.parse().unwrap());
        }
        let script = script.get_or_insert_with(|| Script {
            world: World::new(settings.clone()),
            group_type: GroupType::Consumer,
            clients: BTreeMap::new(),
            waiting: BTreeMap::new(),
            prints_log: false,
            written: 0,
        });
        script.command(&words);
        script.world.coordinator.assert_invariants();
        script.report(words.has("lost"), out);
    })
}

fn set(settings: &mut Settings, key: &str, value: i32) {
    for protocol in [&mut settings.consumer, &mut settings.share, &mut settings.streams] {
        match key {
            "interval" => protocol.assignment_interval_ms = value,
            "delay" => protocol.initial_rebalance_delay_ms = value,
            "size" => protocol.size_max = value as usize,
            "upgrade" => settings.allows_upgrade = value != 0,
            "downgrade" => settings.allows_downgrade = value != 0,
            "retention" => settings.offsets_retention_ms = value.into(),
            "check" => settings.offsets_retention_check_interval_ms = value.into(),
            _ => panic!("unknown setting {key}"),
        }
    }
    settings.initial_rebalance_delay_ms = 0;
}

impl Script {
    fn command(&mut self, words: &Words<'_>) {
        match words.0[..] {
            ["type", name] => {
                let all = [GroupType::Consumer, GroupType::Share, GroupType::Streams];
                self.group_type = all.into_iter().find(|it| it.name() == name).unwrap();
            }
            ["topic", name, partitions] => self.world.set_topic(name, partitions.parse().unwrap()),
            ["config", key, value] => {
                let configs = self.world.metadata.group_configs.entry(GROUP.into()).or_default();
                configs.insert(key.into(), value.into());
                self.world.publish(&MetadataDelta::default());
            }
            ["log"] => self.prints_log = !self.prints_log,
            ["beat", name, ..] => self.heartbeat(name, words),
            ["classic", verb, name, ..] => self.classic(verb, name, words),
            ["commit", name, partition, ..] => {
                let (id, epoch) = self.identity(name, words);
                let mut commit = world::commit(GROUP, &id, epoch, 7);
                commit.supports_member_epochs = !words.has("v8");
                commit.topics[0].topic_id = world::topic_id("t");
                commit.topics[0].partitions[0].partition = partition.parse().unwrap();
                self.ask(name, Request::OffsetCommit(commit));
            }
            ["fetch", name, ..] => {
                let (id, member_epoch) = self.identity(name, words);
                let (group_id, member_id) = (GROUP.into(), Some(id));
                let fetch = OffsetFetchRequest {
                    group_id,
                    member_id,
                    member_epoch,
                    topics: None,
                    require_stable: false,
                };
                self.ask(name, Request::OffsetFetch(fetch));
            }
            ["describe"] => {
                self.ask("describe", Request::DescribeGroup(GROUP.into(), self.group_type))
            }
            ["list"] => self.ask("list", Request::ListGroups(ListGroupsRequest::default())),
            ["delete", "group"] => self.ask("delete", Request::DeleteGroups(vec![GROUP.into()])),
            ["delete", "offsets"] => {
                let (group_id, topics) = (GROUP.into(), vec![("t".into(), vec![0])]);
                self.ask("delete", Request::OffsetDelete(OffsetDeleteRequest { group_id, topics }));
            }
            ["check", ..] => {
                let (group_id, create) = (GROUP.into(), words.has("create"));
                self.ask("check", Request::CheckShareGroup { group_id, create });
            }
            ["wait", ms] => self.world.wait(ms.parse().unwrap()),
            ["hold"] => self.world.commits_at_once = false,
            ["release"] => {
                self.world.commits_at_once = true;
                self.world.commit();
            }
            ["fail"] => {
                self.world.commits_at_once = true;
                self.world.fail(AppendFailure::NotAvailable);
            }
            ["restart"] => {
                self.world.compact();
                self.written = self.world.log.len();
                self.world.restart();
            }
            _ => panic!("unknown command {:?}", words.0),
        }
    }

    fn identity(&self, name: &str, words: &Words<'_>) -> (Arc<str>, i32) {
        let Some(Client { request, .. }) = self.clients.get(name) else { return ("".into(), -1) };
        (request.member_id.clone(), words.number("epoch").unwrap_or(request.member_epoch))
    }

    fn heartbeat(&mut self, name: &str, words: &Words<'_>) {
        let new = || Client::new(self.group_type, name);
        let client = self.clients.entry(name.into()).or_insert_with(new);
        let GroupHeartbeatRequest { instance_id, regex, assignor, topics, streams, .. } =
            &mut client.request;
        let fields = [
            ("instance", instance_id),
            ("regex", regex),
            ("assignor", assignor),
            ("process", &mut streams.process_id),
        ];
        for (key, field) in fields {
            *field = words.text(key).map(Arc::from).or(field.take());
        }
        if let Some(names) = words.text("topics") {
            *topics = Some(names.split_terminator(',').map(Arc::from).collect());
        }
        if let Some(text) = words.text("topology") {
            let epoch = words.number("topology-epoch").unwrap_or(0);
            streams.topology = Some(Arc::new(Topology { epoch, ..client::topology(text) }));
        }
        streams.endpoint = words.text("endpoint").map(|host| (host.into(), 80));
        let task = |text: &str| TaskOffset {
            subtopology: "0".into(),
            partition: text.parse().unwrap(),
            offset: 1,
        };
        streams.task_offsets = words.text("state").map(|list| list.split(',').map(task).collect());
        streams.shutdown_application = words.has("shutdown");
        if !words.has("busy") {
            client.apply();
        }
        let mut request = client.heartbeat(words.text("topics").or(words.text("regex")).is_some());
        if let Some(epoch) = words.number("epoch") {
            request.member_epoch = epoch;
            request.streams.topology = None;
        }
        let token = client::send(&mut self.world, request);
        self.waiting.insert(token, name.into());
    }

    fn classic(&mut self, verb: &str, name: &str, words: &Words<'_>) {
        let client = self.clients.entry(name.into()).or_insert_with(|| {
            let mut client = Client::new(GroupType::Consumer, name);
            client.request.member_id = "".into();
            client.request.instance_id = words.text("instance").map(Arc::from);
            client
        });
        client.apply();
        let client = client.clone();
        let request = match verb {
            "join" => {
                let mut join = client.classic_join(name.into());
                join.protocol_type = words.text("type").unwrap_or("consumer").into();
                Request::JoinGroup(join)
            }
            "sync" => {
                let user_data: &[u8] = if words.has("userdata") { b"x" } else { b"" };
                let assignment = |(name, member): (&String, &Client)| {
                    let unit = |text: &str| {
                        Source::Topic(world::topic_id("t")).unit(text.parse().unwrap())
                    };
                    let units = words.text(name)?.split(',').map(unit).collect();
                    Some((
                        member.request.member_id.clone(),
                        client::encode_assignment(&units, user_data),
                    ))
                };
                client.classic_sync(self.clients.iter().filter_map(assignment).collect())
            }
            "beat" => client.classic_heartbeat(),
            _ => {
                let member =
                    MemberIdentity { member_id: client.request.member_id, instance_id: None };
                Request::LeaveGroup(LeaveGroupRequest {
                    group_id: GROUP.into(),
                    members: vec![member],
                })
            }
        };
        self.ask(name, request);
    }

    fn ask(&mut self, name: &str, request: Request) {
        let token = self.world.request(request);
        self.waiting.insert(token, name.into());
    }

    /// Delivers and prints the responses since the last command, and prints the records.
    fn report(&mut self, is_lost: bool, out: &mut String) {
        for (token, response) in std::mem::take(&mut self.world.responses) {
            let name = self.waiting.remove(&token).expect("one response per request");
            writeln!(out, "{name}: {}", show::response(&response).trim_end()).unwrap();
            let Some(client) = self.clients.get_mut(&name).filter(|_| !is_lost) else { continue };
            match response {
                Response::GroupHeartbeat(response) => client.receive(&response),
                Response::JoinGroup(joined) => {
                    client.request.member_id = joined.member_id;
                    client.request.member_epoch = joined.generation;
                }
                Response::SyncGroup(SyncGroupResponse { error: None, assignment, .. }) => {
                    client.assigned = client::decode_assignment(&assignment);
                }
                _ => {}
            }
        }
        let records: Vec<_> = self.world.log[self.written..].iter().map(show::record).collect();
        self.written = self.world.log.len();
        if self.prints_log && !records.is_empty() {
            writeln!(out, "log: {}", records.join("; ")).unwrap();
        }
    }
}

testkit::transcripts!(
    run, "modern/transcripts";
    a_partition_is_revoked_before_it_is_reassigned,
    assignments_are_at_least_an_interval_apart,
    stale_epochs_are_fenced_and_lost_responses_are_repeated,
    members_expire_by_session_and_by_rebalance_timeout,
    a_static_member_keeps_its_partitions_across_a_restart,
    groups_follow_their_topics,
    a_regex_is_resolved_again_when_topics_change,
    the_most_requested_assignor_is_used,
    commits_are_checked_against_the_assignment_epoch,
    failed_appends_leave_no_trace,
    a_classic_group_is_upgraded_and_downgraded_online,
    classic_members_join_a_consumer_group,
    a_static_member_changes_its_protocol_without_a_rebalance,
    a_failed_migration_restores_the_group,
    some_classic_groups_cannot_be_upgraded,
    the_migration_policy_can_forbid_both_directions,
    share_members_share_partitions_without_revocation,
    share_members_that_start_together_are_assigned_together,
    a_group_id_has_one_type,
    streams_groups_wait_for_their_topics,
    invalid_topologies_are_rejected,
    standbys_take_over_from_a_failed_process,
    threads_of_one_process_never_share_a_task,
    a_static_member_keeps_its_tasks_across_a_restart,
    tasks_return_to_the_members_that_report_their_state,
);
