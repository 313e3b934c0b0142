//! Checks that the keys and values of a batch start with the id of a registered schema, for topics
//! with `confluent.key.schema.validation` or `confluent.value.schema.validation`.
//!
//! Lives on: the shard that owns the partition. Only confirmed ids are cached. For any other id the
//! batch waits, holding its partition's append lock, while the leader of `_schemas` is asked. So an
//! id is accepted as soon as its registration is acknowledged, and batches keep their order.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use config::{SubjectNameStrategy, TopicConfig};
use metadata::TopicId;
use record::{BatchRejection, BatchView, Records};
use runtime::collections::HashMap;
use runtime::time::Instant;

use crate::append_error::AppendError;
use crate::shard::ReplicaShard;

/// An id is confirmed again after this time, so that a permanent deletion takes effect.
const CACHE_TTL: Duration = Duration::from_secs(10);
/// The cache is cleared at this size.
const CACHED_IDS_MAX: usize = 65_536;
/// The ids of one lookup. A batch with more needs several.
const LOOKUP_IDS_MAX: usize = 1_000;

/// A schema id, and the subjects under which it must be registered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaQuery {
    /// The id.
    pub id: i32,
    /// The name of the subject, or its prefix.
    pub subject: String,
    /// Whether `subject` is a prefix.
    pub is_prefix: bool,
}

/// A record that fails the check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the {} of record {index} {}", if *is_key { "key" } else { "value" }, fault(*id))]
pub struct InvalidSchemaId {
    /// The position of the record in its batch.
    pub index: i32,
    is_key: bool,
    id: Option<i32>,
}

fn fault(id: Option<i32>) -> String {
    match id {
        None => "does not start with a schema id, which the topic requires".to_owned(),
        Some(id) => format!("has schema id {id}, which is not registered for the topic"),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Usage {
    topic: TopicId,
    is_key: bool,
    /// The strategy, as a number.
    strategy: u8,
    id: i32,
}

/// The ids of a batch that need a lookup, each with the index of its first record.
pub(crate) struct Unconfirmed(BTreeMap<Usage, (i32, SubjectNameStrategy)>);

/// The ids that were confirmed, and when.
#[derive(Default)]
pub(crate) struct SchemaIdCache(RefCell<HashMap<Usage, Instant>>);

/// Checks a valid batch against the cache. Null keys and values pass.
pub(crate) fn check_schema_ids(
    shard: &ReplicaShard,
    topic: TopicId,
    config: &TopicConfig,
    batch: &[u8],
) -> Result<Option<Unconfirmed>, AppendError> {
    let batch = BatchView::parse(batch).map_err(BatchRejection::Corrupt)?;
    let codec = batch.header.attributes.codec().map_err(BatchRejection::Corrupt)?;
    let mut scratch = shard.scratch.borrow_mut();
    let plain = scratch.decompressor().decompress(codec, batch.records_bytes());
    let records = Records::new(&batch.header, plain.map_err(BatchRejection::Undecodable)?);
    let (cache, now) = (shard.schema_ids.0.borrow(), Instant::now());
    let (mut unconfirmed, mut previous) = (BTreeMap::new(), [None; 2]);
    // Validation has parsed every record.
    for (index, record) in (0..).zip(records.map_while(Result::ok)) {
        let fields = [(config.key_schema, record.key), (config.value_schema, record.value)];
        for ((field, is_key), previous) in fields.into_iter().zip([true, false]).zip(&mut previous)
        {
            let (Some(strategy), Some(bytes)) = field else { continue };
            let &[0, a, b, c, d, ..] = bytes else {
                return Err(InvalidSchemaId { index, is_key, id: None }.into());
            };
            let id = i32::from_be_bytes([a, b, c, d]);
            let usage = Usage { topic, is_key, strategy: strategy as u8, id };
            if previous.replace(id) != Some(id)
                && cache.get(&usage).is_none_or(|confirmed| now - *confirmed >= CACHE_TTL)
                && unconfirmed.len() < LOOKUP_IDS_MAX
            {
                unconfirmed.entry(usage).or_insert((index, strategy));
            }
        }
    }
    Ok((!unconfirmed.is_empty()).then_some(Unconfirmed(unconfirmed)))
}

/// Looks the ids up and caches those that are registered. While `_schemas` is unavailable, ids that
/// were confirmed earlier stay valid.
pub(crate) async fn confirm_schema_ids(
    shard: &Rc<ReplicaShard>,
    Unconfirmed(usages): Unconfirmed,
) -> Result<(), AppendError> {
    let image = shard.image();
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
    let found = shard.events().find_schema_ids(queries).await;
    let mut cache = shard.schema_ids.0.borrow_mut();
    let was_confirmed = || usages.keys().all(|usage| cache.contains_key(usage));
    let found = found.or_else(|| was_confirmed().then(|| vec![true; usages.len()]));
    let found = found.ok_or(AppendError::SchemasUnavailable)?;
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
