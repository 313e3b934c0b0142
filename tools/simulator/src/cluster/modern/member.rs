//! One member, from its join until it leaves, dies or is fenced.

use super::group::Group;
use super::ownership::{Units, View};
use super::wire::{Heartbeat, Protocol};
use crate::cluster::Cluster;
use crate::cluster::coordinated::{Coordinated, FatalError, Offsets};
use crate::shared::text;
use protocol::ErrorCode;
use runtime::time::sleep;
use std::cell::{Cell, RefMut};
use std::rc::Rc;
use std::time::Duration;

/// The longest pause between heartbeats.
const PAUSE_MS: u64 = 1_000;
/// The members in this slot of a consumer or streams group have one instance id.
const STATIC_SLOT: usize = 0;

struct Member<'a> {
    cluster: &'a Cluster,
    group: &'a Group,
    coordinated: &'a mut Coordinated,
    id: String,
    /// Numbers the concurrent members of the group.
    slot: usize,
}

/// Runs one member after another, each with a new id, until the group is done.
pub async fn run_members(cluster: Rc<Cluster>, group: Rc<Group>, slot: usize) {
    let mut coordinated = Coordinated::new(&cluster, &group.name);
    while !group.is_done.get() {
        let id = format!("{slot}-{}", cluster.process());
        // The first two members are threads of one process, unless the static one restarts elsewhere.
        let may_move = group.protocol == Protocol::Streams && slot == STATIC_SLOT;
        let process =
            if may_move { [0, 1, 1, 1, 2][cluster.below(5) as usize] } else { slot.max(1) };
        let view = View { process, ..View::default() };
        group.ownership.borrow_mut().views.insert(id.clone(), view);
        let coordinated = &mut coordinated;
        let mut member = Member { cluster: &cluster, group: &group, coordinated, id, slot };
        match member.live().await {
            // Fenced or expired. A group whose creation was rolled back is not found.
            Ok(())
            | Err(Some(
                ErrorCode::FencedMemberEpoch
                | ErrorCode::UnknownMemberId
                | ErrorCode::FencedInstanceId
                | ErrorCode::GroupIdNotFound,
            )) => {}
            Err(error) => group.fail(&cluster, format!("member {} got {error:?}", member.id)),
        }
        group.ownership.borrow_mut().views.remove(&member.id);
        if group.leaver.borrow().as_ref() == Some(&member.id) {
            return;
        }
    }
}

impl Member<'_> {
    fn view(&self) -> RefMut<'_, View> {
        let ownership = self.group.ownership.borrow_mut();
        RefMut::map(ownership, |it| it.views.get_mut(&self.id).expect("the member has a view"))
    }

    fn is_static(&self) -> bool {
        self.group.protocol != Protocol::Share && self.slot == STATIC_SLOT
    }

    async fn live(&mut self) -> Result<(), FatalError> {
        while !self.group.is_done.get() {
            let is_quiet = self.cluster.quiet.get();
            if self.group.leaver.borrow().as_ref() == Some(&self.id) {
                return self.leave(-1).await;
            }
            match self.cluster.below(40) {
                0 if !is_quiet => return self.leave(if self.is_static() { -2 } else { -1 }).await,
                1 if !is_quiet => return Ok(()),
                _ => {}
            }
            // Revocation takes a few heartbeats.
            if is_quiet || self.cluster.below(3) == 0 {
                let mut view = self.view();
                view.owned = view.assigned.clone();
            }
            let epoch = self.view().epoch;
            self.heartbeat(epoch).await?;
            if self.group.protocol != Protocol::Share && self.view().epoch > 0 {
                self.commit().await?;
            }
            sleep(Duration::from_millis(self.cluster.below(PAUSE_MS))).await;
        }
        Ok(())
    }

    async fn leave(&mut self, epoch: i32) -> Result<(), FatalError> {
        self.view().owned.clear();
        self.heartbeat(epoch).await
    }

    async fn heartbeat(&mut self, epoch: i32) -> Result<(), FatalError> {
        let (owned, process) = {
            let view = self.view();
            (view.owned.clone(), view.process)
        };
        let (group, member_id, is_static) = (self.group, &*self.id, self.is_static());
        let is_answered = Cell::new(false);
        let heartbeat =
            Heartbeat { group, member_id, epoch, is_static, process, owned: &owned, is_answered };
        let outcome = heartbeat.send(self.coordinated).await;
        if !heartbeat.is_answered.get() {
            let mut view = self.view();
            view.trusted = Some(view.trusted.as_ref().map_or(owned.clone(), |it| it & &owned));
        }
        let (epoch, assignment) = match outcome {
            Ok(Some(response)) => response,
            // The predecessor has not expired yet, or the format is not finalized yet.
            Ok(None)
            | Err(Some(ErrorCode::UnreleasedInstanceId | ErrorCode::UnsupportedVersion)) => {
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        if epoch == -2 && group.protocol == Protocol::Streams {
            self.cluster.mark("a static member left its tasks to its successor");
        }
        self.view().epoch = epoch;
        if let Some(assignment) = assignment {
            self.receive(assignment);
        }
        Ok(())
    }

    fn receive(&self, assignment: Units) {
        if !self.view().owned.is_subset(&assignment) {
            self.cluster.mark("a member was asked to revoke a partition");
        }
        if self.group.protocol == Protocol::Share {
            self.view().assigned = assignment;
        } else {
            self.group.ownership.borrow_mut().assign(&self.id, assignment);
        }
    }

    /// Commits to prove membership after an overlap, and sometimes with an epoch from the future.
    async fn commit(&mut self) -> Result<(), FatalError> {
        let suspicion = self.group.ownership.borrow().suspicion(&self.id);
        if suspicion.is_none() && self.cluster.below(10) > 0 {
            return Ok(());
        }
        let epoch = if suspicion.is_some() { self.view().epoch } else { i32::MAX };
        let [topic, _] = self.group.topics();
        let (id, at, offsets) = (text(&self.id), (topic, 0), Offsets::default());
        let is_accepted = match self.coordinated.commit(epoch, &id, &at, &offsets).await {
            Err(Some(ErrorCode::StaleMemberEpoch)) => false,
            result => result?,
        };
        let violation = match suspicion {
            _ if !is_accepted => None,
            Some(count) => self.group.ownership.borrow_mut().confirm(&self.id, count),
            None => Some(format!("member {} committed with a wrong epoch", self.id)),
        };
        if let Some(violation) = violation {
            self.group.fail(self.cluster, violation);
        }
        Ok(())
    }
}
