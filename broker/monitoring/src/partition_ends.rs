//! The call that asks a shard for the ends of its partitions, and for the timestamps of the records
//! that groups consume next.
//!
//! It crosses nodes as postcard, so its variants and fields keep their order.

use std::rc::Rc;
use std::time::Duration;

use cluster::{Extended, Method, PeerCall};
use metadata::PartitionId;
use runtime::task::yield_if_slice_used;
use runtime::time::Instant;
use serde::{Deserialize, Serialize};

use crate::MonitorShard;
use crate::record_time::Lookup;

/// Asks about positions in partitions of one shard.
#[derive(Serialize, Deserialize)]
pub(crate) struct PartitionEnds {
    pub(crate) positions: Vec<(PartitionId, i64)>,
    /// After this time, only timestamps that need no disk access are looked up.
    pub(crate) read_ms_max: u32,
}

/// What follows a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PartitionEnd {
    pub(crate) high_watermark: i64,
    pub(crate) next: Next,
}

/// The first record at or after a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Next {
    /// At most transaction markers follow.
    Nothing,
    Record {
        timestamp: i64,
    },
    /// It could not be read in time.
    Unknown,
}

impl PeerCall for PartitionEnds {
    const METHOD: Method = Method::PartitionEnds;
    /// One entry per position; `None` if the shard has no replica of the partition. The extension
    /// has the earliest offset for each.
    type Response = Extended<Vec<Option<PartitionEnd>>, Vec<i64>>;
}

impl PartitionEnds {
    pub(crate) async fn serve(self, shard: Rc<MonitorShard>) -> <Self as PeerCall>::Response {
        let deadline = Instant::now() + Duration::from_millis(self.read_ms_max.into());
        let mut lookup = Lookup::new(&shard, deadline);
        let mut ends = Vec::with_capacity(self.positions.len());
        let mut starts = Vec::with_capacity(self.positions.len());
        for (id, offset) in self.positions {
            let partition = shard.partitions.get(id);
            starts.push(partition.as_ref().map_or(0, |it| it.state().earliest_offset()));
            ends.push(match partition {
                None => None,
                Some(partition) => {
                    let high_watermark = partition.state().high_watermark();
                    let next = lookup.next_record(&partition, offset).await;
                    Some(PartitionEnd { high_watermark, next })
                }
            });
            yield_if_slice_used().await;
        }
        Extended(ends, Some(starts))
    }
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;

    use super::*;

    #[test]
    fn the_call_and_its_response_keep_their_bytes() {
        let id = PartitionId { topic: TopicId([9; 16]), index: 1 };
        let call = PartitionEnds { positions: vec![(id, 2)], read_ms_max: 3 };
        assert_eq!(postcard::to_vec(&call).unwrap(), [&[1][..], &[9; 16], &[2, 4, 3]].concat());
        let end = |next| Some(PartitionEnd { high_watermark: 5, next });
        let ends =
            vec![None, end(Next::Nothing), end(Next::Record { timestamp: 7 }), end(Next::Unknown)];
        assert_eq!(postcard::to_vec(&ends).unwrap(), [4, 0, 1, 10, 0, 1, 10, 1, 14, 1, 10, 2]);
    }
}
