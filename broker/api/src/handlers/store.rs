//! The operator's commands for the object store, through the config resource of `protocol::store`.
//!
//! They can delete records of any topic, so every change needs ALTER on the cluster.

use std::rc::Rc;
use std::time::Duration;

use context::Sharded;
use metadata::{Image, TopicId};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::{DescribeConfigsResponse, IncrementalAlterConfigsResponse};
use protocol::store::{
    BACKUP, BackupMode, CATALOG, CHECKED_SINCE, CHECKED_WITHIN, CLEAN, CONFIRM, CREDENTIAL,
    DELETED, DELETION, DeletedBackup, ERASE, FORCE, KEY_FINGERPRINT, LIVE, ListedDeletion,
    ListedPoint, OBJECT, OBJECTS_MAX, OPERATION, PARTITION, POINT, PURGE, PartitionBackup,
    RESOURCE_TYPE, RestorePoint, SECRETS, STEWARD, StoredSecrets, TOPIC, TopicDeletion, USERS,
    UploadLoss, WHOLE, WITHIN, topic_of,
};
use protocol::{ErrorCode, Uuid};
use security::Operation;
use tiering::{
    AuditRequest, BackupStatus, CatalogWriter, CustodyError, Destination, ManifestDemand,
    SecretsState, StoredPoints, backup_statuses, confirm_store, end_uploads_of_deleted,
    purge_deleted_topic, purge_partitions, remove_unknown_objects, request_uploads, restore_points,
    stored_secrets, unknown_objects, write_catalogs,
};

use super::access::outcome::{ApiError, Outcome, fields, invalid, wire};
use super::access::scram;
use crate::error_codes::KafkaCode;
use crate::request_context::RequestContext;

impl KafkaCode for CustodyError {
    fn code(&self) -> ErrorCode {
        match self {
            CustodyError::Store(_) | CustodyError::Unwritable(_) => ErrorCode::KafkaStorageError,
            CustodyError::Metadata | CustodyError::NotSteward => ErrorCode::NotController,
            CustodyError::Purging(_) => ErrorCode::RequestTimedOut,
            CustodyError::Groups => ErrorCode::CoordinatorNotAvailable,
            CustodyError::Superseded(_)
            | CustodyError::StoreIsOlder(_)
            | CustodyError::NotAdmitted
            | CustodyError::Format
            | CustodyError::Remains(_)
            | CustodyError::Unused => ErrorCode::PolicyViolation,
        }
    }
}

impl From<CustodyError> for ApiError {
    fn from(error: CustodyError) -> ApiError {
        ApiError::new(error.code(), error.to_string())
    }
}

/// Lists the unknown objects that this node has found, the backups of the partitions it leads, or the
/// store's restore points or the state of its secrets.
pub async fn describe(
    ctx: &RequestContext,
    requested: &DescribeConfigsResource,
) -> DescribeConfigsResponse {
    let found: Outcome<_> = match ctx.cluster(Operation::DescribeConfigs) {
        Ok(cluster) if requested.resource_name.as_str() == DELETION => {
            Ok(deletions(&cluster.image()))
        }
        Ok(cluster) => entries(&cluster.shard().router().service(), requested).await,
        Err(denied) => Err(denied.into()),
    };
    let entry = |(key, value): &(&str, String)| {
        DescribeConfigsResourceResult::default().with_name(wire(key)).with_value(Some(wire(value)))
    };
    let (code, message) = fields(&found);
    let result = DescribeConfigsResult::default()
        .with_resource_type(RESOURCE_TYPE)
        .with_error_code(code)
        .with_error_message(message)
        .with_configs(found.iter().flatten().map(entry).collect());
    DescribeConfigsResponse::default().with_results(vec![result])
}

async fn entries(
    catalog: &Rc<CatalogWriter>,
    requested: &DescribeConfigsResource,
) -> Outcome<Vec<(&'static str, String)>> {
    match requested.resource_name.as_str() {
        BACKUP => Ok(backups(catalog, audit_request(requested)?).await),
        POINT => {
            let since_ms =
                key_values(requested, CHECKED_SINCE).next().map_or(Ok(0), str::parse::<i64>);
            let since_ms = since_ms.map_err(|_| invalid("A time is a number of milliseconds."))?;
            let topics = key_values(requested, TOPIC).map(str::to_owned).collect();
            Ok(points(restore_points(catalog, since_ms, topics).await?))
        }
        SECRETS => {
            let stored = stored_secrets(catalog).await.map(|state| match state {
                SecretsState::Absent => StoredSecrets::Absent,
                SecretsState::Current => StoredSecrets::Current,
                SecretsState::Stale(written_ms) => StoredSecrets::Stale(written_ms),
                SecretsState::OtherKey => StoredSecrets::OtherKey,
            });
            Ok(Vec::from_iter(stored.map(|it| (SECRETS, it.to_string()))))
        }
        _ => {
            let mut dirs = unknown_objects(catalog).await;
            if let Some(topic) = key_values(requested, TOPIC).next() {
                dirs.retain(|dir| topic_of(dir) == Some(topic));
            }
            Ok(dirs.into_iter().take(OBJECTS_MAX).map(|dir| (OBJECT, dir)).collect())
        }
    }
}

fn deletions(image: &Image) -> Vec<(&'static str, String)> {
    let entry = |id: TopicId, name: &str, loss: Option<String>| {
        let deletion = TopicDeletion { topic: name.to_owned(), id: Uuid::from_bytes(id.0), loss };
        (DELETION, deletion.to_string())
    };
    let waiting = image.deleting_topics().take(OBJECTS_MAX).map(|it| entry(it.id, &it.name, None));
    let losses = image.deletion_losses.iter();
    waiting
        .chain(losses.map(|it| entry(it.topic, &it.name, Some(it.description.clone()))))
        .collect()
}

fn points(stored: StoredPoints) -> Vec<(&'static str, String)> {
    let unchecked = stored.unchecked.iter().map(|it| {
        RestorePoint { time_ms: it.time_ms, is_requested: it.is_requested, is_complete: false }
            .to_string()
    });
    let checked = stored.checked.into_iter().map(|it| {
        ListedPoint::lacking(it.name.time_ms, it.name.is_requested, it.pending, it.lost).to_string()
    });
    let all = Vec::from_iter(unchecked.chain(checked));
    let points = all.into_iter().rev().take(OBJECTS_MAX).rev().map(|text| (POINT, text));
    let deleted = stored.deleted.into_iter().map(|(topic, deleted_ms, loss)| {
        let expiry_ms = deleted_ms.checked_add(stored.retention_ms);
        (
            DELETED,
            ListedDeletion::new(DeletedBackup { topic, deleted_ms, expiry_ms }, loss).to_string(),
        )
    });
    points.chain(deleted).collect()
}

/// What follows `prefix` in the requested keys.
fn key_values<'a>(
    requested: &'a DescribeConfigsResource,
    prefix: &'static str,
) -> impl Iterator<Item = &'a str> {
    let keys = requested.configuration_keys.iter().flatten();
    keys.filter_map(move |key| key.as_str().strip_prefix(prefix))
}

fn audit_request(requested: &DescribeConfigsResource) -> Outcome<Option<AuditRequest>> {
    let Some(text) = key_values(requested, CHECKED_WITHIN).next() else { return Ok(None) };
    let age_ms =
        text.parse().map_err(|_| invalid("The age of a check is a number of milliseconds."))?;
    let topics = key_values(requested, TOPIC).map(str::to_owned).collect();
    Ok(Some(AuditRequest { age_max: Duration::from_millis(age_ms), topics }))
}

async fn backups(
    catalog: &Rc<CatalogWriter>,
    audit: Option<AuditRequest>,
) -> Vec<(&'static str, String)> {
    let partition = |status: BackupStatus| {
        let uploaded_end = status.lost.first().map(|it| it.start).or(status.upload_end);
        let loss = status.upload_end.zip(status.lost.last()).map(|(upload_end, last)| UploadLoss {
            offsets: status.lost_offsets(),
            upload_end,
            trim_offset: status.may_trim.then_some(last.end),
        });
        let BackupStatus { topic, index, destination, stable_end, end, age_ms, .. } = status;
        let mode = match destination {
            Destination::None => BackupMode::None,
            Destination::Tier => BackupMode::Tiered,
            Destination::Backup => BackupMode::Backup,
        };
        let backup = PartitionBackup { topic, index, mode, uploaded_end, stable_end, end, age_ms };
        (PARTITION, loss.map_or_else(|| backup.to_string(), |loss| format!("{backup} {loss}")))
    };
    let key = catalog.key_fingerprint().map(|it| (KEY_FINGERPRINT, it));
    backup_statuses(catalog, audit).await.into_iter().map(partition).chain(key).collect()
}

/// Performs one of the operations of `protocol::store`.
pub async fn alter(
    ctx: &RequestContext,
    requested: &AlterConfigsResource,
    validate_only: bool,
) -> IncrementalAlterConfigsResponse {
    let (code, message) = fields(&perform(ctx, requested, validate_only).await);
    let response = AlterConfigsResourceResponse::default()
        .with_resource_type(RESOURCE_TYPE)
        .with_error_code(code)
        .with_error_message(message);
    IncrementalAlterConfigsResponse::default().with_responses(vec![response])
}

async fn perform(
    ctx: &RequestContext,
    requested: &AlterConfigsResource,
    validate_only: bool,
) -> Outcome {
    let cluster = ctx.cluster(Operation::Alter)?;
    if validate_only || requested.configs.len() > OBJECTS_MAX {
        let limit = format!("has at most {OBJECTS_MAX} arguments and cannot be validated alone");
        return Err(invalid(format!("An operation on the object store {limit}.")));
    }
    let values = |key: &'static str| {
        let given = requested.configs.iter().filter(move |it| it.name.as_str() == key);
        given.filter_map(|it| it.value.as_deref())
    };
    let catalog = cluster.shard().router().service();
    match values(OPERATION).next() {
        Some(CONFIRM) => Ok(confirm_store(&catalog, values(FORCE).any(|it| it == "true")).await?),
        Some(CLEAN) => {
            Ok(remove_unknown_objects(&catalog, values(OBJECT).map(str::to_owned).collect())
                .await?)
        }
        Some(BACKUP) => {
            let ends: Option<Vec<_>> = values(PARTITION).map(parse_end).collect();
            let ends = ends.ok_or_else(|| invalid("A partition is TOPIC INDEX OFFSET."))?;
            Ok(request_uploads(&catalog, ends).await?)
        }
        Some(CATALOG) => {
            let demand = match values(POINT).next() {
                None => ManifestDemand::Checked,
                Some(WHOLE) => ManifestDemand::Whole,
                Some(_) => ManifestDemand::Requested,
            };
            let as_steward = values(STEWARD).any(|it| it == "true");
            Ok(write_catalogs(&catalog, as_steward.then_some(demand)).await?)
        }
        Some(PURGE | ERASE) if values(LIVE).next().is_some() => {
            let partitions: Option<Vec<_>> = values(LIVE).map(parse_partition).collect();
            let within_ms = values(WITHIN).next().and_then(|it| it.parse().ok());
            let (partitions, within_ms) = partitions.zip(within_ms).ok_or_else(|| {
                invalid("A purge of partitions needs TOPIC INDEX and a number of milliseconds.")
            })?;
            Ok(purge_partitions(&catalog, partitions, Duration::from_millis(within_ms)).await?)
        }
        Some(PURGE) => {
            let topic = values(DELETED).next().ok_or_else(|| invalid("A purge needs a topic."))?;
            Ok(purge_deleted_topic(&catalog, topic.to_owned()).await?)
        }
        Some(ERASE) => {
            let topic =
                values(DELETED).next().ok_or_else(|| invalid("An erasure needs a topic."))?;
            Ok(end_uploads_of_deleted(&catalog, topic.to_owned()).await?)
        }
        Some(USERS) => scram::restore(ctx, values(CREDENTIAL).map(str::to_owned).collect()).await,
        _ => Err(invalid(
            "The operation on the object store is confirm, clean, backup, catalog, purge, erase or \
             users.",
        )),
    }
}

fn parse_partition(text: &str) -> Option<(String, i32)> {
    let (topic, index) = text.split_once(' ')?;
    Some((topic.to_owned(), index.parse().ok()?))
}

fn parse_end(text: &str) -> Option<(String, i32, i64)> {
    let (topic, numbers) = text.split_once(' ')?;
    let (index, end) = numbers.split_once(' ')?;
    Some((topic.to_owned(), index.parse().ok()?, end.parse().ok()?))
}
