//! Members of both protocols heartbeat, stall, crash and leave in any order, while topics grow and
//! appends are delayed, fail, or are lost in a restart. These properties always hold:
//!
//! - no two members that the group still counts use one partition or active task;
//! - replaying the log, compacted or not, restores the group;
//! - once the faults end, the members converge on a complete assignment.

use std::collections::BTreeMap;
use std::sync::Arc;

use group_coordinator::*;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::client::{self, Client, GROUP};
use crate::world::{self, World};

const CLIENTS: usize = 5;
/// In a consumer group, clients from this index on use the classic protocol.
const FIRST_CLASSIC: usize = 3;

#[derive(Clone, Debug)]
enum Step {
    Send {
        client: usize,
        is_busy: bool,
        is_lost: bool,
    },
    Leave(usize),
    Crash(usize),
    /// Completes the assignments that are computed away from the shard.
    Assign,
    Grow,
    Delete,
    Wait(i64),
    Hold,
    Release,
    Fail,
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let rarely = || prop::bool::weighted(0.15);
    prop_oneof![
        40 => (0..CLIENTS, rarely(), rarely())
            .prop_map(|(client, is_busy, is_lost)| Step::Send { client, is_busy, is_lost }),
        3 => (0..CLIENTS).prop_map(Step::Leave),
        1 => (0..CLIENTS).prop_map(Step::Crash),
        8 => Just(Step::Assign),
        1 => Just(Step::Grow),
        1 => Just(Step::Delete),
        6 => (0..15_000i64).prop_map(Step::Wait),
        2 => Just(Step::Hold),
        3 => Just(Step::Release),
        2 => Just(Step::Fail),
        1 => Just(Step::Restart),
    ]
}

/// The next request of a classic member.
#[derive(Clone, Debug, Default)]
enum Classic {
    #[default]
    Join,
    /// With the members to assign, if this member leads a classic group.
    Sync(Vec<Arc<str>>),
    Heartbeat,
}

#[derive(Default)]
struct Member {
    client: Client,
    classic: Option<Classic>,
    /// The request in flight, and whether its response will be lost.
    pending: Option<(RequestToken, bool)>,
    /// The last request failed, so the next one is a full heartbeat.
    has_failed: bool,
}

struct Scenario {
    world: World,
    group_type: GroupType,
    members: Vec<Member>,
    partitions: i32,
    starts: usize,
}

impl Scenario {
    fn new(group_type: GroupType, inline_assignment_size_max: usize) -> Self {
        let mut settings = Settings { inline_assignment_size_max, ..Settings::default() };
        settings.streams.standby_replicas = 1;
        let world = World::new(settings);
        let mut scenario =
            Scenario { world, group_type, members: Vec::new(), partitions: 3, starts: 0 };
        scenario.members = (0..CLIENTS).map(|index| scenario.start(index)).collect();
        scenario.step(&Step::Grow);
        scenario
    }

    fn start(&mut self, index: usize) -> Member {
        let mut client = Client::new(self.group_type, &format!("m{}", self.world.uuid()));
        // The static member sometimes restarts in another process.
        self.starts += 1;
        let process = if index == 0 { self.starts / 2 % 3 } else { index / 2 };
        client.request.streams.process_id = Some(process.to_string().into());
        let is_consumer = self.group_type == GroupType::Consumer;
        let is_static = self.group_type != GroupType::Share && index == 0;
        client.request.instance_id = is_static.then(|| "i".into());
        let classic = (is_consumer && index >= FIRST_CLASSIC).then(Classic::default);
        if classic.is_some() {
            client.request.member_id = "".into();
        }
        Member { client, classic, ..Member::default() }
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Send { client, is_busy, is_lost } => self.send(client, is_busy, is_lost),
            Step::Leave(index) if self.members[index].classic.is_none() => {
                let mut request = self.members[index].client.heartbeat(false);
                request.streams.topology = None;
                request.member_epoch = LEAVE_EPOCH - i32::from(request.instance_id.is_some());
                client::send(&mut self.world, request);
                self.members[index] = self.start(index);
            }
            Step::Leave(index) | Step::Crash(index) => self.members[index] = self.start(index),
            Step::Assign => self.world.assign(),
            Step::Grow => {
                self.partitions += 1;
                self.world.set_topic("t", self.partitions);
                self.world.set_topic("log", self.partitions);
            }
            Step::Delete => drop(self.world.request(Request::DeleteGroups(vec![GROUP.into()]))),
            Step::Wait(ms) => self.world.wait(ms),
            Step::Hold => self.world.commits_at_once = false,
            Step::Release => {
                self.world.commits_at_once = true;
                self.world.commit();
            }
            Step::Fail => self.world.fail(AppendFailure::NotAvailable),
            Step::Restart => {
                self.world.restart();
                for member in &mut self.members {
                    member.has_failed |= member.pending.take().is_some();
                }
            }
        }
        self.deliver();
        self.world.coordinator.assert_invariants();
    }

    fn send(&mut self, index: usize, is_busy: bool, is_lost: bool) {
        let (member, world) = (&mut self.members[index], &mut self.world);
        if member.pending.is_some() {
            return;
        }
        // A busy member delays revocation only. The protocol takes a unit that is missing from a
        // heartbeat as revoked, so a member must not start to use it afterwards.
        match is_busy {
            true => member.client.owned.extend(member.client.assigned.clone()),
            false => member.client.apply(),
        }
        let token = match &member.classic {
            None => client::send(world, member.client.heartbeat(member.has_failed)),
            Some(Classic::Join) => {
                // These members are eager: they revoke everything before they join.
                member.client.assigned.clear();
                member.client.apply();
                let uuid = world.uuid();
                world.request(Request::JoinGroup(member.client.classic_join(uuid)))
            }
            Some(Classic::Sync(members)) => {
                let assign = |(position, id): (usize, &Arc<str>)| {
                    let partitions = (position as i32..self.partitions).step_by(members.len());
                    let units = partitions.map(|it| Source::Topic(world::topic_id("t")).unit(it));
                    (id.clone(), client::encode_assignment(&units.collect(), b""))
                };
                let assignments = members.iter().enumerate().map(assign).collect();
                world.request(member.client.classic_sync(assignments))
            }
            Some(Classic::Heartbeat) => world.request(member.client.classic_heartbeat()),
        };
        member.pending = Some((token, is_lost));
    }

    fn deliver(&mut self) {
        for (token, response) in std::mem::take(&mut self.world.responses) {
            let awaits = |member: &&mut Member| member.pending.is_some_and(|it| it.0 == token);
            let Some(member) = self.members.iter_mut().find(awaits) else { continue };
            member.has_failed = member.pending.take().is_some_and(|(_, is_lost)| is_lost);
            if !member.has_failed {
                member.receive(response);
            }
        }
    }

    fn describe(&self, coordinator: &mut GroupCoordinator) -> Option<GroupDescription> {
        let request = Request::DescribeGroup(GROUP.into(), self.group_type);
        let effects =
            coordinator.handle(Event::Request(RequestToken(0), request), self.world.clock());
        match effects.responses.into_iter().next() {
            Some((_, Response::DescribeGroup(group))) => group.ok(),
            other => panic!("unexpected response {other:?}"),
        }
    }

    /// The group as the log has it.
    fn stored(&self) -> Option<GroupDescription> {
        let mut coordinator = self.world.replayed();
        assert!(coordinator.finish_load(self.world.clock()).appends.is_empty());
        coordinator.assert_invariants();
        self.describe(&mut coordinator)
    }

    /// The users of each partition and active task, among the members of `group`.
    fn users(&self, group: &GroupDescription) -> BTreeMap<&Unit, usize> {
        let mut users = BTreeMap::new();
        for Member { client, .. } in &self.members {
            if group.members.iter().any(|member| member.member_id == client.request.member_id) {
                let units = client.owned.union(&client.assigned);
                for unit in units.filter(|unit| unit.source.role() != Some(TaskRole::Standby)) {
                    *users.entry(unit).or_default() += 1;
                }
            }
        }
        users
    }
}

impl Member {
    fn receive(&mut self, response: Response) {
        let error = match response {
            Response::GroupHeartbeat(response) => {
                self.has_failed = response.is_err();
                return self.client.receive(&response);
            }
            Response::JoinGroup(joined) => {
                self.client.request.member_id = joined.member_id;
                self.client.request.member_epoch = joined.generation;
                let members = joined.members.into_iter().map(|member| member.member_id);
                self.classic = Some(Classic::Sync(members.collect()));
                joined.error
            }
            Response::SyncGroup(synced) => {
                self.client.assigned = client::decode_assignment(&synced.assignment);
                self.classic = Some(Classic::Heartbeat);
                synced.error
            }
            Response::Heartbeat(error) => error,
            other => panic!("unexpected response {other:?}"),
        };
        if error.is_some() {
            self.classic = Some(Classic::Join);
        }
        if error == Some(GroupError::UnknownMemberId) {
            self.client.request.member_id = "".into();
        }
    }
}

/// The assignments of a group that `is_large` are completed by [`Step::Assign`].
fn check(group_type: GroupType, is_large: bool, steps: &[Step]) {
    let mut scenario = Scenario::new(group_type, if is_large { 0 } else { usize::MAX });
    for step in steps {
        scenario.step(step);
        if let Some(group) = scenario.stored().filter(|_| group_type != GroupType::Share) {
            assert!(scenario.users(&group).values().all(|users| *users == 1), "{group:#?}");
        }
    }
    scenario.step(&Step::Release);
    for _ in 0..25 {
        for client in 0..CLIENTS {
            scenario.step(&Step::Send { client, is_busy: false, is_lost: false });
        }
        scenario.step(&Step::Assign);
        scenario.step(&Step::Wait(4_000));
    }
    let mut stored = scenario.stored().expect("the group exists");
    assert_eq!((stored.state, stored.members.len()), (GroupState::Stable, CLIENTS));
    assert_eq!(scenario.users(&stored).len(), scenario.partitions as usize);
    scenario.world.compact();
    assert_eq!(scenario.stored().as_ref(), Some(&stored));
    let describe = Request::DescribeGroup(GROUP.into(), group_type);
    let Response::DescribeGroup(Ok(live)) = scenario.world.ask(describe) else {
        panic!("no group")
    };
    // Only the live coordinator has the metadata that sizes the internal topics.
    stored.topology.clone_from(&live.topology);
    assert_eq!(live, stored);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(848), ..ProptestConfig::with_cases(32) })]

    #[test]
    fn consumer_groups_keep_their_guarantees(is_large: bool, steps in prop::collection::vec(step(), 0..150)) {
        check(GroupType::Consumer, is_large, &steps);
    }

    #[test]
    fn share_groups_keep_their_guarantees(is_large: bool, steps in prop::collection::vec(step(), 0..100)) {
        check(GroupType::Share, is_large, &steps);
    }

    #[test]
    fn streams_groups_keep_their_guarantees(is_large: bool, steps in prop::collection::vec(step(), 0..100)) {
        check(GroupType::Streams, is_large, &steps);
    }
}
