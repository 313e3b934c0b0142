//! Members join, commit, stall and leave in any order, while appends are delayed, fail, or are lost
//! in a restart. These properties always hold:
//!
//! - each generation has one leader, and all its members see the same one;
//! - every assignment that a member receives is in the log;
//! - replaying the log restores every offset and every stable or empty group;
//! - each request gets exactly one response.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use group_coordinator::record::{GroupValue, RecordKey};
use group_coordinator::*;
use proptest::prelude::*;

use crate::world;
use crate::world::World;

const GROUPS: [&str; 2] = ["g", "h"];
const CLIENTS: usize = 5;
/// Clients from this index on are static members; two of them share an instance id.
const FIRST_STATIC: usize = 3;

#[derive(Clone, Debug)]
enum Step {
    Join { client: usize, protocols: usize, early_version: bool, forgets: bool },
    Sync { client: usize },
    Heartbeat { client: usize },
    Leave { client: usize },
    Commit { client: usize, offset: i64 },
    CommitOutside { group: usize, offset: i64 },
    DeleteGroup { group: usize },
    DeleteOffsets { group: usize },
    DeleteTopic,
    Wait { ms: i64 },
    Hold,
    Release,
    Fail,
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let client = 0..CLIENTS;
    let group = 0..GROUPS.len();
    prop_oneof![
        12 => (client.clone(), 0..3usize, any::<bool>(), prop::bool::weighted(0.2)).prop_map(
            |(client, protocols, early_version, forgets)| Step::Join {
                client, protocols, early_version, forgets
            }
        ),
        12 => client.clone().prop_map(|client| Step::Sync { client }),
        4 => client.clone().prop_map(|client| Step::Heartbeat { client }),
        2 => client.clone().prop_map(|client| Step::Leave { client }),
        4 => (client, 0..100i64).prop_map(|(client, offset)| Step::Commit { client, offset }),
        2 => (group.clone(), 0..100i64)
            .prop_map(|(group, offset)| Step::CommitOutside { group, offset }),
        1 => group.clone().prop_map(|group| Step::DeleteGroup { group }),
        1 => group.prop_map(|group| Step::DeleteOffsets { group }),
        1 => Just(Step::DeleteTopic),
        8 => (0..6_000i64).prop_map(|ms| Step::Wait { ms }),
        2 => Just(Step::Hold),
        3 => Just(Step::Release),
        1 => Just(Step::Fail),
        1 => Just(Step::Restart),
    ]
}

#[derive(Clone, Default)]
struct Client {
    member_id: String,
    generation: i32,
    /// The members to assign, if this client is the leader.
    members: Vec<Arc<str>>,
}

struct Scenario {
    world: World,
    clients: Vec<Client>,
    /// The client and member id of each pending request.
    pending: BTreeMap<RequestToken, (Option<usize>, String)>,
    leaders: BTreeMap<(String, i32), String>,
    /// An append has failed, so memory may hold generations that are not in the log.
    failed: bool,
    seen_of_log: usize,
}

fn group_of(client: usize) -> &'static str {
    GROUPS[usize::from(client == 2)]
}

fn instance_of(client: usize) -> Option<Arc<str>> {
    (client >= FIRST_STATIC).then(|| Arc::from("i"))
}

/// A static member's id changes, so it is identified by its instance id.
fn identity(member_id: &str) -> &str {
    if member_id.starts_with("i-") { "i" } else { member_id }
}

impl Scenario {
    fn new() -> Self {
        let settings = Settings {
            initial_rebalance_delay_ms: 1_000,
            offsets_retention_ms: 40_000,
            offsets_retention_check_interval_ms: 7_000,
            group_size_max: 4,
            ..Settings::default()
        };
        Scenario {
            world: World::new(settings),
            clients: vec![Client::default(); CLIENTS],
            pending: BTreeMap::new(),
            leaders: BTreeMap::new(),
            failed: false,
            seen_of_log: 0,
        }
    }

    fn ask(&mut self, client: Option<usize>, member_id: &str, request: Request) {
        let token = self.world.request(request);
        let pending = self.pending.insert(token, (client, member_id.to_string()));
        assert!(pending.is_none());
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Join { client, protocols, early_version, forgets } => {
                if forgets {
                    self.clients[client].member_id.clear();
                }
                let member_id = self.clients[client].member_id.clone();
                let uuid = self.world.uuid();
                let name = format!("c{client}");
                let mut join = world::join(group_of(client), &name, &member_id, uuid);
                join.instance_id = instance_of(client);
                join.requires_known_member_id = !early_version;
                join.supports_skip_assignment = !early_version;
                join.rebalance_timeout_ms = 8_000;
                match protocols {
                    0 => {}
                    1 => join.protocols.reverse(),
                    _ => join.protocols.truncate(1),
                }
                self.ask(Some(client), &member_id, Request::JoinGroup(join));
            }
            Step::Sync { client } => {
                let it = self.clients[client].clone();
                let assign =
                    |id: &Arc<str>| (id.clone(), Bytes::from(format!("{id} in {}", it.generation)));
                let request = SyncGroupRequest {
                    group_id: group_of(client).into(),
                    generation: it.generation,
                    member_id: it.member_id.as_str().into(),
                    instance_id: instance_of(client),
                    protocol_type: None,
                    protocol_name: None,
                    assignments: it.members.iter().map(assign).collect(),
                };
                self.ask(Some(client), &it.member_id, Request::SyncGroup(request));
            }
            Step::Heartbeat { client } => {
                let it = self.clients[client].clone();
                self.ask(Some(client), &it.member_id, heartbeat(client, &it));
            }
            Step::Leave { client } => {
                let member_id = self.clients[client].member_id.clone();
                let members = vec![MemberIdentity {
                    member_id: member_id.as_str().into(),
                    instance_id: instance_of(client),
                }];
                let request = LeaveGroupRequest { group_id: group_of(client).into(), members };
                self.ask(None, &member_id, Request::LeaveGroup(request));
            }
            Step::Commit { client, offset } => {
                let it = self.clients[client].clone();
                let group = group_of(client);
                let mut request = world::commit(group, &it.member_id, it.generation, offset);
                request.instance_id = instance_of(client);
                self.ask(None, &it.member_id, Request::OffsetCommit(request));
            }
            Step::CommitOutside { group, offset } => {
                let request = world::commit(GROUPS[group], "", -1, offset);
                self.ask(None, "", Request::OffsetCommit(request));
            }
            Step::DeleteGroup { group } => {
                self.ask(None, "", Request::DeleteGroups(vec![GROUPS[group].into()]));
            }
            Step::DeleteOffsets { group } => {
                let request = OffsetDeleteRequest {
                    group_id: GROUPS[group].into(),
                    topics: vec![("t".into(), vec![0])],
                };
                self.ask(None, "", Request::OffsetDelete(request));
            }
            Step::DeleteTopic => self.world.delete_topic("t", [7; 16]),
            Step::Wait { ms } => self.world.wait(ms),
            Step::Hold => self.world.commits_at_once = false,
            Step::Release => {
                self.world.commits_at_once = true;
                self.world.commit();
            }
            Step::Fail => {
                self.failed |= !self.world.in_flight.is_empty();
                self.world.fail(AppendFailure::NotAvailable);
            }
            Step::Restart => self.restart(),
        }
    }

    fn restart(&mut self) {
        let unloaded = {
            let fresh = GroupCoordinator::new(self.world.settings.clone());
            std::mem::replace(&mut self.world.coordinator, fresh).unload()
        };
        self.world.responses.extend(unloaded.responses);
        self.check_responses();
        assert!(self.pending.is_empty(), "still pending after unloading: {:?}", self.pending);
        self.world.restart();
        self.failed = false;
        // Generation numbers that never reached the log may be reused.
        let logged = logged_groups(&self.world.log);
        self.leaders.retain(|(group, generation), _| {
            logged.get(group).is_some_and(|value| *generation <= value.generation)
        });
    }

    /// Checks every response received since the last call.
    fn check_responses(&mut self) {
        // A deleted group restarts at generation 1, whether or not its tombstone is committed.
        let in_flight = self.world.in_flight.iter().flat_map(|append| &append.records);
        for record in self.world.log[self.seen_of_log..].iter().chain(in_flight) {
            if let (Ok(RecordKey::Group { group }), None) =
                (RecordKey::read(&record.key), &record.value)
            {
                self.leaders.retain(|(of, _), _| of != group);
            }
        }
        self.seen_of_log = self.world.log.len();
        for (token, response) in std::mem::take(&mut self.world.responses) {
            let (client, member_id) =
                self.pending.remove(&token).expect("one response per request");
            match (response, client) {
                (Response::JoinGroup(joined), Some(client)) => self.check_join(client, joined),
                (Response::SyncGroup(synced), Some(client)) if synced.error.is_none() => {
                    let logged = logged_groups(&self.world.log);
                    let group = logged.get(group_of(client)).expect("a stable group is logged");
                    let member = group.members.iter().find(|m| *m.member_id == *member_id);
                    let logged = member.map(|m| &m.assignment);
                    assert_eq!(logged, Some(&synced.assignment), "assigned to {member_id}");
                }
                _ => {}
            }
        }
    }

    fn check_join(&mut self, client: usize, joined: JoinGroupResponse) {
        match joined.error {
            None => {
                let key = (group_of(client).to_string(), joined.generation);
                let leader = identity(&joined.leader).to_string();
                let known = self.leaders.entry(key).or_insert_with(|| leader.clone());
                assert_eq!(*known, leader, "leader of generation {}", joined.generation);
                assert!(
                    joined.members.is_empty() || joined.leader == joined.member_id,
                    "only the leader sees the members"
                );
                self.clients[client] = Client {
                    member_id: joined.member_id.to_string(),
                    generation: joined.generation,
                    members: joined.members.iter().map(|m| m.member_id.clone()).collect(),
                };
            }
            Some(GroupError::MemberIdRequired) => {
                self.clients[client].member_id = joined.member_id.to_string();
            }
            Some(GroupError::UnknownMemberId | GroupError::FencedInstanceId) => {
                self.clients[client] = Client::default();
            }
            Some(_) => {}
        }
    }

    /// With no append in flight, the in-memory state must match a replay of the log.
    fn compare_with_log(&mut self) {
        if !self.world.in_flight.is_empty() {
            return;
        }
        // Lift the size limit: an oversized group would rebalance on load.
        let settings = (*self.world.settings).clone();
        let settings = Settings { group_size_max: usize::MAX, ..settings };
        let mut replayed = World::new(settings);
        replayed.now_ms = self.world.now_ms;
        replayed.coordinator = self.world.replayed();
        replayed.coordinator.configure(replayed.settings.clone());
        replayed.coordinator.finish_load(replayed.clock());
        replayed.coordinator.assert_invariants();
        for group in GROUPS {
            let ours = world::offsets_of(&mut self.world, group);
            assert_eq!(ours, world::offsets_of(&mut replayed, group), "offsets of {group}");
            let ours = describe(&mut self.world, group);
            if self.failed || !matches!(ours.state, GroupState::Stable | GroupState::Empty) {
                continue;
            }
            let theirs = describe(&mut replayed, group);
            let is_bare = ours.protocol_type.is_empty() && theirs.state == GroupState::Dead;
            if !is_bare {
                assert_eq!(ours, theirs, "description of {group}");
            }
        }
        for client in 0..CLIENTS {
            let it = self.clients[client].clone();
            if describe(&mut self.world, group_of(client)).state == GroupState::Stable
                && !self.failed
            {
                let theirs = replayed.ask(heartbeat(client, &it));
                assert_eq!(self.world.ask(heartbeat(client, &it)), theirs, "heartbeat of {client}");
            }
        }
    }
}

fn heartbeat(client: usize, it: &Client) -> Request {
    Request::Heartbeat(HeartbeatRequest {
        group_id: group_of(client).into(),
        generation: it.generation,
        member_id: it.member_id.as_str().into(),
        instance_id: instance_of(client),
    })
}

fn describe(world: &mut World, group: &str) -> DescribedGroup {
    match world.ask(Request::DescribeGroups(vec![group.into()])) {
        Response::DescribeGroups(mut groups) => groups.remove(0),
        other => panic!("described as {other:?}"),
    }
}

/// The last record of each group.
fn logged_groups(log: &[Record]) -> BTreeMap<String, GroupValue> {
    let mut groups = BTreeMap::new();
    for record in log {
        if let Ok(RecordKey::Group { group }) = RecordKey::read(&record.key) {
            match &record.value {
                Some(value) => {
                    groups.insert(group.to_string(), GroupValue::read(value).unwrap());
                }
                None => {
                    groups.remove(group);
                }
            }
        }
    }
    groups
}

/// Takes the steps, and checks the properties after each.
fn run(steps: impl IntoIterator<Item = Step>) -> Scenario {
    let mut scenario = Scenario::new();
    for step in steps {
        scenario.take(step);
        scenario.check_responses();
        scenario.world.coordinator.assert_invariants();
        scenario.compare_with_log();
    }
    scenario
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..Default::default() })]

    #[test]
    fn any_interleaving_keeps_one_leader_per_generation_and_replays_from_the_log(
        steps in prop::collection::vec(step(), 1..120)
    ) {
        run(steps).restart();
    }
}

/// A join without a member id, which the coordinator accepts at once.
fn first_join(client: usize, protocols: usize) -> Step {
    Step::Join { client, protocols, early_version: true, forgets: true }
}

/// A stable group that was loaded from the log, whose only member is static and has been replaced.
/// The replacement is not committed yet, and supports one protocol more than the log has.
fn pending_replacement() -> impl Iterator<Item = Step> {
    let client = FIRST_STATIC;
    let stable = [first_join(client, 1), Step::Wait { ms: 1_000 }, Step::Sync { client }];
    stable.into_iter().chain([Step::Restart, Step::Hold, first_join(client, 1)])
}

#[test]
fn a_failed_replacement_leaves_a_rebalancing_group_a_common_protocol() {
    // The pending member delays the end of the join phase until after the failure.
    let pending = Step::Join { client: 1, protocols: 0, early_version: false, forgets: true };
    let rebalance = [pending, first_join(0, 2), Step::Fail, Step::Wait { ms: 8_000 }];
    let mut scenario = run(pending_replacement().chain(rebalance));
    let group = describe(&mut scenario.world, "g");
    assert_eq!((group.state, group.members.len()), (GroupState::CompletingRebalance, 2));
}

#[test]
fn a_failed_replacement_does_not_fence_a_member_of_a_later_generation() {
    let mut scenario = run(pending_replacement().chain([first_join(0, 1), Step::Fail]));
    let member = &scenario.clients[FIRST_STATIC];
    assert_eq!(member.generation, 2);
    assert_eq!(scenario.world.ask(heartbeat(FIRST_STATIC, member)), Response::Heartbeat(None));
}

#[test]
fn a_group_without_faults_becomes_stable() {
    // All members join and sync without faults, so the group must become stable.
    let mut scenario = Scenario::new();
    for client in [0, 1, 3] {
        for _ in 0..2 {
            scenario.take(Step::Join {
                client,
                protocols: 0,
                early_version: false,
                forgets: false,
            });
            scenario.check_responses();
        }
    }
    scenario.take(Step::Wait { ms: 9_000 });
    scenario.check_responses();
    for client in [0, 1, 3] {
        scenario.take(Step::Sync { client });
        scenario.check_responses();
    }
    let described = describe(&mut scenario.world, "g");
    assert_eq!(described.state, GroupState::Stable);
    let assigned: BTreeSet<_> = described.members.iter().map(|m| m.assignment.clone()).collect();
    assert_eq!(assigned.len(), 3, "each member has a distinct assignment");
}
