//! A classic consumer group while its coordinator changes: members join, commit, leave and die.
//!
//! Checks that no partition has two owners in one generation, whichever nodes coordinated it; that
//! the next owner fetches the offsets that a member committed; and that after healing all remaining
//! members settle in one generation that assigns every partition.

use super::coordinated::{Coordinated, FatalError, Offsets, REQUEST_TIMEOUT};
use super::{Cluster, TopicPartition};
use crate::requests;
use protocol::messages::{HeartbeatResponse, JoinGroupResponse, SyncGroupResponse};
use protocol::{ErrorCode, StrBytes};
use runtime::task::{Class, spawn};
use runtime::time::{Instant, sleep};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// A JoinGroup response waits for the other members.
const REBALANCE: Duration = Duration::from_secs(15);
/// After healing, all members must be in one generation within this time. It allows for waiting on
/// dead members and for lost responses.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest pause between heartbeats.
const PAUSE_MS: u64 = 500;

/// The state that the members of one group share.
struct Group {
    name: String,
    partitions: Vec<TopicPartition>,
    /// The owner of each partition in each generation.
    owners: RefCell<BTreeMap<(i32, TopicPartition), StrBytes>>,
    offsets: Offsets,
    /// The current generation of each member, after healing.
    generations: RefCell<Vec<Option<i32>>>,
    settled: Cell<bool>,
}

struct Joined {
    generation: i32,
    owned: Vec<TopicPartition>,
}

struct Member {
    cluster: Rc<Cluster>,
    group: Rc<Group>,
    nth: usize,
    coordinated: Coordinated,
    id: StrBytes,
}

/// Runs a group until the run is quiet and the group has settled.
pub async fn members(cluster: Rc<Cluster>) {
    let count = 2 + cluster.below(2) as usize;
    let partitions = (0..cluster.plan.topics[0].partitions).map(|at| ("t0".to_owned(), at));
    let group = Rc::new(Group {
        name: format!("m{}", cluster.process()),
        partitions: partitions.collect(),
        owners: RefCell::default(),
        offsets: Offsets::default(),
        generations: RefCell::new(vec![None; count]),
        settled: Cell::default(),
    });
    let live = |nth| {
        let coordinated = Coordinated::new(&cluster, &group.name);
        let (cluster, group) = (cluster.clone(), group.clone());
        let member = Member { cluster, group, nth, coordinated, id: StrBytes::default() };
        spawn(Class::Latency, member.live())
    };
    let members: Vec<_> = (0..count).map(live).collect();
    for member in members {
        member.await;
    }
}

impl Member {
    async fn live(mut self) {
        let lived = async {
            while !self.cluster.quiet.get() {
                self.membership().await?;
            }
            self.settle().await
        };
        if let Err(error) = lived.await {
            let name = &self.group.name;
            self.cluster.violation(format!("a member of group {name} got {error:?}"));
            self.group.settled.set(true);
        }
    }

    /// Joins, works for a while, then leaves, dies or continues as the same member.
    async fn membership(&mut self) -> Result<(), FatalError> {
        let Some(joined) = self.join().await? else { return Ok(()) };
        self.coordinated.check(&joined.owned, &self.group.offsets).await?;
        let mut is_member = true;
        for _ in 0..self.cluster.below(20) {
            if !is_member || self.cluster.quiet.get() {
                return Ok(());
            }
            is_member = self.beat(joined.generation).await? && self.commit(&joined).await?;
            sleep(Duration::from_millis(self.cluster.below(PAUSE_MS))).await;
        }
        match self.cluster.below(3) {
            0 => {
                let leave = requests::leave(&self.group.name, &self.id);
                let left = self
                    .coordinated
                    .send_request(&leave, REQUEST_TIMEOUT, |response| response.error_code)
                    .await;
                self.allowed(left)?;
                self.id = StrBytes::default();
            }
            1 => {
                self.cluster.mark("a member of a group died");
                self.id = StrBytes::default();
            }
            _ => {}
        }
        Ok(())
    }

    /// Joins the group and gets an assignment; `None` if the member must retry.
    async fn join(&mut self) -> Result<Option<Joined>, FatalError> {
        let request = requests::join(&self.group.name, &self.id);
        // The coordinator assigns the member id together with this error.
        let code = |response: &JoinGroupResponse| match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::MemberIdRequired) => ErrorCode::None.code(),
            _ => response.error_code,
        };
        let response = self.coordinated.send_request(&request, REBALANCE, code).await;
        let Some(response) = self.allowed(response)? else { return Ok(None) };
        self.id = response.member_id.clone();
        if response.error_code != ErrorCode::None.code() {
            return Ok(None);
        }
        let sync = requests::sync(&self.group.name, &response, &self.group.partitions);
        let code = |response: &SyncGroupResponse| response.error_code;
        let synced = self.coordinated.send_request(&sync, REBALANCE, code).await;
        let Some(synced) = self.allowed(synced)? else { return Ok(None) };
        self.cluster.mark("a member joined a group");
        let joined =
            Joined { generation: response.generation_id, owned: requests::assigned(&synced) };
        let (id, generation) = (&self.id, joined.generation);
        for at in &joined.owned {
            let other = self.group.owners.borrow_mut().insert((generation, at.clone()), id.clone());
            if let Some(other) = other.filter(|other| other != id) {
                let what = format!("owned by {other:?} and {id:?} in generation {generation}");
                self.cluster.violation(format!("{at:?}: {what}"));
            }
        }
        Ok(Some(joined))
    }

    /// Sends a heartbeat; returns whether this is still a member of the generation.
    async fn beat(&mut self, generation: i32) -> Result<bool, FatalError> {
        let beat = requests::heartbeat(&self.group.name, generation, &self.id);
        let code = |response: &HeartbeatResponse| response.error_code;
        let response = self.coordinated.send_request(&beat, REQUEST_TIMEOUT, code).await;
        Ok(self.allowed(response)?.is_some())
    }

    /// Commits the next offset of an owned partition; returns false if the member must rejoin.
    async fn commit(&mut self, joined: &Joined) -> Result<bool, FatalError> {
        let nth = self.cluster.below(joined.owned.len().max(1) as u64) as usize;
        let Some(at) = joined.owned.get(nth) else { return Ok(true) };
        let offsets = &self.group.offsets;
        let done = self.coordinated.commit(joined.generation, &self.id, at, offsets).await;
        let is_done = self.allowed(done.map(|done| done.then_some(())))?.is_some();
        if is_done {
            self.cluster.mark("a member committed an offset");
        }
        Ok(is_done)
    }

    /// After healing: joins and stays until all members are in one generation.
    async fn settle(&mut self) -> Result<(), FatalError> {
        let began = Instant::now();
        let mut joined = None;
        while !self.group.settled.get() {
            if began.elapsed() > SETTLE_TIMEOUT {
                let (name, generations) = (&self.group.name, self.group.generations.borrow());
                let what = format!("group {name} has not settled {SETTLE_TIMEOUT:?} after healing");
                self.cluster.violation(format!("{what}: member generations are {generations:?}"));
                self.group.settled.set(true);
                return Ok(());
            }
            let is_current = match &joined {
                Some(Joined { generation, .. }) => self.beat(*generation).await?,
                None => false,
            };
            if !is_current {
                self.group.generations.borrow_mut()[self.nth] = None;
                joined = self.join().await?;
                continue;
            }
            let generation = joined.as_ref().map(|joined| joined.generation);
            self.group.generations.borrow_mut()[self.nth] = generation;
            if self.group.generations.borrow().iter().all(|other| *other == generation) {
                self.group.settled.set(true);
                self.cluster.mark("a group settled after healing");
                self.check_shares(generation);
                return self.coordinated.check(&self.group.partitions, &self.group.offsets).await;
            }
            sleep(Duration::from_millis(self.cluster.below(PAUSE_MS))).await;
        }
        Ok(())
    }

    fn check_shares(&self, generation: Option<i32>) {
        let owners = self.group.owners.borrow();
        for at in &self.group.partitions {
            if generation.is_some_and(|generation| !owners.contains_key(&(generation, at.clone())))
            {
                let name = &self.group.name;
                self.cluster.violation(format!("{at:?} has no owner in the group {name}"));
            }
        }
    }

    /// Turns the errors that a member must expect into a retry.
    fn allowed<T>(
        &mut self,
        response: Result<Option<T>, FatalError>,
    ) -> Result<Option<T>, FatalError> {
        match response {
            Err(Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration)) => Ok(None),
            Err(Some(ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId)) => {
                self.id = StrBytes::default();
                Ok(None)
            }
            response => response,
        }
    }
}
