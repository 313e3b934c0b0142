//! Transcript tests: each file lists events at the metadata leader, node 1, and its decisions.
//!
//! [`testkit::transcript`] has the format. `N` is a node, `G` a group, `P` a partition of topic `t`
//! and `V` a format version. A node's directory is its id, unless `directory=D` names another.
//!
//! - The world: `voters N...`, `fence N`, `finalize V`, `group G N...`, `topic G...`,
//!   `lead G N term=T`, `reassign P G`, `cancel P`, `regain FACTOR`, `wait MS`, `tick COUNT`, `elect`
//!   (a new term, without the old leader's state), `hold` (the next change waits), `release`.
//! - Nodes: `form ID`, `join N [supports=V]`, `prune`, `register N [controller]`, `unregister N`,
//!   `beat N`, `sessions`.
//! - Voters: `add N [timeout=MS]`, `remove N`, `respond N... [lagging]` (one tick later), `poll`.
//! - Upgrades: `supports N V [manual]`, `upgrade V TRIGGER`.
//! - Partitions: `round [near=P,...] [complete=P,...]`, `restore`, `retire`.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use controller::reassignment::{self, End, Rounds};
use controller::*;
use metadata::{
    BrokerRecord, FormatVersion, LeaderAnnouncement, MetadataRecord, NodeId, PartitionId,
    PartitionRecord, RaftGroupId, RedundancyRecord, TopicId, replica_of,
};
use raft_group::{MemberChange, Membership};
use runtime::time::Instant;

use crate::world::{TOPIC, World, nodes};

const SESSION_TIMEOUT: Duration = Duration::from_secs(9);

struct Script {
    world: World,
    now: Instant,
    joiners: Joiners,
    sessions: Sessions,
    rounds: Rounds,
    retirement: GroupRetirement,
    /// The voter change in progress, and whether it is an addition.
    pending: Option<(PendingVoterChange, bool)>,
    support: BTreeMap<NodeId, FormatSupport>,
}

fn run(text: &str) -> String {
    let mut script = Script {
        world: World::new(),
        now: Instant::from_nanos(0),
        joiners: Joiners::default(),
        sessions: Sessions::default(),
        rounds: Rounds::default(),
        retirement: GroupRetirement::default(),
        pending: None,
        support: BTreeMap::new(),
    };
    testkit::transcript::replay(text, |words, out| {
        script.command(words);
        out.push_str(&std::mem::take(&mut script.world.out));
    })
}

fn number<T: FromStr>(word: &str) -> T {
    word.parse().unwrap_or_else(|_| panic!("{word} is not a number"))
}

fn node(word: &str) -> NodeId {
    NodeId(number(word))
}

fn option<'a>(words: &[&'a str], key: &str) -> Option<&'a str> {
    words.iter().find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
}

/// The node that a command names, and its directory.
fn identity(words: &[&str]) -> (NodeId, TopicId) {
    (node(words[1]), TopicId([number(option(words, "directory").unwrap_or(words[1])); 16]))
}

/// The record of a command that only sets the scene.
fn record(words: &[&str]) -> MetadataRecord {
    let (topic, group) = (TOPIC, |word: &str| RaftGroupId(number(word)));
    match *words {
        ["fence", id] => MetadataRecord::Fence { node: node(id) },
        ["finalize", it] => MetadataRecord::FinalizeFormat { version: FormatVersion(number(it)) },
        ["group", id, ref voters @ ..] => {
            let voters = voters.iter().copied().map(node).collect();
            MetadataRecord::CreateRaftGroup { group: group(id), voters }
        }
        ["topic", ref groups @ ..] => {
            let partition = |id: &&str| PartitionRecord { group: group(id), epoch_base: 0 };
            let partitions = groups.iter().map(partition).collect();
            MetadataRecord::CreateTopic { topic, name: "t".into(), partitions, configs: Vec::new() }
        }
        ["reassign", index, to] => {
            MetadataRecord::BeginReassignment { topic, index: number(index), to: group(to), id: 0 }
        }
        ["cancel", index] => MetadataRecord::CancelReassignment { topic, index: number(index) },
        ["regain", factor] => RedundancyRecord::regain(topic, number(factor)),
        _ => panic!("unknown command {words:?}"),
    }
}

impl Script {
    fn command(&mut self, words: &[&str]) {
        let world = &mut self.world;
        match *words {
            ["voters", ref ids @ ..] => {
                world.members = Membership::of_voters(ids.iter().map(|id| replica_of(node(id))));
            }
            ["lead", group, leader, _] => {
                let (group, leader) = (number(group), Some(node(leader)));
                let term = number(option(words, "term").unwrap());
                world.image.note_leader(LeaderAnnouncement { group, leader, term, isr: None });
            }
            ["wait", ms] => self.now += Duration::from_millis(number(ms)),
            ["tick", count] => world.ticks += number::<u64>(count),
            ["elect"] => {
                (world.term, world.ticks) = (world.term + 1, 0);
                world.responses.clear();
                (self.sessions, self.rounds, self.retirement) = Default::default();
            }
            ["hold"] => world.holds = true,
            ["release"] => world.release(),
            ["form", id] => {
                let voters = nodes(&world.members.voters).into_iter().map(NodeId).collect();
                let id = id.to_owned();
                world.change(move |image| form_cluster(image, voters, || id));
            }
            ["join", ..] => self.join(words),
            ["prune"] => {
                if let Some(left) =
                    self.joiners.obsolete_learner(&world.image, &world.members, self.now)
                {
                    world.change_members(MemberChange::Remove(left));
                }
            }
            ["register", ..] => self.register(words),
            ["unregister", id] => {
                let (id, votes) = (node(id), world.members.has_voter(replica_of(node(id))));
                world.change(move |image| unregister(image, id, votes));
            }
            ["beat", id] => self.sessions.record_heartbeat(node(id), self.now),
            ["sessions"] => {
                let fencing = self.sessions.check(&world.image, SESSION_TIMEOUT, self.now);
                world.change(move |image| fencing.change(image));
            }
            ["add" | "remove", ..] => self.begin_voter_change(words),
            ["respond", ref rest @ ..] => {
                world.ticks += 1;
                let response = (world.ticks, world.end() - u64::from(rest.contains(&"lagging")));
                let ids = rest.iter().filter(|word| **word != "lagging");
                world.responses.extend(ids.map(|id| (replica_of(node(id)), response)));
            }
            ["poll"] => self.poll_voter_change(),
            ["supports", id, version, ref manual @ ..] => {
                let (latest, auto_finalize) = (FormatVersion(number(version)), manual.is_empty());
                self.support.insert(node(id), FormatSupport { latest, auto_finalize });
            }
            ["upgrade", version, trigger] => self.upgrade(FormatVersion(number(version)), trigger),
            ["round", ..] => self.round(words),
            ["restore"] => world.change(restore_replication),
            ["retire"] => {
                let due = self.retirement.check(&world.image);
                world.change(move |image| retire_groups(image, &due));
            }
            _ => world.apply(&[record(words)]),
        }
    }

    fn join(&mut self, words: &[&str]) {
        let (world, (node, directory)) = (&mut self.world, identity(words));
        let join = Join { node, directory, peer: ("h".to_owned(), 1), shards: 1 };
        let supported = option(words, "supports").map(number).map(FormatVersion);
        if let Err(reason) = join.check(&world.image, supported.or(Some(FormatVersion::LATEST))) {
            return world.print(reason);
        }
        match self.joiners.admit(&join, &world.image, &world.members, self.now) {
            JoinStep::Accept => world.print("accepted"),
            JoinStep::AddLearner => {
                world.change_members(MemberChange::AddLearner(replica_of(node)))
            }
            JoinStep::RemoveLearner => world.change_members(MemberChange::Remove(replica_of(node))),
        }
    }

    fn register(&mut self, words: &[&str]) {
        let ((node, directory), is_broker) = (identity(words), !words.contains(&"controller"));
        let record = BrokerRecord {
            node,
            rack: None,
            endpoints: Vec::new(),
            directory,
            peer: ("h".to_owned(), 1),
            shards: 1,
            epoch: 0,
            fenced: false,
        };
        self.world.change(move |image| register(image, record, is_broker));
    }

    fn begin_voter_change(&mut self, words: &[&str]) {
        let (world, (node, directory), add) = (&mut self.world, identity(words), words[0] == "add");
        let timeout_ms = option(words, "timeout").map_or(60_000, number);
        let (change, progress) =
            (VoterChange { add, node, directory, timeout_ms }, world.progress());
        match PendingVoterChange::begin(
            change,
            &world.image,
            &world.members,
            Some(&progress),
            self.now,
        ) {
            Ok(pending) => self.pending = Some((pending, add)),
            Err(error) => world.print(error),
        }
    }

    fn poll_voter_change(&mut self) {
        let (world, (pending, add)) = (&mut self.world, self.pending.take().unwrap());
        match pending.poll(&world.image, &self.joiners, Some(&world.progress()), self.now) {
            Ok(VoterStep::Wait) => {
                world.print("waits");
                self.pending = Some((pending, add));
            }
            Ok(VoterStep::TransferLeadership(to)) => {
                world.print(format!("transfers leadership to {}", nodes(&[to])[0]));
            }
            Ok(VoterStep::Propose(proposal)) => {
                let voters = world.members.voters.len();
                world.change(move |image| Change {
                    records: Vec::from_iter(intent_record(image, voters, add)),
                    response: (),
                });
                world.change_members(proposal);
            }
            Err(error) => world.print(error),
        }
    }

    fn upgrade(&mut self, version: FormatVersion, trigger: &str) {
        let trigger = match trigger {
            "automatic" => Trigger::Automatic,
            "request" => Trigger::Request { validate_only: false },
            "validate" => Trigger::Request { validate_only: true },
            "registration" => Trigger::Registration,
            "majority" => Trigger::FoundedByMajority,
            _ => panic!("unknown trigger {trigger}"),
        };
        let world = &mut self.world;
        let Some(upgrade) = Upgrade::begin(&world.image, &world.members, version, trigger) else {
            return world.print("already finalized");
        };
        let support = upgrade.nodes().iter().map(|node| self.support.get(node).copied());
        match upgrade.check(&Vec::from_iter(support)) {
            Ok(true) => world.change(move |image| upgrade.change(image)),
            Ok(false) => world.print("valid"),
            Err(error) => world.print(error),
        }
    }

    fn round(&mut self, words: &[&str]) {
        let partitions = |key| {
            let indexes = option(words, key).into_iter().flat_map(|list| list.split(','));
            indexes.map(|index| PartitionId { topic: TOPIC, index: number(index) })
        };
        let end = End { offset: 100, leader_epoch: 0 };
        let complete = partitions("complete").map(|id| (id, end)).collect();
        let (world, near) = (&mut self.world, partitions("near").collect());
        let round = self.rounds.begin(&world.image, self.now);
        let decisions = self.rounds.decide(&world.image, &round, &complete, self.now, &near);
        if !decisions.is_empty() {
            world.change(move |image| reassignment::commit(image, &decisions));
        } else if !round.sealed.is_empty() {
            world.print(format!("still sealed; calls time out in {:?}", round.time_limit));
        }
    }
}

testkit::transcripts!(
    run, "transcripts";
    a_cluster_gets_one_id,
    a_node_id_belongs_to_one_directory,
    a_node_with_replicas_cannot_become_a_controller_only,
    a_learner_stays_only_if_its_node_registers,
    a_new_directory_gets_a_new_learner,
    silent_nodes_are_fenced_until_they_send_heartbeats,
    a_new_leader_gives_every_node_a_full_session,
    only_a_fenced_learner_is_unregistered,
    a_voter_is_added_once_it_responds_and_has_caught_up,
    the_addition_of_an_absent_voter_times_out,
    a_voter_is_removed_only_if_a_majority_remains,
    a_leader_does_not_remove_itself,
    every_node_must_support_a_format_version,
    a_restart_during_the_poll_prevents_an_upgrade,
    voters_that_never_registered_block_only_some_upgrades,
    a_reassignment_is_sealed_and_adopted,
    a_seal_times_out_and_backs_off,
    a_step_of_a_cancelled_reassignment_has_no_effect,
    a_recovered_topic_regains_its_replicas,
    a_group_is_retired_after_two_checks,
);
