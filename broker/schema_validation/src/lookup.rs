//! Finds out whether schema ids and GUIDs are registered, for the topics that validate them.
//!
//! The shard that leads `_schemas` responds, from its own copy of the registry's state. It loads
//! that on the first call and catches up on each later one, so validation costs nothing until it is
//! used, and works on nodes that do not serve the registry's REST API.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use cluster::{Change, ClusterShard, MetadataWriter, Method, PeerCall, Peers};
use context::Images;
use metadata::{FormatVersion, Image, LeaderEpoch, Offset, PartitionId};
use registry_log::{Guid, SchemaId, Store, TOPIC, read_batches};
use replica::{OffsetLookup, PartitionReader, Partitions, ReadLimits, ReadPart};
use runtime::sync::Semaphore;
use runtime::task::yield_if_needed;
use runtime::time::{Instant, timeout};
use serde::{Deserialize, Serialize};

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Parsed without yielding, unless one batch is larger.
const READ_BYTES_MAX: usize = 32 << 10;

/// A schema id, and the subjects under which it must be registered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SchemaQuery {
    /// The id or GUID.
    pub id: SchemaId,
    /// The name of the subject, or its prefix.
    pub subject: String,
    /// Whether `subject` is a prefix.
    pub is_prefix: bool,
}

/// Makes and serves the lookups.
pub(crate) struct SchemaLookup {
    /// The state of `_schemas` as far as this shard has read it.
    store: RefCell<Option<(PartitionId, Store)>>,
    /// Held while reading.
    lock: Semaphore,
    images: Images,
    partitions: Partitions,
    reader: Rc<PartitionReader>,
    lookups: Rc<OffsetLookup>,
    peers: Rc<Peers>,
    metadata_writer: Rc<MetadataWriter>,
}

/// The partition, and the fields of each [`SchemaQuery`] for an id.
#[derive(Serialize, Deserialize)]
struct FindSchemaIds(PartitionId, Vec<(i32, String, bool)>);

impl PeerCall for FindSchemaIds {
    const METHOD: Method = Method::FindSchemaIds;
    type Response = Option<Vec<bool>>;
}

/// The same for GUIDs. Needs format version 7.
#[derive(Serialize, Deserialize)]
struct FindSchemaGuids(PartitionId, Vec<([u8; 16], String, bool)>);

impl PeerCall for FindSchemaGuids {
    const METHOD: Method = Method::FindSchemaGuids;
    type Response = Option<Vec<bool>>;
}

impl SchemaLookup {
    pub fn new(cluster: &ClusterShard) -> Rc<SchemaLookup> {
        let (replicas, peers) = (&cluster.replicas, &cluster.peers);
        let lookup = Rc::new(SchemaLookup {
            store: RefCell::default(),
            lock: Semaphore::new(1),
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            reader: replicas.reader.clone(),
            lookups: replicas.lookups.clone(),
            peers: peers.clone(),
            metadata_writer: cluster.metadata_writer.clone(),
        });
        peers.register(&lookup, async |call: FindSchemaIds, lookup: Rc<SchemaLookup>| {
            lookup.look_up(call.0, &call.1, SchemaId::Number).await
        });
        peers.register(&lookup, async |call: FindSchemaGuids, lookup: Rc<SchemaLookup>| {
            lookup.look_up(call.0, &call.1, |bytes| SchemaId::Guid(Guid(bytes))).await
        });
        lookup
    }

    async fn look_up<T: Copy>(
        &self,
        partition: PartitionId,
        queries: &[(T, String, bool)],
        to_id: fn(T) -> SchemaId,
    ) -> Option<Vec<bool>> {
        let store = timeout(CALL_TIMEOUT, self.catch_up(partition)).await.ok()??;
        let is_registered = |(id, subject, is_prefix): &(T, String, bool)| {
            store.is_registered(to_id(*id), subject, *is_prefix)
        };
        Some(queries.iter().map(is_registered).collect())
    }

    /// Whether each id is registered, as of some moment during the call. `None` if that is unknown.
    pub async fn find(&self, queries: Vec<SchemaQuery>) -> Option<Vec<bool>> {
        let (image, count) = (self.images.current(), queries.len());
        let Some(topic) = image.topic(TOPIC) else {
            // The first registration creates the topic, and this image may be older than that.
            let exists =
                |it: &Image| Change { records: Vec::new(), response: it.topic(TOPIC).is_some() };
            let exists = timeout(CALL_TIMEOUT, self.metadata_writer.change_metadata(exists)).await;
            return (exists.ok()? == Ok(false)).then(|| vec![false; count]);
        };
        let placement = image.placement(topic, 0)?;
        let leader = self.peers.leader_of(&placement)?;
        let (mut ids, mut guids) = (Vec::new(), Vec::new());
        for SchemaQuery { id, subject, is_prefix } in &queries {
            match *id {
                SchemaId::Number(id) => ids.push((id, subject.clone(), *is_prefix)),
                SchemaId::Guid(Guid(guid)) => guids.push((guid, subject.clone(), *is_prefix)),
            }
        }
        let needed = if guids.is_empty() { FormatVersion::V4 } else { FormatVersion::V7 };
        if leader.node != image.node.0 && image.format_version() < needed {
            return None;
        }
        let (calls, mut found) = (&self.peers, [Vec::new(), Vec::new()]);
        if !ids.is_empty() {
            found[0] = calls.call(leader, FindSchemaIds(placement.id, ids), CALL_TIMEOUT).await??;
        }
        if !guids.is_empty() {
            found[1] =
                calls.call(leader, FindSchemaGuids(placement.id, guids), CALL_TIMEOUT).await??;
        }
        let [mut ids, mut guids] = found.map(Vec::into_iter);
        let in_order = queries.iter().map(|query| match query.id {
            SchemaId::Number(_) => ids.next(),
            SchemaId::Guid(_) => guids.next(),
        });
        in_order.collect()
    }

    /// A store with every registration that was acknowledged before the call.
    async fn catch_up(&self, id: PartitionId) -> Option<Store> {
        if !self.lookups.still_leads(id).await {
            return None;
        }
        let (start, end) = {
            let partition = self.partitions.get(id)?;
            let state = partition.state();
            state.accepts_batches().then(|| (state.log_start_offset(), state.high_watermark()))?
        };
        let _lock = self.lock.acquire(1).await;
        let known = self.store.borrow().clone();
        let known = known.filter(|(of, store)| *of == id && store.next_offset() >= start);
        let mut store = known.map_or_else(|| Store::starting_at(start), |(_, store)| store);
        while store.next_offset() < end {
            let offset = store.next_offset();
            read_batches(&mut store, &self.read(id, offset).await?, start, end).ok()?;
            if store.next_offset() == offset {
                return None;
            }
            // Saved at each step, so that a long load continues after a timeout.
            self.store.replace(Some((id, store.clone())));
            yield_if_needed().await;
        }
        Some(store)
    }

    /// Reads as a consumer does, which includes falling back on other replicas.
    async fn read(&self, partition: PartitionId, offset: i64) -> Option<Vec<u8>> {
        let part = ReadPart {
            slot: 0,
            partition,
            offset: Offset(offset),
            bytes_max: Some(READ_BYTES_MAX),
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            preferred: None,
        };
        let limits = ReadLimits {
            bytes_max: READ_BYTES_MAX,
            bytes_min: 0,
            read_committed: false,
            from_any_replica: false,
            deadline: Instant::now(),
        };
        let (_, read) = self.reader.read_parts(&[part], &limits).await.pop()?;
        Some(read.ok()?.records.concat())
    }
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;

    use super::*;

    fn encode(value: &impl Serialize) -> Vec<u8> {
        postcard::to_vec(value).unwrap()
    }

    #[test]
    fn the_bytes_of_the_calls_are_unchanged() {
        let partition = PartitionId { topic: TopicId([7; 16]), index: 0 };
        let call = FindSchemaIds(partition, vec![(3, "s".into(), true)]);
        assert_eq!(encode(&call), [&[7; 16][..], &[0, 1, 6, 1, b's', 1]].concat());
        let call = FindSchemaGuids(partition, vec![([9; 16], "s".into(), false)]);
        assert_eq!(encode(&call), [&[7; 16][..], &[0, 1], &[9; 16], &[1, b's', 0]].concat());
        assert_eq!(encode(&Some(vec![true, false])), [1, 2, 1, 0][..]);
    }
}
