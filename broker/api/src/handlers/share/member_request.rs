//! The steps that ShareFetch and ShareAcknowledge have in common: identifying the member,
//! authorizing partitions and applying acknowledgements.

use std::collections::BTreeMap;
use std::fmt::Display;

use protocol::{ErrorCode, StrBytes, Uuid};
use share::{Member, partition_key};
use share_coordinator::{AcknowledgeError, Acknowledgements, PartitionKey};

use crate::error_codes::KafkaCode;
use crate::handlers::leader_hints::LeaderHints;
use crate::request_context::{
    Authorized, MetadataView, Operation, Partition, RequestContext, ShareGroup, TopicError,
};

/// The length of a UUID, as in Kafka.
const MEMBER_ID_CHARS_MAX: usize = 36;

/// An error code with its message.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub error: ErrorCode,
    pub message: String,
}

impl Failure {
    pub fn new(error: ErrorCode, message: &str) -> Failure {
        Failure { error, message: message.to_owned() }
    }

    pub fn unsupported() -> Failure {
        let message = "Share groups need format version 3; finalize the upgrade.";
        Failure::new(ErrorCode::UnsupportedVersion, message)
    }

    /// The values of a response's error code and error message.
    pub fn fields(self) -> (i16, Option<StrBytes>) {
        (self.error.code(), Some(StrBytes::from_string(self.message)))
    }
}

impl<E: KafkaCode + Display> From<E> for Failure {
    fn from(error: E) -> Failure {
        Failure { error: error.code(), message: error.to_string() }
    }
}

pub(super) fn share_group<'a>(
    ctx: &'a RequestContext,
    operation: Operation,
    group_id: &str,
) -> Result<Authorized<ShareGroup<'a>>, Failure> {
    if !ctx.has_share_groups() {
        return Err(Failure::unsupported());
    }
    ctx.share_group(operation, group_id).map_err(|it| Failure::new(it.code(), it.message()))
}

pub(super) fn identify<'a>(
    ctx: &'a RequestContext,
    group_id: Option<&str>,
    member_id: Option<&str>,
) -> Result<(Authorized<ShareGroup<'a>>, Member), Failure> {
    let invalid = |message| Failure::new(ErrorCode::InvalidRequest, message);
    let group_id = group_id.ok_or_else(|| invalid("Invalid group id in the request."))?;
    let group = share_group(ctx, Operation::Read, group_id)?;
    let member_id = member_id.filter(|id| (1..=MEMBER_ID_CHARS_MAX).contains(&id.chars().count()));
    let member =
        group.member(member_id.ok_or_else(|| invalid("Invalid member id in the request."))?);
    Ok((group, member))
}

pub(super) fn key(topic_id: Uuid, index: i32) -> PartitionKey {
    PartitionKey { topic_id: topic_id.into_bytes(), index }
}

pub(super) fn readable(
    view: &MetadataView<'_>,
    key: PartitionKey,
) -> Result<Authorized<Partition>, TopicError> {
    let topic = view.topic_by_id(Operation::Read, Uuid::from_bytes(key.topic_id))?;
    topic.partition(key.index).ok_or(TopicError::UnknownName)
}

/// The id and epoch of the partition's leader if the error calls for them (KIP-951), else zeros.
pub(super) fn leader_hint<'a>(
    hints: &mut LeaderHints<'a>,
    view: &'a MetadataView<'a>,
    key: PartitionKey,
    code: i16,
) -> (i32, i32) {
    let error = ErrorCode::NotLeaderOrFollower;
    if code != error.code() {
        return (0, 0);
    }
    let topic = || view.topic_by_id(Operation::Read, Uuid::from_bytes(key.topic_id)).ok();
    hints.hint(topic, key.index, error).map_or((-1, -1), |it| (it.leader_id, it.leader_epoch))
}

/// Groups a response's partitions by topic.
pub(super) fn by_topic<P>(partitions: BTreeMap<PartitionKey, P>) -> Vec<(Uuid, Vec<P>)> {
    let mut topics: Vec<(Uuid, Vec<P>)> = Vec::new();
    for (key, partition) in partitions {
        match topics.last_mut() {
            Some((id, partitions)) if *id.as_bytes() == key.topic_id => partitions.push(partition),
            _ => topics.push((Uuid::from_bytes(key.topic_id), vec![partition])),
        }
    }
    topics
}

/// The validated acknowledgements of one request.
#[derive(Default)]
pub(super) struct Acknowledged(BTreeMap<PartitionKey, Result<Acknowledgements, AcknowledgeError>>);

impl Acknowledged {
    /// Adds a partition's batches: first offset, last offset and types.
    pub fn add<'a>(
        &mut self,
        key: PartitionKey,
        mut batches: impl Iterator<Item = (i64, i64, &'a [i8])>,
        may_renew: bool,
    ) {
        let entry = self.0.entry(key).or_insert_with(|| Ok(Acknowledgements::default()));
        if let Ok(all) = entry
            && let Err(error) =
                batches.try_for_each(|(first, last, types)| all.push(first, last, types, may_renew))
        {
            *entry = Err(error);
        }
    }

    /// Applies the acknowledgements when first polled, and returns each partition's result.
    pub async fn apply(
        self,
        ctx: &RequestContext,
        group: &ShareGroup<'_>,
        member: &Member,
    ) -> BTreeMap<PartitionKey, Result<(), Failure>> {
        let (view, mut results, mut parts) = (ctx.metadata(), BTreeMap::new(), Vec::new());
        for (key, acknowledgements) in self.0 {
            let result = match (readable(&view, key), acknowledgements) {
                (Err(error), _) => Err(error.into()),
                (_, Err(error)) => Err(error.into()),
                (Ok(_), Ok(acknowledgements)) if acknowledgements.is_empty() => Ok(()),
                (Ok(partition), Ok(acknowledgements)) => {
                    parts.push((partition, acknowledgements));
                    continue;
                }
            };
            results.insert(key, result);
        }
        drop(view);
        for (id, result) in group.acknowledge(member, parts).await {
            results.insert(partition_key(id), result.map_err(Failure::from));
        }
        results
    }
}
