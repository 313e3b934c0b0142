//! Checks that the keys and values of a batch have the id or GUID of a registered schema, for topics
//! with `confluent.key.schema.validation` or `confluent.value.schema.validation`.
//!
//! Lives on: the shard that owns the partition. Only confirmed ids are cached. For any other id the
//! batch waits, holding its partition's append lock, while the leader of `_schemas` is asked. So an
//! id is accepted as soon as its registration is acknowledged, and batches keep their order.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use cluster::ClusterShard;
use config::{SubjectNameStrategy, TopicConfig};
use context::Images;
use metadata::TopicId;
use record::{BatchRejection, BatchView, Decompressor, Records};
use registry_log::{Framed, SchemaId};
use replica::{AppendCheck, AppendError, BatchScan, BatchScanner, PendingCheck, ValidRecords};
use runtime::collections::HashMap;
use runtime::time::Instant;

use crate::lookup::{SchemaLookup, SchemaQuery};

/// An id is confirmed again after this time, so that a permanent deletion takes effect.
const CACHE_TTL: Duration = Duration::from_secs(10);
/// The cache is cleared at this size.
const CACHED_IDS_MAX: usize = 65_536;
/// The ids of one lookup. A batch with more needs several.
const LOOKUP_IDS_MAX: usize = 1_000;
const UNAVAILABLE: &str =
    "unable to check the schema ids, because the topic _schemas is unavailable";

/// A record that fails the check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the {} of record {index} {}", if *is_key { "key" } else { "value" }, fault(*id))]
struct InvalidSchemaId {
    /// The position of the record in its batch.
    index: i32,
    is_key: bool,
    id: Option<SchemaId>,
}

impl From<InvalidSchemaId> for AppendError {
    fn from(invalid: InvalidSchemaId) -> AppendError {
        AppendError::InvalidRecord { index: invalid.index, reason: invalid.to_string().into() }
    }
}

fn fault(id: Option<SchemaId>) -> String {
    match id {
        None => {
            "does not start with a schema id, which the topic requires, and has none in a header"
                .to_owned()
        }
        Some(id) => format!("has schema id {id}, which is not registered for the topic"),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Usage {
    topic: TopicId,
    is_key: bool,
    /// The strategy, as a number.
    strategy: u8,
    id: SchemaId,
}

/// The ids of a batch that need a lookup, each with the index of its first record.
type Unconfirmed = BTreeMap<Usage, (i32, SubjectNameStrategy)>;

/// A schema id in a batch, and the first record that has it.
#[derive(Clone, Copy)]
struct SchemaUse {
    index: i32,
    is_key: bool,
    strategy: SubjectNameStrategy,
    id: SchemaId,
}

/// Checks the batches of this shard's partitions against the schema registry.
pub struct SchemaValidator {
    /// The ids that were confirmed, and when.
    confirmed: RefCell<HashMap<Usage, Instant>>,
    images: Images,
    lookup: Rc<SchemaLookup>,
}

impl SchemaValidator {
    /// Also serves the lookups of other shards and nodes. The caller wires it as the append check.
    pub fn new(cluster: &ClusterShard) -> Rc<SchemaValidator> {
        let (images, lookup) = (cluster.replicas.images.clone(), SchemaLookup::new(cluster));
        Rc::new(SchemaValidator { confirmed: RefCell::default(), images, lookup })
    }

    /// Looks the ids up and caches those that are registered. While `_schemas` is unavailable, ids that
    /// were confirmed earlier stay valid.
    async fn confirm(self: Rc<Self>, usages: Unconfirmed) -> Result<(), AppendError> {
        let image = self.images.current();
        let query = |(usage, (_, strategy)): (&Usage, &(i32, SubjectNameStrategy))| {
            let topic = &image.topic_by_id(usage.topic).ok_or(AppendError::UnknownPartition)?.name;
            // The broker does not parse schemas, so any record name is accepted.
            let (subject, is_prefix) = match strategy {
                SubjectNameStrategy::TopicName if usage.is_key => (format!("{topic}-key"), false),
                SubjectNameStrategy::TopicName => (format!("{topic}-value"), false),
                SubjectNameStrategy::TopicRecordName => (format!("{topic}-"), true),
                SubjectNameStrategy::RecordName => (String::new(), true),
            };
            Ok(SchemaQuery { id: usage.id, subject, is_prefix })
        };
        let queries = usages.iter().map(query).collect::<Result<_, AppendError>>()?;
        let found = self.lookup.find(queries).await;
        let mut cache = self.confirmed.borrow_mut();
        let was_confirmed = || usages.keys().all(|usage| cache.contains_key(usage));
        let found = found.or_else(|| was_confirmed().then(|| vec![true; usages.len()]));
        let found = found.ok_or(AppendError::CheckUnavailable(UNAVAILABLE))?;
        if cache.len() >= CACHED_IDS_MAX {
            cache.clear();
        }
        let mut invalid = Vec::new();
        for ((usage, (index, _)), is_registered) in usages.into_iter().zip(found) {
            if is_registered {
                cache.insert(usage, Instant::now());
            } else {
                cache.remove(&usage);
                invalid.push(InvalidSchemaId { index, is_key: usage.is_key, id: Some(usage.id) });
            }
        }
        invalid.into_iter().min_by_key(|it| it.index).map_or(Ok(()), |first| Err(first.into()))
    }
}

impl AppendCheck for SchemaValidator {
    /// Checks a valid batch against the cache. Null keys and values pass.
    fn check(
        self: Rc<Self>,
        topic: TopicId,
        config: &TopicConfig,
        records: ValidRecords<'_>,
    ) -> Result<Option<PendingCheck>, AppendError> {
        let (cache, now) = (self.confirmed.borrow(), Instant::now());
        let mut unconfirmed = Unconfirmed::new();
        let check = |SchemaUse { index, is_key, strategy, id }: SchemaUse| {
            let usage = Usage { topic, is_key, strategy: strategy as u8, id };
            if unconfirmed.len() < LOOKUP_IDS_MAX
                && cache.get(&usage).is_none_or(|confirmed| now - *confirmed >= CACHE_TTL)
            {
                unconfirmed.entry(usage).or_insert((index, strategy));
            }
        };
        match records {
            ValidRecords::Scanned(scan) => {
                let uses: &Vec<SchemaUse> = scan.downcast_ref().expect("`scan_uses` made it");
                uses.iter().copied().for_each(check);
            }
            ValidRecords::Bytes(batch, decompressor) => {
                visit_uses(config, batch, decompressor, check)?;
            }
        }
        drop(cache);
        Ok((!unconfirmed.is_empty()).then(|| Box::pin(self.confirm(unconfirmed)) as PendingCheck))
    }

    fn scanner(&self) -> BatchScanner {
        scan_uses
    }
}

/// The distinct ids of a valid batch that the topic requires to be registered; on any thread.
fn scan_uses(
    config: &TopicConfig,
    batch: &[u8],
    decompressor: &mut Decompressor,
) -> Result<BatchScan, AppendError> {
    let (mut uses, mut seen) = (Vec::<SchemaUse>::new(), BTreeSet::new());
    let keep = |used: SchemaUse| uses.extend(seen.insert((used.is_key, used.id)).then_some(used));
    visit_uses(config, batch, decompressor, keep)?;
    Ok(Box::new(uses))
}

/// Visits each id that differs from that of the previous record.
fn visit_uses(
    config: &TopicConfig,
    batch: &[u8],
    decompressor: &mut Decompressor,
    mut visit: impl FnMut(SchemaUse),
) -> Result<(), AppendError> {
    let batch = BatchView::parse(batch).map_err(BatchRejection::Corrupt)?;
    let codec = batch.header.attributes.codec().map_err(BatchRejection::Corrupt)?;
    let plain = decompressor.decompress(codec, batch.records_bytes());
    let records = Records::new(&batch.header, plain.map_err(BatchRejection::Undecodable)?);
    let mut previous = [None; 2];
    // Validation has parsed every record.
    for (index, record) in (0..).zip(records.map_while(Result::ok)) {
        let fields = [(config.key_schema, record.key), (config.value_schema, record.value)];
        for ((field, is_key), previous) in fields.into_iter().zip([true, false]).zip(&mut previous)
        {
            let (Some(strategy), Some(bytes)) = field else { continue };
            let header = Framed::header(is_key, record.headers.map(|it| (it.key, it.value)));
            let Some(Framed { id, .. }) = Framed::parse(header, bytes) else {
                return Err(InvalidSchemaId { index, is_key, id: None }.into());
            };
            if previous.replace(id) != Some(id) {
                visit(SchemaUse { index, is_key, strategy, id });
            }
        }
    }
    Ok(())
}
