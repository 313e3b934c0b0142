//! Describes, resets and deletes the offsets of a share group for an operator.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{LocalBoxFuture, join_all};
use metadata::{PartitionId, TopicId};
use runtime::time::{Instant, sleep};
use share_coordinator::{Request, Response, ShareError, Summary};

use crate::leader_call::{call_share_coordinator, retained_offsets};
use crate::persistence::RETRY_PAUSE;
use crate::{SHARE_STATE_TOPIC, ShareGroupError, ShareShard, partition_id, partition_key};

/// Maximum concurrent lookups of high watermarks for one request.
const LOOKUPS_MAX: usize = 100;

/// The position of a share group in one partition.
#[derive(Clone, Copy, Debug)]
pub struct Position {
    pub id: PartitionId,
    pub leader_epoch: i32,
    pub start_offset: i64,
    /// The unfinished offsets that the log still has; `None` if the leader did not respond.
    pub lag: Option<i64>,
}

impl ShareShard {
    /// Whether any share group has stored state.
    pub fn has_state(&self) -> bool {
        self.images.current().topic(SHARE_STATE_TOPIC).is_some()
    }

    /// The group's positions in the `wanted` partitions that it has fetched, ordered by id.
    pub async fn describe_offsets(
        self: &Rc<Self>,
        group_id: &str,
        wanted: impl Fn(PartitionId) -> bool,
    ) -> Result<Vec<Position>, ShareGroupError> {
        let request = Request::Describe { group_id: group_id.to_owned() };
        let Some(Response::Summaries(mut summaries)) = self.administer(request).await? else {
            return Ok(Vec::new());
        };
        summaries.retain(|summary| wanted(partition_id(summary.partition)));
        let position = async |summary: &Summary| {
            let Summary { leader_epoch, start_offset, delivery_complete_count, .. } = *summary;
            let id = partition_id(summary.partition);
            let finished = start_offset + delivery_complete_count;
            let retained = retained_offsets(self, id).await;
            let lag = retained.map(|it| (it.end - finished.max(it.start)).max(0));
            Position { id, leader_epoch, start_offset, lag }
        };
        let mut positions = Vec::with_capacity(summaries.len());
        for chunk in summaries.chunks(LOOKUPS_MAX) {
            positions.extend(join_all(chunk.iter().map(position)).await);
        }
        Ok(positions)
    }

    /// Sets start offsets. The caller has checked that the group is empty.
    pub async fn reset_offsets(
        self: &Rc<Self>,
        group_id: &str,
        offsets: impl IntoIterator<Item = (PartitionId, i64)>,
    ) -> Result<(), ShareGroupError> {
        let offsets = offsets.into_iter().map(|(id, offset)| (partition_key(id), offset)).collect();
        self.administer(Request::Reset { group_id: group_id.to_owned(), offsets }).await.map(drop)
    }

    /// Deletes the state of these topics, or of all, and returns the topics that had state. The
    /// caller has checked that the group is empty.
    pub async fn delete_offsets(
        self: &Rc<Self>,
        group_id: &str,
        topics: Option<Vec<TopicId>>,
    ) -> Result<Vec<TopicId>, ShareGroupError> {
        let topic_ids = topics.map(|topics| topics.into_iter().map(|topic| topic.0).collect());
        match self.administer(Request::Delete { group_id: group_id.to_owned(), topic_ids }).await? {
            Some(Response::Deleted(topics)) => Ok(topics.into_iter().map(TopicId).collect()),
            _ => Ok(Vec::new()),
        }
    }

    /// Retries while the coordinator is starting or moving. `None` if the state topic is missing.
    fn administer(
        self: &Rc<Self>,
        request: Request,
    ) -> LocalBoxFuture<'_, Result<Option<Response>, ShareGroupError>> {
        Box::pin(async move {
            let deadline = Instant::now() + Duration::from_millis(self.config.write_timeout_ms);
            loop {
                match call_share_coordinator(self, request.clone()).await {
                    Ok(response) => return Ok(Some(response)),
                    Err(ShareError::Uninitialized) => return Ok(None),
                    Err(_) if Instant::now() < deadline => sleep(RETRY_PAUSE).await,
                    Err(_) => return Err(ShareGroupError::CoordinatorNotAvailable),
                }
            }
        })
    }
}
