//! What a shard knows about the source of one mirror partition that it leads.
//!
//! Nothing here is stored. The position of a partition belongs to the fetcher that it is assigned
//! to, and ends with the assignment.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use metadata::{LeaderEpoch, Mirror, Offset, PartitionId};
use record::BatchHeader;
use replica::{MirroredAppender, PartitionReader, ReadLimits, ReadOutcome, ReadPart};
use runtime::time::Instant;

use super::position::Position;
use crate::error::Divergence;
use crate::source::Leader;

/// A source must stay shorter than its mirror for this long to count as truncated, because a
/// deposed leader also reports an old end.
const TRUNCATION_CONFIRMED_AFTER: Duration = Duration::from_secs(15);
/// How long a position waits for a last batch that is only in the object store. A failing store
/// must not stop the link.
const COLD_READ_WAIT_MAX: Duration = Duration::from_secs(10);

pub(crate) struct Cursor {
    pub id: PartitionId,
    pub mirror: Arc<Mirror>,
    /// The source's leader, and the number of this assignment. `None` until metadata is read again.
    pub(super) assignment: Cell<Option<(Leader, u64)>>,
    /// The source's high watermark at the last fetch.
    pub source_end: Cell<Option<i64>>,
    /// A fetch under the current assignment has shown that the source continues the mirror.
    pub is_verified: Cell<bool>,
    /// When the mirror last had everything, or when this shard became its leader.
    pub caught_up_at: Cell<Instant>,
    /// Why the partition is not being copied.
    pub error: RefCell<Option<String>>,
    /// Set until the failure is in the metadata.
    pub(super) divergence: Cell<Option<Divergence>>,
    /// Since when the position has waited for the object store.
    pub(super) loading_since: Cell<Option<Instant>>,
    short_since: Cell<Option<Instant>>,
}

impl Cursor {
    pub(super) fn new(id: PartitionId, mirror: Arc<Mirror>) -> Cursor {
        Cursor {
            id,
            mirror,
            assignment: Cell::new(None),
            source_end: Cell::new(None),
            is_verified: Cell::new(false),
            caught_up_at: Cell::new(Instant::now()),
            error: RefCell::new(None),
            divergence: Cell::new(None),
            loading_since: Cell::new(None),
            short_since: Cell::new(None),
        }
    }

    /// Records a successful fetch, after which the mirror will end at `end`.
    pub(super) fn fetched(&self, end: i64, source_end: i64) {
        self.source_end.set(Some(source_end));
        self.is_verified.set(true);
        self.short_since.set(None);
        if end >= source_end {
            self.caught_up_at.set(Instant::now());
        }
    }

    pub(super) fn diverged(&self, divergence: Divergence) {
        if let Divergence::Truncated { .. } = divergence {
            let since = self.short_since.get().unwrap_or_else(Instant::now);
            self.short_since.set(Some(since));
            if since.elapsed() < TRUNCATION_CONFIRMED_AFTER {
                return;
            }
        }
        self.divergence.set(Some(divergence));
    }

    /// Reads the position from the partition's log; `None` while it has uncommitted batches, or
    /// while its last batch is being loaded from the object store.
    pub(super) async fn read_position(
        &self,
        mirrored: &MirroredAppender,
        reader: &Rc<PartitionReader>,
    ) -> Result<Option<Position>, String> {
        let log = mirrored.position(self.id).map_err(|e| e.to_string())?;
        if log.high_watermark < log.log_end {
            return Ok(None);
        }
        let mut last = None;
        if log.log_start < log.log_end {
            let part = ReadPart {
                slot: 0,
                partition: self.id,
                offset: Offset(log.log_end - 1),
                bytes_max: Some(1),
                current_leader_epoch: LeaderEpoch::NONE,
                last_fetched_epoch: LeaderEpoch::NONE,
                preferred: None,
            };
            let limits = ReadLimits {
                bytes_max: 1,
                bytes_min: 0,
                read_committed: false,
                from_any_replica: false,
                deadline: Instant::now(),
            };
            for (_, read) in reader.read_parts(&[part], &limits).await {
                let read = read.map_err(|e| format!("cannot read the mirror's last batch: {e}"))?;
                let since = self.loading_since.take().unwrap_or_else(Instant::now);
                let is_loading = read.outcome == ReadOutcome::Loading;
                if is_loading && since.elapsed() < COLD_READ_WAIT_MAX {
                    self.loading_since.set(Some(since));
                    return Ok(None);
                }
                if is_loading {
                    // The target is the name under which the line was released.
                    tracing::warn!(
                        target: "cluster_link::copy::cursor",
                        topic = self.mirror.source_name,
                        partition = self.id.index,
                        "the object store did not return the mirror's last batch; continuing \
                         without comparing it with the source's"
                    );
                }
                last = read.records.first().and_then(|it| BatchHeader::parse_prefix(it).ok());
            }
        }
        Ok(Some(Position::new(log.log_start, log.log_end, last)))
    }
}
