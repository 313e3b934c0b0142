//! When a leader notifies its followers that small entries are committed.
//!
//! `raft` sends an empty append for each commit, which is a third of all messages. Only a consumer
//! of the follower waits for it, and the next append carries the commit index anyway. So the leader
//! withholds these notices:
//!
//! ```text
//! follower without readers   marks its responses; is notified if no append follows for a while
//! any other follower         is notified once the leader's clients have had their responses
//! ```
//!
//! Any message may be lost, so withholding one is always safe. Notices of other entries are sent at
//! once: followers act on them, or free much memory.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::mem;

use bytes::Bytes;
use raft::ProgressState;
use raft::eraftpb::{Message, MessageType};
use runtime::time::sleep;

use crate::apply::Outbox;
use crate::commit_loop::yield_once;
use crate::group::Group;
use crate::{EntryKind, FrameLog, RaftGroupId, RaftShard};

/// Context of an append response from a follower without readers.
const UNREAD: &[u8] = b"unread";
/// The commit of a larger entry is sent at once.
const ENTRY_BYTES_MAX: usize = 32 << 10;
/// A reader counts for this many ticks, which outlasts a fetch's wait: 10 s with latency tuning.
const READER_TICKS: u32 = 1_000;

/// One replica's state of the notices of its group.
#[derive(Default)]
pub(crate) struct CommitNotices {
    /// The commit index when messages were last sent.
    committed: u64,
    followers: BTreeMap<u64, Follower>,
    reader_ticks_left: u32,
}

#[derive(Default)]
struct Follower {
    is_unread: bool,
    withheld: Option<Message>,
    /// The notice was withheld at the previous check, too.
    is_overdue: bool,
}

/// The shard's state of the notices of all groups.
#[derive(Default)]
pub(crate) struct DueNotices {
    /// Whether this shard's followers may do without prompt notices.
    pub allows_delay: bool,
    /// The groups that have withheld a notice from a follower with readers.
    prompt: Vec<RaftGroupId>,
    has_delayed: bool,
}

impl CommitNotices {
    pub fn tick(&mut self) {
        self.reader_ticks_left = self.reader_ticks_left.saturating_sub(1);
    }

    /// Resets the state when leadership is lost.
    pub fn clear(&mut self) {
        self.followers.clear();
    }
}

impl Group {
    /// Records whether the sender of an append response has readers.
    pub(crate) fn note_readers(&mut self, response: &Message, out: &mut Outbox) {
        if response.get_msg_type() == MessageType::MsgAppendResponse && self.is_leader() {
            let followers = &mut self.notices.followers;
            if !followers.contains_key(&response.from) {
                followers.retain(|id, _| self.raft.prs().get(*id).is_some());
            }

            let follower = followers.entry(response.from).or_default();
            follower.is_unread = response.context == UNREAD;

            // Another follower's response may have committed the entry that a new reader waits for.
            if !follower.is_unread && follower.withheld.is_some() {
                out.notices.prompt.push(self.id);
            }
        }
    }

    /// Removes a leader's notices from outgoing messages, or marks a follower's responses.
    pub(crate) fn withhold_notices(&mut self, messages: &mut Vec<Message>, out: &mut Outbox) {
        let log = &self.raft.raft_log;
        let before = mem::replace(&mut self.notices.committed, log.committed);
        let is_small = |index| {
            let entry = log.store.entry(index);
            entry.is_some_and(|it| {
                it.kind == EntryKind::Inline && it.payload.len() <= ENTRY_BYTES_MAX
            })
        };
        let may_wait = self.is_leader()
            && before < log.committed
            && (before + 1..=log.committed).all(is_small);
        let is_unread = out.notices.allows_delay && self.notices.reader_ticks_left == 0;

        messages.retain_mut(|message| {
            let kind = message.get_msg_type();
            if kind == MessageType::MsgAppendResponse && is_unread && message.context.is_empty() {
                message.context = Bytes::from_static(UNREAD);
            }

            if kind != MessageType::MsgAppend {
                return true;
            }
            let Some(follower) = self.notices.followers.get_mut(&message.to) else {
                return true;
            };

            // In any other state, an empty append is a probe.
            let is_replicating = || {
                self.raft
                    .prs()
                    .get(message.to)
                    .is_some_and(|it| it.state == ProgressState::Replicate)
            };
            let is_withheld = may_wait && message.entries.is_empty() && is_replicating();
            if !is_withheld {
                // This append carries the commit index, so an earlier notice is obsolete.
                follower.withheld = None;
                follower.is_overdue = false;
                return true;
            }

            follower.withheld = Some(mem::take(message));
            if follower.is_unread {
                out.notices.has_delayed = true;
            } else {
                out.notices.prompt.push(self.id);
            }
            false
        });
    }

    fn release_notices(&mut self, out: &mut Outbox, mut is_due: impl FnMut(&mut Follower) -> bool) {
        for follower in self.notices.followers.values_mut() {
            if follower.withheld.is_some() && is_due(follower) {
                out.messages.extend(follower.withheld.take().map(|notice| (self.id, notice)));
                follower.is_overdue = false;
            }
            out.notices.has_delayed |= follower.withheld.is_some();
        }
    }
}

impl<W: FrameLog> RaftShard<W> {
    /// Records that a client reads from this follower, which must then learn of commits promptly.
    pub fn note_reader(&self, raft_group: RaftGroupId) {
        if let Some((group, ..)) = self.state.borrow_mut().group_mut(raft_group) {
            group.notices.reader_ticks_left = READER_TICKS;
        }
    }

    /// Waits without a waker: the commit loop polls its side loops after every step of a group.
    async fn until_notices(&self, are_due: impl Fn(&DueNotices) -> bool) {
        std::future::poll_fn(|_| match are_due(&self.state.borrow().out.notices) {
            true => std::task::Poll::Ready(()),
            false => std::task::Poll::Pending,
        })
        .await;
    }

    /// Notifies the followers with readers.
    pub(crate) async fn run_prompt_notice_loop(&self) -> Infallible {
        loop {
            self.until_notices(|due| !due.prompt.is_empty()).await;
            yield_once().await;

            let mut state = self.state.borrow_mut();
            while let Some(id) = state.out.notices.prompt.pop() {
                if let Some((group, out, _)) = state.group_mut(id) {
                    group.release_notices(out, |follower| !follower.is_unread);
                }
            }
            self.work.notify_one();
        }
    }

    /// Notifies the other followers, one to two delays after a commit that no append has followed.
    pub(crate) async fn run_delayed_notice_loop(&self) -> Infallible {
        let delay = self.state.borrow().options.commit_notice_delay;
        loop {
            self.until_notices(|due| due.has_delayed).await;
            sleep(delay).await;

            let state = &mut *self.state.borrow_mut();
            state.out.notices.has_delayed = false;
            for group in state.groups.values_mut().filter(|group| group.removed.is_none()) {
                group.release_notices(&mut state.out, |it| mem::replace(&mut it.is_overdue, true));
            }

            if !state.out.messages.is_empty() {
                self.work.notify_one();
            }
        }
    }
}
