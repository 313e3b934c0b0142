//! Searches remote segments by timestamp. The list of segments and their indexes narrow a search
//! to one block, so it usually costs two requests.

use std::rc::Rc;
use std::time::Duration;

use context::Images;
use local_store::log::first_record;
use remote_log::{Block, RemoteSegment};
use replica::{FoundOffset, LookupError, Partition, timestamp};
use runtime::task;
use runtime::time::timeout;

use crate::cache::{Miss, Need, RETRY_AFTER};
use crate::loader::Loader;
use crate::state::RemoteState;
use crate::store::Store;

/// A full cache gets room without a load ending.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Searches the remote segments of a shard.
pub(crate) struct TimestampSearch {
    pub images: Images,
    pub store: Rc<Store>,
    pub loader: Rc<Loader>,
}

impl TimestampSearch {
    /// Completes the lookup of a timestamp, or of [`timestamp::MAX`], that found `local`. The local
    /// search comes first, so that records which leave the local log meanwhile are found here.
    pub async fn find_timestamp(
        &self,
        partition: &Partition,
        wanted: i64,
        local: Option<FoundOffset>,
    ) -> Result<Option<FoundOffset>, LookupError> {
        let at_least = match wanted {
            timestamp::MAX => {
                let state = partition.state();
                let segments = state.remote().into_iter().flat_map(|remote| remote.segments());
                let cold = segments.take_while(|it| it.name.base_offset < state.log_start_offset());
                let floor = local.map_or(0, |found| found.timestamp);
                cold.map(|segment| segment.max_timestamp).fold(floor, i64::max)
            }
            _ => wanted,
        };
        let limit = self.images.settings().remote.list_offsets_timeout;
        let found = timeout(limit, self.search(partition, at_least)).await;
        let found = found.map_err(|_| LookupError::TimedOut)?.map_err(|_| LookupError::Storage)?;
        Ok(found.or(local))
    }

    /// The first record with at least this timestamp in the segments that are not wholly local.
    async fn search(
        &self,
        partition: &Partition,
        at_least: i64,
    ) -> Result<Option<FoundOffset>, Miss> {
        let mut from = 0;
        loop {
            let (segment, start) = {
                let state = partition.state();
                let segments =
                    state.remote().into_iter().flat_map(|remote| remote.segments_from(from));
                let mut cold =
                    segments.take_while(|it| it.name.base_offset < state.log_start_offset());
                let segment = cold.find(|segment| segment.max_timestamp >= at_least);
                let is_cold = state.earliest_offset() < state.log_start_offset();
                (segment.copied().filter(|_| is_cold), state.earliest_offset())
            };
            let Some(segment) = segment else { return Ok(None) };
            if let Some(found) = self.search_segment(partition, &segment, at_least, start).await? {
                return Ok(Some(found));
            }
            from = segment.name.end_offset;
        }
    }

    async fn search_segment(
        &self,
        partition: &Partition,
        segment: &RemoteSegment,
        at_least: i64,
        start: i64,
    ) -> Result<Option<FoundOffset>, Miss> {
        let id = partition.id;
        let index = self.wait_for(|| self.loader.index(id, segment, Need::Awaited)).await?;
        let fits = move |timestamp, offset| timestamp >= at_least && offset >= start;
        let blocks = index.block_of(start)..index.blocks.len();
        // What a rebuild could not read may match. What the upload has recorded as lost is passed.
        let may_match =
            |it: &Block| it.max_timestamp >= at_least || it.is_lost() && index.is_rebuilt;
        for nth in blocks.filter(|nth| may_match(&index.blocks[*nth])) {
            let block =
                self.wait_for(|| self.loader.block(id, &index, nth, Need::Awaited, 1).value).await;
            let block = block.inspect_err(|_| self.loader.doubt(id, &index))?;
            let batches = record::batches(&block).map_while(Result::ok);
            for batch in batches.filter(|batch| batch.header.max_timestamp >= at_least) {
                if let Ok(Some(hit)) = first_record(block.slice_ref(batch.bytes()), fits).await {
                    return Ok(Some(hit.into()));
                }
                task::yield_if_needed().await;
            }
        }
        Ok(None)
    }

    /// Polls the cache until the entry is loaded. Gives up while the store fails, or a request
    /// for many partitions would wait for a timeout in each.
    pub async fn wait_for<T>(&self, poll: impl Fn() -> Result<T, Miss>) -> Result<T, Miss> {
        loop {
            match poll() {
                Err(Miss::Pending) if !self.store.health.has_just_failed(RETRY_AFTER) => {
                    let _ = timeout(POLL_INTERVAL, self.loader.caches.loaded.notified()).await;
                }
                outcome => return outcome,
            }
        }
    }
}
