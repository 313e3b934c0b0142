//! An instance's requests to its group. They block, on a thread that is none of the gateway's
//! workers, because a join lasts as long as the slowest member takes.
//!
//! An instance makes one such call at a time, so its commits arrive in the order of their offsets.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bounded_regex::TopicRegex;
use client::{Client, Member, TopicOffsets};
use metadata::Image;
use tokio::time::Instant;

use super::bodies::unprocessable;
use super::instance::Instance;
use super::partitions::Key;
use super::state::{Subscription, illegal_state};
use crate::error::Result;
use crate::user::User;

/// Also the interval of automatic commits.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
pub(super) const TOPICS_MAX: usize = 1_000;
const REJOIN_PAUSE: Duration = Duration::from_millis(50);

/// What an instance keeps between its calls.
pub(super) struct Membership {
    member: Member,
    /// The pattern, and the metadata that it was last matched against.
    matched: (String, Weak<Image>),
}

impl Membership {
    pub fn new(group: &str) -> Membership {
        Membership { member: Member::new(group, &[]), matched: (String::new(), Weak::new()) }
    }
}

/// One call.
pub(super) struct GroupCall<'a> {
    pub instance: &'a Instance,
    pub user: &'a User,
    pub membership: &'a mut Membership,
    pub client: Client,
}

/// The topics that match a pattern and that the user may read, sorted. Blocks.
pub(super) fn matching_topics(user: &User, image: &Image, pattern: &str) -> Result<Vec<String>> {
    let invalid = |error| unprocessable(format!("topic_pattern cannot be used: {error}"));
    let (mut regex, mut topics) = (TopicRegex::compile(pattern).map_err(invalid)?, Vec::new());
    for topic in image.visible_topics().filter(|it| !it.internal && user.may_read(&it.name)) {
        if regex.is_match(&topic.name).map_err(invalid)? {
            topics.push(topic.name.to_string());
        }
    }
    if topics.len() > TOPICS_MAX {
        return Err(unprocessable(format!("topic_pattern matches more than {TOPICS_MAX} topics")));
    }
    topics.sort();
    Ok(topics)
}

impl GroupCall<'_> {
    /// Commits, sends a heartbeat or joins, as is due. Returns the time until the next call.
    pub fn maintain(&mut self) -> Result<Duration> {
        // These failures must not cost the instance its membership.
        let matched = self.match_pattern();
        let committed = self.auto_commit();
        let pause = self.keep_membership()?;
        matched.and(committed).map(|()| pause)
    }

    /// Commits the offsets that the client has named.
    pub fn commit(
        &mut self,
        offsets: &TopicOffsets,
        metadata: &BTreeMap<Key, String>,
    ) -> Result<()> {
        if !self.try_commit(offsets, metadata, true)? {
            return Err(illegal_state(
                "nothing was committed, because the group is rebalancing or this instance is not \
                 one of its members; poll, and commit again",
            ));
        }
        Ok(())
    }

    /// Commits the positions after all responses so far.
    pub fn commit_positions(&mut self) -> Result<()> {
        let offsets = self.instance.current_state(self.user)?.partitions.to_commit(false);
        self.commit(&offsets, &BTreeMap::new())
    }

    pub fn committed(&mut self) -> Result<BTreeMap<Key, (i64, String)>> {
        Ok(self.membership.member.committed(&mut self.client)?)
    }

    /// Gives up all partitions. If the commit or the leave fails, records are only read again.
    pub fn leave(&mut self) {
        if self.user.is_logged_in() {
            let _ = self.auto_commit();
        }
        self.instance.state().unsubscribe();
        let _ = self.membership.member.leave(&mut self.client);
        *self.membership = Membership::new(&self.instance.group);
    }

    fn keep_membership(&mut self) -> Result<Duration> {
        if !self.instance.state().is_member() {
            return Ok(HEARTBEAT_INTERVAL);
        }
        if self.instance.state().rebalancing_since.is_none() {
            if self.membership.member.heartbeat(&mut self.client)? {
                return Ok(HEARTBEAT_INTERVAL);
            }
            self.instance.state().begin_rebalance(Instant::now());
        }
        if !self.instance.state().may_join(Instant::now()) {
            return Ok(REJOIN_PAUSE);
        }
        // The caller reports a lasting failure, and the group must not wait for this member.
        let _ = self.auto_commit();
        let topics = self.instance.state().topics.clone();
        self.membership.member.subscribe(&topics);
        let Some(assigned) = self.membership.member.join(&mut self.client)? else {
            return Ok(REJOIN_PAUSE);
        };
        let mut state = self.instance.state();
        state.partitions.assign(assigned, true);
        if state.topics != topics {
            return Ok(REJOIN_PAUSE);
        }
        (state.rebalancing_since, state.failure) = (None, None);
        Ok(HEARTBEAT_INTERVAL)
    }

    fn match_pattern(&mut self) -> Result<()> {
        let subscription = self.instance.state().subscription.clone();
        let Subscription::Pattern(pattern) = &subscription else { return Ok(()) };
        let (image, matched) = (self.user.image()?, &mut self.membership.matched);
        if matched.0 == *pattern && matched.1.ptr_eq(&Arc::downgrade(&image)) {
            return Ok(());
        }
        let topics = matching_topics(self.user, &image, pattern)?;
        *matched = (pattern.clone(), Arc::downgrade(&image));
        let mut state = self.instance.state();
        match state.subscription == subscription {
            true => state.subscribe(subscription, topics, Instant::now()),
            false => Ok(()),
        }
    }

    fn auto_commit(&mut self) -> Result<()> {
        if !self.instance.settings.auto_commits {
            return Ok(());
        }
        let offsets = self.instance.current_state(self.user)?.partitions.to_commit(true);
        self.try_commit(&offsets, &BTreeMap::new(), false).map(drop)
    }

    /// Returns false if the group does not accept this member's commits now.
    fn try_commit(
        &mut self,
        offsets: &TopicOffsets,
        metadata: &BTreeMap<Key, String>,
        is_by_client: bool,
    ) -> Result<bool> {
        if offsets.is_empty() {
            return Ok(true);
        }
        let member = &mut self.membership.member;
        let is_committed = member.commit_with_metadata(&mut self.client, offsets, metadata)?;
        let mut state = self.instance.state();
        if is_committed {
            state.partitions.record_commit(offsets, is_by_client);
        } else if state.is_member() {
            state.begin_rebalance(Instant::now());
        }
        Ok(is_committed)
    }
}
