//! Compares the group offsets of the two sites for the report. The link's syncs change them.
//!
//! Lives on: the shard that received the request, which calls the shard of each coordinator. The
//! call needs format version 12, and crosses nodes as postcard, so its fields keep their order.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Method, PeerCall};
use context::excerpt;
use group_coordinator::GroupCoordinator;
use groups::OFFSETS_TOPIC;
use metadata::{Image, PartitionId, TopicId};
use protocol::ErrorCode;
use runtime::task::yield_if_slice_used;
use serde::{Deserialize, Serialize};

use super::differences::Differences;
use super::offset_removal::StaleOffsets;
use super::survey::Pair;
use crate::error::SourceError;
use crate::promotion::not_drained;
use crate::source::{Pool, read_groups};
use crate::{LinkError, LinkShard};

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// A page is complete once it has about this size.
const PAGE_BYTES: usize = 64 << 10;
const OFFSET_BYTES: usize = 32;

/// Groups with their offsets, by id.
type Page = Vec<(String, Vec<(PartitionId, i64)>)>;
/// Each group's offsets here and in the source.
type Offsets = BTreeMap<String, BTreeMap<PartitionId, [Option<i64>; 2]>>;

/// Asks a partition of the offsets topic for the groups that follow `after`.
#[derive(Serialize, Deserialize)]
pub(crate) struct OffsetsCall {
    coordinator: i32,
    after: Option<String>,
}

impl PeerCall for OffsetsCall {
    const METHOD: Method = Method::LinkOffsets;
    /// Empty after the last group; `None` if the coordinator is not loaded on this shard.
    type Response = Option<Page>;
}

impl OffsetsCall {
    pub(crate) async fn serve(self, shard: Rc<LinkShard>) -> Option<Page> {
        let image = shard.images.current();
        shard.groups.inspect_partition(self.coordinator, |it| self.read_page(it, &image))
    }

    fn read_page(&self, coordinator: &GroupCoordinator, image: &Image) -> Page {
        let (mut page, mut bytes) = (Page::new(), 0);
        let mut next = coordinator.next_group(self.after.as_deref());
        while let Some(group) = next.filter(|_| bytes < PAGE_BYTES) {
            let (mut offsets, mut last) = (Vec::new(), None::<Arc<str>>);
            while let Some(name) = coordinator.next_topic(&group.id, last.as_deref()) {
                let Some(topic) = image.topic(last.insert(name)) else { continue };
                for (index, it) in coordinator.commits(&group.id, &topic.name, topic.id.0) {
                    offsets.push((PartitionId { topic: topic.id, index }, it.offset));
                }
            }
            bytes += group.id.len() + OFFSET_BYTES * (1 + offsets.len());
            page.push((group.id.to_string(), offsets));
            next = coordinator.next_group(Some(&group.id));
        }
        page
    }
}

/// Adds the offsets that differ. Those that only advance come last, since nearly all do.
/// Returns those that the reversal must remove.
pub(super) async fn compare_offsets(
    shard: &LinkShard,
    pool: &Pool,
    pairs: &[Pair],
    differences: &mut Differences,
) -> Result<StaleOffsets, LinkError> {
    let mut stale = StaleOffsets::new();
    if pool.source.settings.groups.is_empty() {
        return Ok(stale);
    }
    let pairs: BTreeMap<_, _> = pairs.iter().map(|it| (it.ours.id, it)).collect();
    let unavailable = || not_drained("a group coordinator of this cluster is not available");
    let mut all = read_here(shard, pool, &pairs).await.ok_or_else(unavailable)?;
    let sees_all = add_source(pool, &pairs, &mut all).await?;
    for advances in [false, true] {
        for (group, offsets) in &all {
            for (id, &[here, source]) in offsets {
                if here != source && (source > here) == advances {
                    let pair = pairs[&id.topic];
                    let name = format!("{} {}-{}", excerpt(group), pair.ours.name, id.index);
                    let is_only_here = source.is_none() && !pair.needs_replacement();
                    differences.add("offset", &name, [here, source], is_only_here && !sees_all);
                    if is_only_here && sees_all {
                        stale.entry(group.clone()).or_default().push(*id);
                    }
                }
                yield_if_slice_used().await;
            }
        }
    }
    Ok(stale)
}

async fn read_here(
    shard: &LinkShard,
    pool: &Pool,
    pairs: &BTreeMap<TopicId, &Pair>,
) -> Option<Offsets> {
    let (image, mut all) = (shard.images.current(), Offsets::new());
    for placement in (0..).map_while(|index| image.placement(image.topic(OFFSETS_TOPIC)?, index)) {
        let (leader, mut after) = (shard.peers.leader_of(&placement)?, None);
        loop {
            let call = OffsetsCall { coordinator: placement.id.index, after };
            let page = shard.peers.call(leader, call, CALL_TIMEOUT).await??;
            let Some((last, _)) = page.last() else { break };
            after = Some(last.clone());
            for (group, mut offsets) in page {
                offsets.retain(|(id, offset)| pairs.contains_key(&id.topic) && *offset >= 0);
                if pool.source.settings.groups.matches(&group) {
                    let offsets = offsets.into_iter().map(|(id, it)| (id, [Some(it), None]));
                    all.insert(group, offsets.collect());
                }
                yield_if_slice_used().await;
            }
        }
    }
    Some(all)
}

/// Returns false if the source hides some group from the link's user.
async fn add_source(
    pool: &Pool,
    pairs: &BTreeMap<TopicId, &Pair>,
    all: &mut Offsets,
) -> Result<bool, LinkError> {
    // Renews the list of brokers.
    pool.topics(Some(&[])).await?;
    let mirrors = pairs.iter().map(|(id, it)| (it.theirs.name.clone(), *id)).collect();
    // A listing does not prove that a group is gone; only its coordinator does.
    let ours = all.iter().filter(|(_, offsets)| !offsets.is_empty()).map(|(id, _)| id.as_str());
    let known = pool.source.settings.groups.names().chain(ours).map(str::to_owned).collect();
    let read = read_groups(pool, &mirrors, known, false).await;
    let denied = ErrorCode::GroupAuthorizationFailed.code();
    let is_failure =
        |it: &&SourceError| !matches!(it, SourceError::Rejected { code, .. } if *code == denied);
    read.errors.iter().find(is_failure).map_or(Ok(()), |error| Err(not_drained(error)))?;
    for (id, group) in read.found {
        let offsets = all.entry(id).or_default();
        for it in group.offsets {
            offsets.entry(it.partition).or_default()[1] = Some(it.offset);
        }
        yield_if_slice_used().await;
    }
    Ok(read.errors.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_call_and_its_response_keep_their_bytes() {
        let call = OffsetsCall { coordinator: 3, after: Some("g".into()) };
        assert_eq!(postcard::to_vec(&call).unwrap(), b"\x06\x01\x01g");
        let partition = PartitionId { topic: TopicId([9; 16]), index: 1 };
        let page: Page = vec![("h".into(), vec![(partition, 4)])];
        let expected = [&b"\x01\x01\x01h\x01"[..], &[9; 16], &[2, 8]].concat();
        assert_eq!(postcard::to_vec(&Some(page)).unwrap(), expected);
    }
}
