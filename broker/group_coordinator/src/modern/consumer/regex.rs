//! Subscriptions by regular expression.
//!
//! The coordinator stores the topics that each expression matches. If they are missing or out of
//! date, it responds to a heartbeat with a query and changes nothing. The caller validates and
//! matches the expression, and repeats the heartbeat with the result.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::group::Context;
use crate::modern::operation::Operation;
use crate::modern::{
    Change, GroupHeartbeatRequest, JOIN_EPOCH, ModernGroup, RegexTopics, ResolvedRegex,
};

/// The query that must be answered before this heartbeat is handled, if any.
pub(in crate::modern) fn query(
    group: Option<&ModernGroup>,
    request: &GroupHeartbeatRequest,
    cx: &Context<'_>,
) -> Option<RegexTopics> {
    let stored = || Some(&group?.members.get(&request.member_id)?.subscription.regex);
    let regex = request.regex.as_ref().or_else(stored).filter(|regex| !regex.is_empty())?;
    // Permissions change without notice, so even a result for the current topics expires.
    let is_fresh = |(version, at_ms): &(i64, i64)| {
        *version == cx.topics_version
            && cx.clock.monotonic_ms - at_ms < cx.settings.regex_refresh_interval_ms
    };
    let is_resolved = group.and_then(|group| group.regex_checks.get(regex)).is_some_and(is_fresh);
    if is_resolved || request.matches.is_some() || request.member_epoch < JOIN_EPOCH {
        return None;
    }
    let topics = cx.metadata.topics().map(|topic| topic.name).collect();
    Some(RegexTopics { regex: regex.clone(), version: cx.topics_version, topics })
}

/// Stores the result of a query. Returns true if the matching topics changed.
pub(in crate::modern) fn store_matches(
    operation: &mut Operation<'_, '_>,
    member_id: &str,
    matches: Option<RegexTopics>,
) -> bool {
    let group = &*operation.group;
    let Some(RegexTopics { regex, version, topics }) = matches else { return false };
    let is_used = group.members.get(member_id).is_some_and(|it| it.subscription.regex == regex);
    let is_outdated = group.regex_checks.get(&regex).is_some_and(|(last, _)| *last > version);
    if !is_used || is_outdated {
        return false;
    }
    let topics: BTreeSet<Arc<str>> = topics.into_iter().collect();
    let is_changed = group.regexes.get(&regex).is_none_or(|stored| stored.topics != topics);
    let clock = operation.cx.clock;
    if is_changed {
        let resolved = ResolvedRegex { topics, version, timestamp_ms: clock.wall_ms };
        operation.write(Change::Regex(regex.clone(), Some(resolved)));
    }
    operation.group.regex_checks.insert(regex, (version, clock.monotonic_ms));
    is_changed
}
