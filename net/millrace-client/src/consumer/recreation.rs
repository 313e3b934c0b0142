//! Keeps the offsets of a deleted topic away from a new topic of the same name.

use protocol::ErrorCode as Code;

use super::buffer::Buffer;
use super::cursor::{Cursors, Fetching};
use super::locator::reset_start;
use crate::context::Context;
use crate::{Error, Event, TopicPartition};

/// Returns the partitions whose cursors belong to a deleted topic and are not revoked yet.
pub(super) fn find_outdated(cx: &Context, cursors: &mut Cursors) -> Vec<TopicPartition> {
    let mut outdated = Vec::new();
    for (&partition, cursor) in &mut cursors.all {
        if cx.metadata.is_former(partition.topic, cursor.topic_id) {
            cursors.progress.abandon(partition, cursor);
            outdated.extend((!cursor.is_revoked).then_some(partition));
        } else {
            cursor.topic_id = cx.metadata.id(partition.topic);
        }
    }
    outdated
}

/// Continues an assigned partition in the new topic as the options say, or stops it. A paused one
/// stays outdated until it is resumed.
pub(super) fn restart(
    cx: &mut Context,
    partition: TopicPartition,
    cursors: &mut Cursors,
    buffer: &mut Buffer,
) {
    let Ok(cursor) = cursors.get(partition) else { return };
    if cursor.is_paused {
        _ = cursors.discard(partition);
        return;
    }
    if cursor.fetching == Fetching::Stopped {
        return;
    }
    let (topic_id, cause) =
        (cx.metadata.id(partition.topic), Error::broker(Code::InconsistentTopicId));
    match (cursor.position, cursor.fetching, reset_start(cx)) {
        (None, Fetching::Locating(start), _) => cursors.set(partition, topic_id, start),
        (_, _, Some(start)) => {
            cursors.set(partition, topic_id, start);
            cx.events.push_notice(Event::PositionReset { partition, cause });
        }
        (_, _, None) => {
            if let Ok(cursor) = cursors.discard(partition) {
                buffer.stop(partition, cursor, cause);
            }
        }
    }
}
