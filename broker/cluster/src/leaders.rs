//! The rounds in which a shard announces the groups that it leads, and reviews who leads them.
//!
//! Lives on: every shard. Each group leader announces itself to all nodes, once when it is elected
//! and then periodically. One announcement covers all partitions of a group. Repetition compensates
//! for lost messages, carries the ISR, and updates nodes that were offline. An announcement with an
//! outdated term is ignored.

use std::rc::Rc;
use std::time::Duration;

use context::Images;
use metadata::{LeaderAnnouncement, METADATA_GROUP, RaftGroupId, node_of};
use raft_group::{GroupStatus, Leadership};
use replica::{LeaderTracker, Raft};
use runtime::task::{self, Class};
use runtime::time::next_round;

use crate::isr_monitor::IsrTracker;
use crate::leader_announcer::LeaderAnnouncer;
use crate::leadership_transfers::{LeadershipTransfers, is_led};
use crate::metadata_writer::MetadataWriter;

/// The time between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);

/// Announces the groups that this shard leads.
pub struct GroupLeaders {
    images: Images,
    raft: Rc<Raft>,
    leadership: Rc<LeaderTracker>,
    writer: Rc<MetadataWriter>,
    isr: Rc<IsrTracker>,
    announcer: Rc<LeaderAnnouncer>,
    transfers: Rc<LeadershipTransfers>,
}

impl GroupLeaders {
    pub(crate) fn new(
        images: &Images,
        raft: &Rc<Raft>,
        leadership: &Rc<LeaderTracker>,
        writer: &Rc<MetadataWriter>,
        isr: &Rc<IsrTracker>,
        announcer: &Rc<LeaderAnnouncer>,
        transfers: &Rc<LeadershipTransfers>,
    ) -> Rc<GroupLeaders> {
        Rc::new(GroupLeaders {
            images: images.clone(),
            raft: raft.clone(),
            leadership: leadership.clone(),
            writer: writer.clone(),
            isr: isr.clone(),
            announcer: announcer.clone(),
            transfers: transfers.clone(),
        })
    }

    /// Establishes the ISR of a group whose leader this shard has just become, and announces it.
    pub(crate) fn begin_term(self: &Rc<Self>, group: RaftGroupId, term: u64) {
        self.isr.begin_isr(group);
        let leaders = self.clone();
        let announce = async move {
            let led = || leaders.isr.leader_announcement(&leaders.images.current(), group, term);
            // Locally first: a client that learns of it from another node may connect at once.
            leaders.writer.announce_leader(led()).await;
            if leaders.leadership.leads_in(group, term) {
                leaders.announcer.broadcast_leader(led());
            }
        };
        task::spawn(Class::Latency, announce).detach();
    }

    /// Periodically announces the groups that this shard leads, and transfers leadership where
    /// necessary; runs as long as the shard.
    pub(crate) async fn run_leader_announcement_loop(self: Rc<Self>) {
        loop {
            next_round(ROUND_INTERVAL).await;
            let (image, statuses) = (self.images.current(), self.raft.statuses());
            self.transfers.replace_unfit_leaders(&image, &statuses);
            let mut led = Vec::new();
            for status in statuses.iter().filter(|status| is_led(status)) {
                let group = status.raft_group;
                let is_announced = self.leadership.leads_in_image(&image, group)
                    && self.leadership.leads_in(group, status.term.0);
                if group == METADATA_GROUP || !is_announced {
                    continue;
                }
                self.transfers.note_pace(status);
                led.push(self.isr.leader_announcement(&image, group, status.term.0));
            }
            match image.is_in_maintenance(image.node) {
                true => self.transfers.leave_for_maintenance(&image, &statuses, &led),
                false => {
                    self.transfers.leave_if_cut(&image, &led);
                    self.transfers.prefer(&image, &led);
                }
            }
            self.announcer.end_round(led).await;
        }
    }

    /// The leaders of this shard's groups whose Raft term is newer than the image's. Until a leader
    /// announces its ISR, only the leader is known to be in it.
    pub fn leaders_in_logs(&self) -> Vec<LeaderAnnouncement> {
        let known = |status: GroupStatus| {
            let leader = match status.leadership.leadership {
                Leadership::Following(leader) => leader.and_then(node_of),
                _ => None,
            };
            let isr = (status.membership.voters.len() > 1).then(|| leader.into_iter().collect());
            LeaderAnnouncement { group: status.raft_group.0, leader, term: status.term.0, isr }
        };
        let image = self.images.current();
        let is_newer = |status: &GroupStatus| {
            let announced = image.groups.get(&status.raft_group);
            status.raft_group != METADATA_GROUP
                && announced.is_some_and(|announced| announced.term < status.term.0)
        };
        self.raft.statuses().into_iter().filter(is_newer).map(known).collect()
    }
}
