//! Logs the membership changes and rebalances of groups.

use context::excerpt;
use group_coordinator::{GroupChange, Notice};

pub(crate) fn log(notice: Notice) {
    let message = match notice.change {
        GroupChange::RebalanceStarted => "group rebalance started",
        GroupChange::MembersChanged => "group membership changed",
        GroupChange::RebalanceCompleted => "group rebalance completed",
        GroupChange::Emptied => "group is empty",
        GroupChange::Deleted => "group deleted",
    };
    tracing::info!(
        group_id = excerpt(&notice.group_id),
        group_type = notice.group_type.name(),
        epoch = notice.epoch,
        members = notice.members,
        reason = notice.trigger.reason,
        member_id = notice.trigger.member_id.as_deref().map(excerpt),
        "{message}"
    );
}
