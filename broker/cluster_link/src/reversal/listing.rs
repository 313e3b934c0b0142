//! Summaries of the batches of a partition, from its leader. Each site lists its own logs, so no
//! records cross the network.
//!
//! The call crosses nodes as postcard and the listing crosses clusters as text, so the fields of both
//! keep their order. It needs format version 9.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use cluster::{Method, PeerCall};
use futures_util::future::{LocalBoxFuture, join_all};
use metadata::{BatchSummary, FormatVersion, LeaderEpoch, Offset, PartitionId, RaftGroupId, Topic};
use protocol::link::BATCHES;
use record::{AbortFilter, Decompressor, mirrored};
use replica::{Read, ReadLimits, ReadPart};
use rpc::PeerId;
use runtime::task::yield_if_slice_used;
use runtime::time::Instant;
use serde::{Deserialize, Serialize};

use super::summary::{self, summarize};
use super::text::{Words, describe, id_text, malformed};
use crate::error::SourceError;
use crate::source::Pool;
use crate::{LinkError, LinkShard};

const CALL_TIMEOUT: Duration = Duration::from_secs(4);
/// The queries of one call or request.
pub(super) const QUERIES_MAX: usize = 256;
pub(super) const READ_BYTES_MAX: u32 = 1 << 20;
/// So many fit into a string of the protocol.
const BATCHES_MAX: usize = 256;

/// Asks for the batch at `offset`, or the last stable one if that is earlier, and those after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Query {
    pub partition: PartitionId,
    pub offset: i64,
    pub bytes_max: u32,
}

/// A part of a log, as a `read_committed` consumer gets it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Listing {
    pub(super) start: i64,
    pub(super) stable: i64,
    pub(super) end: i64,
    /// `batches` has every batch with records in `from..next`.
    pub(super) from: i64,
    pub(super) next: i64,
    pub(super) is_read_only: bool,
    pub(super) batches: Vec<BatchSummary>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ListingCall {
    /// If set, the ends must be final: this reversal has stopped the producers on every replica.
    reversal: Option<u64>,
    queries: Vec<Query>,
}

impl PeerCall for ListingCall {
    const METHOD: Method = Method::LinkListing;
    /// One entry per query; `None` if it cannot be served now.
    type Response = Vec<Option<Listing>>;
}

impl ListingCall {
    pub(crate) async fn serve(self, shard: Rc<LinkShard>) -> Vec<Option<Listing>> {
        let (mut confirmed, mut listings) = (BTreeMap::new(), Vec::new());
        for query in &self.queries {
            listings.push(self.list(&shard, query, &mut confirmed).await);
            yield_if_slice_used().await;
        }
        listings
    }

    /// `confirmed` says for each group whether this shard has proved during the call that it leads.
    async fn list(
        &self,
        shard: &LinkShard,
        query: &Query,
        confirmed: &mut BTreeMap<RaftGroupId, bool>,
    ) -> Option<Listing> {
        let id = query.partition;
        // The group, start and stable offset, and whether the partition is read-only.
        let led = || {
            let (partition, image) = (shard.partitions.get(id)?, shard.images.current());
            let state = partition.state();
            let is_read_only = state.config().read_only;
            let is_stopped = is_read_only
                && image.links.reversal_of(id.topic) == self.reversal
                && state.log_end_offset() == state.high_watermark();
            (state.accepts_batches() && (is_stopped || self.reversal.is_none())).then(|| {
                (state.group(), state.earliest_offset(), state.last_stable_offset(), is_read_only)
            })
        };
        let (group, ..) = led()?;
        let leads = match (confirmed.get(&group), self.reversal) {
            (Some(leads), _) => *leads,
            // No later leader with older metadata can accept a producer's batch after this.
            (None, Some(_)) => shard.leadership.write_metadata_barrier(group).await.is_some(),
            (None, None) => shard.lookups.still_leads(id).await,
        };
        confirmed.insert(group, leads);
        let (_, start, stable, is_read_only) = led().filter(|now| leads && now.0 == group)?;
        let from = query.offset.min(stable - 1).max(start);
        let read = read(shard, id, from, query.bytes_max.min(READ_BYTES_MAX) as usize).await?;
        Listing::of(&read, start, from, is_read_only).await
    }
}

async fn read(shard: &LinkShard, id: PartitionId, from: i64, bytes_max: usize) -> Option<Read> {
    let part = ReadPart {
        slot: 0,
        partition: id,
        offset: Offset(from),
        bytes_max: Some(bytes_max),
        current_leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        preferred: None,
    };
    let limits = ReadLimits {
        bytes_max,
        bytes_min: 0,
        read_committed: true,
        from_any_replica: false,
        deadline: Instant::now(),
    };
    shard.reader.read_parts(&[part], &limits).await.pop()?.1.ok()
}

impl Listing {
    async fn of(read: &Read, start: i64, from: i64, is_read_only: bool) -> Option<Listing> {
        let (stable, end) = (read.last_stable_offset.0, read.high_watermark.0);
        let mut listing =
            Listing { start, stable, end, from, next: from, is_read_only, batches: Vec::new() };
        let aborted = read.aborted.iter().map(|it| (it.producer_id, it.first_offset));
        let (mut filter, mut decompressor) = (AbortFilter::new(aborted), Decompressor::default());
        for batch in read.records.iter().flat_map(|it| record::batches(it)).take(BATCHES_MAX) {
            let batch = batch.ok()?;
            let (header, is_visible) = (&batch.header, filter.is_visible(&batch));
            listing.next = header.next_offset();
            if !mirrored::is_gap(header, batch.bytes()) {
                listing.batches.push(summarize(&batch, is_visible, &mut decompressor));
            }
            yield_if_slice_used().await;
        }
        if listing.next == from {
            if read.outcome.has_more() {
                return None;
            }
            listing.next = stable.max(from);
        }
        Some(listing)
    }

    fn parse(text: &str) -> Option<Listing> {
        let mut words = Words::of(text, ' ');
        Some(Listing {
            start: words.offset()?,
            stable: words.offset()?,
            end: words.offset()?,
            from: words.offset()?,
            next: words.offset()?,
            is_read_only: words.parse()?,
            batches: words.0.map(summary::parse).collect::<Option<_>>()?,
        })
    }
}

impl fmt::Display for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Listing { start, stable, end, from, next, is_read_only, batches } = self;
        write!(f, "{start} {stable} {end} {from} {next} {is_read_only}")?;
        batches.iter().try_for_each(|it| write!(f, " {}", summary::to_text(it)))
    }
}

/// Asks this cluster's leaders, for at most [`QUERIES_MAX`] partitions.
pub(super) async fn list_here(
    shard: &LinkShard,
    queries: &[Query],
    reversal: Option<u64>,
) -> Vec<Option<Listing>> {
    let (image, mut by_leader) = (shard.images.current(), BTreeMap::<PeerId, Vec<usize>>::new());
    for (at, query) in queries.iter().enumerate() {
        let placement = image.placement_by_id(query.partition);
        if let Some(leader) = placement.and_then(|it| shard.peers.leader_of(&it)) {
            by_leader.entry(leader).or_default().push(at);
        }
    }
    let ask = |(leader, places): (PeerId, Vec<usize>)| async move {
        let call =
            ListingCall { reversal, queries: places.iter().map(|at| queries[*at]).collect() };
        let response = shard.peers.call(leader, call, CALL_TIMEOUT).await;
        places.into_iter().zip(response.unwrap_or_default())
    };
    let mut listings = vec![None; queries.len()];
    for (at, listing) in join_all(by_leader.into_iter().map(ask)).await.into_iter().flatten() {
        listings[at] = listing;
    }
    listings
}

/// Asks the source, for at most [`QUERIES_MAX`] partitions.
pub(super) async fn list_in_source(
    pool: &Pool,
    queries: &[Query],
) -> Result<Vec<Option<Listing>>, SourceError> {
    let key = |Query { partition, offset, bytes_max }: &Query| {
        format!("{} {} {offset} {bytes_max}", id_text(partition.topic), partition.index)
    };
    let entries = describe(pool, BATCHES, queries.iter().map(key).collect()).await?;
    if entries.len() != queries.len() {
        return Err(malformed());
    }
    let parse = |text| Listing::parse(text).ok_or_else(malformed);
    entries.iter().map(|entry| entry.value.as_deref().map(parse).transpose()).collect()
}

/// The value for each key of a request for [`BATCHES`]. A topic that the client may not read is
/// treated like one that does not exist.
///
/// # Errors
/// The keys are invalid, or too many.
pub fn describe_batches<'a>(
    shard: &'a LinkShard,
    keys: Vec<&'a str>,
    may_read: &'a dyn Fn(&Topic) -> bool,
) -> LocalBoxFuture<'a, Result<Vec<Option<String>>, LinkError>> {
    Box::pin(async move {
        let image = shard.images.current();
        if image.format_version() < FormatVersion::V9 {
            return Err(LinkError::FormatVersion9);
        }
        let parse = |key: &&str| {
            let mut words = Words::of(key, ' ');
            let partition = PartitionId { topic: words.topic_id()?, index: words.parse()? };
            Some(Query { partition, offset: words.offset()?, bytes_max: words.parse()? })
        };
        let queries: Option<Vec<Query>> = keys.iter().take(QUERIES_MAX).map(parse).collect();
        let queries = queries.filter(|_| keys.len() <= QUERIES_MAX).ok_or_else(|| {
            let form = "TOPIC_ID PARTITION OFFSET BYTES";
            LinkError::Invalid(format!("give at most {QUERIES_MAX} keys of the form {form}"))
        })?;
        let is_permitted =
            |it: &Query| image.topic_by_id(it.partition.topic).is_some_and(|it| may_read(it));
        let are_permitted: Vec<bool> = queries.iter().map(is_permitted).collect();
        let permitted = queries.iter().zip(&are_permitted).filter(|(_, is)| **is);
        let permitted: Vec<Query> = permitted.map(|(query, _)| *query).collect();
        let mut listings = list_here(shard, &permitted, None).await.into_iter();
        let value = |is: bool| Some(is.then(|| listings.next())???.to_string());
        Ok(are_permitted.into_iter().map(value).collect())
    })
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;

    use super::*;

    #[test]
    fn the_call_and_the_listing_keep_their_bytes_and_text() {
        let partition = PartitionId { topic: TopicId([9; 16]), index: 1 };
        let queries = vec![Query { partition, offset: 2, bytes_max: 3 }];
        let call = postcard::to_vec(&ListingCall { reversal: Some(7), queries }).unwrap();
        assert_eq!(call, [&[1, 7, 1][..], &[9; 16], &[2, 4, 3]].concat());
        let text = "1 5 6 2 4 true 2:3:77:true:false:true:1:8:0:9";
        let listing = Listing::parse(text).unwrap();
        assert_eq!(listing.to_string(), text);
        let bytes = postcard::to_vec(&listing).unwrap();
        assert_eq!(bytes, [2, 10, 12, 4, 8, 1, 1, 4, 6, 77, 1, 0, 1, 1, 1, 8, 0, 9]);
        for invalid in ["", "1 5 6 2 -4 true", "1 5 6 2 4 true 2:3", &text[..text.len() - 2]] {
            assert_eq!(Listing::parse(invalid), None);
        }
    }
}
