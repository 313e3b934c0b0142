//! The object store of tiered storage. Only Millrace serves these requests.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use protocol::store::{
    BACKUP, CATALOG, CHECKED_SINCE, CHECKED_WITHIN, CLEAN, CONFIRM, CREDENTIAL, DELETED, DELETION,
    ERASE, FORCE, KEY_FINGERPRINT, LIVE, OBJECT, OBJECTS_MAX, OPERATION, PARTITION, POINT, PURGE,
    RESOURCE_TYPE, SECRETS, STEWARD, TOPIC, USERS, WHOLE, WITHIN, topic_of,
};
pub use protocol::store::{
    BackupMode, DeletedBackup, ListedDeletion, ListedPoint, PartitionBackup, RestorePoint,
    StoredSecrets, TopicDeletion, UploadLoss,
};
use protocol::{StrBytes, Uuid};

use crate::client::{Client, retry};
use crate::connection::Connection;
use crate::error::ClientError;

/// Objects that one request deletes, so that it ends within the request timeout.
const DELETIONS_MAX: usize = 16;

/// What one node reports about backups.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NodeBackups {
    /// The partitions that it leads, except those of internal topics.
    pub partitions: Vec<PartitionBackup>,
    /// Identifies the key with which it encrypts secrets; without one, it uploads none.
    pub key_fingerprint: Option<String>,
    losses: BTreeMap<(String, i32), UploadLoss>,
}

impl NodeBackups {
    /// The offsets that the uploads of one of its partitions lack before their end.
    pub fn loss(&self, partition: &PartitionBackup) -> Option<UploadLoss> {
        self.losses.get(&(partition.topic.clone(), partition.index)).copied()
    }
}

/// What the store offers to a restore.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RestorePoints {
    /// Oldest first. A cluster before format version 12 has none.
    pub points: Vec<RestorePoint>,
    /// The deleted topics that can still be restored.
    pub deleted: Vec<DeletedBackup>,
}

/// [`RestorePoints`] with what the store lacks of each point and deleted topic.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct BackupListing {
    /// Oldest first.
    pub points: Vec<ListedPoint>,
    /// The deleted topics that can still be restored.
    pub deleted: Vec<ListedDeletion>,
}

/// The calls that manage a cluster's directory in its object store.
pub struct RemoteStore<'a>(&'a mut Client);

impl<'a> RemoteStore<'a> {
    /// Manages the store of the cluster that `client` is connected to.
    pub fn of(client: &'a mut Client) -> RemoteStore<'a> {
        RemoteStore(client)
    }

    /// Accepts a store that was emptied or put back. With `force`, the cluster also takes its
    /// directory from a newer or forked state of itself.
    pub fn confirm(&mut self, force: bool) -> Result<(), ClientError> {
        let force = force.then_some((FORCE, "true"));
        retry(|| perform(self.0.any()?, CONFIRM, force.into_iter()))
    }

    /// Like [`Self::confirm`], for the store as one of [`Client::live_nodes`] sees it.
    pub fn confirm_on(&mut self, node: i32, force: bool) -> Result<(), ClientError> {
        let force = force.then_some((FORCE, "true"));
        retry(|| perform(self.0.node(node)?, CONFIRM, force.into_iter()))
    }

    /// The directories of the segments and topics that a node reports as unknown.
    pub fn unknown_objects(&mut self, node: i32) -> Result<Vec<String>, ClientError> {
        let entries = self.describe(node, "", None, "unknown objects")?;
        Ok(entries.into_iter().map(|(_, dir)| dir).collect())
    }

    /// Like [`RemoteStore::unknown_objects`], for the topic with this id.
    pub fn unknown_objects_of(
        &mut self,
        node: i32,
        topic: Uuid,
    ) -> Result<Vec<String>, ClientError> {
        let id = format!("{:032x}", topic.as_u128());
        let keys = vec![StrBytes::from_string(format!("{TOPIC}{id}"))];
        let entries = self.describe(node, "", Some(keys), "unknown objects")?;
        // Releases before 0.6 list those of all topics.
        let dirs = entries.into_iter().map(|(_, dir)| dir);
        Ok(dirs.filter(|dir| topic_of(dir) == Some(id.as_str())).collect())
    }

    /// How much of the partitions that a node leads is in the store.
    pub fn backups(&mut self, node: i32) -> Result<NodeBackups, ClientError> {
        self.describe_backups(node, None)
    }

    /// Like [`RemoteStore::backups`], but the node looks for lost objects of `topics`, or of all if that
    /// is empty, unless it has done so `within` this time. Until it has, a partition has no uploaded end;
    /// poll with the time since the first call.
    pub fn checked_backups(
        &mut self,
        node: i32,
        within: Duration,
        topics: &[String],
    ) -> Result<NodeBackups, ClientError> {
        let keys = topics.iter().map(|topic| format!("{TOPIC}{topic}"));
        let keys = keys.chain([format!("{CHECKED_WITHIN}{}", within.as_millis())]);
        self.describe_backups(node, Some(keys.map(StrBytes::from_string).collect()))
    }

    fn describe_backups(
        &mut self,
        node: i32,
        keys: Option<Vec<StrBytes>>,
    ) -> Result<NodeBackups, ClientError> {
        let mut backups = NodeBackups::default();
        for (key, value) in self.describe(node, BACKUP, keys, "backups")? {
            match key.as_str() {
                PARTITION => {
                    let Some(it) = PartitionBackup::parse(&value) else { continue };
                    let keyed = |loss| ((it.topic.clone(), it.index), loss);
                    backups.losses.extend(UploadLoss::parse(&value).map(keyed));
                    backups.partitions.push(it);
                }
                KEY_FINGERPRINT => backups.key_fingerprint = Some(value),
                _ => {}
            }
        }
        Ok(backups)
    }

    /// Has a node read the store's secrets and compare them with the cluster's; `None` if it cannot.
    pub fn secrets(&mut self, node: i32) -> Result<Option<StoredSecrets>, ClientError> {
        let entries = self.describe(node, SECRETS, None, "stored secrets")?;
        let entry = entries.iter().find(|(key, _)| key == SECRETS);
        Ok(entry.and_then(|(_, text)| StoredSecrets::parse(text)))
    }

    /// Asks a node to upload those of these partitions that it leads, each up to an offset.
    pub fn request_uploads(
        &mut self,
        node: i32,
        ends: &[(&str, i32, i64)],
    ) -> Result<(), ClientError> {
        ends.chunks(OBJECTS_MAX - 1).try_for_each(|ends| {
            let text = |(topic, index, end): &(&str, i32, i64)| format!("{topic} {index} {end}");
            let texts = Vec::from_iter(ends.iter().map(text));
            perform(self.0.node(node)?, BACKUP, texts.iter().map(|it| (PARTITION, &**it)))
        })
    }

    /// Has a node write the catalogs of its partitions and groups or, `as_steward`, those of the
    /// topics and settings. Every node but one rejects the latter with `NotController`.
    pub fn write_catalogs(&mut self, node: i32, as_steward: bool) -> Result<(), ClientError> {
        perform(self.0.node(node)?, CATALOG, as_steward.then_some((STEWARD, "true")).into_iter())
    }

    /// Like [`RemoteStore::write_catalogs`] as the steward, and also makes a restore point. If it
    /// `is_whole`, it fails unless the leaders of all uploaded partitions respond.
    pub fn make_restore_point(&mut self, node: i32, is_whole: bool) -> Result<(), ClientError> {
        let arguments = [(STEWARD, "true"), (POINT, if is_whole { WHOLE } else { "partial" })];
        perform(self.0.node(node)?, CATALOG, arguments.into_iter())
    }

    /// Has a node read the restore points from the store.
    pub fn restore_points(&mut self, node: i32) -> Result<RestorePoints, ClientError> {
        let BackupListing { points, deleted } = self.list_backups(node, 0, &[])?;
        Ok(RestorePoints {
            points: points.into_iter().map(|it| it.point).collect(),
            deleted: deleted.into_iter().map(|it| it.backup).collect(),
        })
    }

    /// Has a node read the restore points, and compare those from `since_ms` on with a listing of the
    /// uploads of `topics`, or of all if that is empty. The earlier points may count as incomplete.
    pub fn list_backups(
        &mut self,
        node: i32,
        since_ms: i64,
        topics: &[String],
    ) -> Result<BackupListing, ClientError> {
        let keys = topics.iter().map(|topic| format!("{TOPIC}{topic}"));
        let keys = keys.chain([format!("{CHECKED_SINCE}{since_ms}")]);
        let keys = Some(keys.map(StrBytes::from_string).collect());
        let mut found = BackupListing::default();
        for (key, value) in self.describe(node, POINT, keys, "restore points")? {
            match key.as_str() {
                POINT => found.points.extend(ListedPoint::parse(&value)),
                DELETED => found.deleted.extend(ListedDeletion::parse(&value)),
                _ => {}
            }
        }
        Ok(found)
    }

    /// The deletions that wait for their last uploads, and those that have ended without them.
    pub fn deletions(&mut self, node: i32) -> Result<Vec<TopicDeletion>, ClientError> {
        let entries = self.describe(node, DELETION, None, "deletions")?;
        let texts = entries.iter().filter(|(key, _)| key == DELETION);
        Ok(texts.filter_map(|(_, text)| TopicDeletion::parse(text)).collect())
    }

    /// Deletes the uploads of the deleted topics of this name. Every node but one rejects it with
    /// `NotController`.
    pub fn purge(&mut self, node: i32, topic: &str) -> Result<(), ClientError> {
        perform(self.0.node(node)?, PURGE, [(DELETED, topic)].into_iter())
    }

    /// Has the leader of these partitions delete what only restore points keep, unless it has done so
    /// `within` this time. Fails with a transient error until it has; poll with the time since the
    /// first call.
    pub fn purge_live(
        &mut self,
        node: i32,
        topic: &str,
        indexes: &[i32],
        within: Duration,
    ) -> Result<(), ClientError> {
        self.purge_partitions(PURGE, node, topic, indexes, within)
    }

    /// Like [`RemoteStore::purge_live`], but a node that would leave deleted records within an upload
    /// rejects it with `InvalidRequest`. `PolicyViolation` names what cannot be erased.
    pub fn erase_live(
        &mut self,
        node: i32,
        topic: &str,
        indexes: &[i32],
        within: Duration,
    ) -> Result<(), ClientError> {
        self.purge_partitions(ERASE, node, topic, indexes, within)
    }

    /// Fails with a transient error until the node has stopped uploading a deleted topic of this name.
    /// The other errors are those of [`RemoteStore::erase_live`].
    pub fn end_uploads_of_deleted(&mut self, node: i32, topic: &str) -> Result<(), ClientError> {
        perform(self.0.node(node)?, ERASE, [(DELETED, topic)].into_iter())
    }

    fn purge_partitions(
        &mut self,
        operation: &'static str,
        node: i32,
        topic: &str,
        indexes: &[i32],
        within: Duration,
    ) -> Result<(), ClientError> {
        let within = within.as_millis().to_string();
        indexes.chunks(OBJECTS_MAX - 2).try_for_each(|indexes| {
            let texts = Vec::from_iter(indexes.iter().map(|index| format!("{topic} {index}")));
            let arguments = texts.iter().map(|it| (LIVE, &**it)).chain([(WITHIN, &*within)]);
            perform(self.0.node(node)?, operation, arguments)
        })
    }

    /// Creates users from their stored credentials, in the form of `ScramCredential::to_text`. A user
    /// that exists is left as it is, so all its credentials belong in one call.
    pub fn restore_users(&mut self, credentials: &[String]) -> Result<(), ClientError> {
        retry(|| perform(self.0.any()?, USERS, credentials.iter().map(|it| (CREDENTIAL, &**it))))
    }

    fn describe(
        &mut self,
        node: i32,
        name: &'static str,
        keys: Option<Vec<StrBytes>>,
        subject: &str,
    ) -> Result<Vec<(String, String)>, ClientError> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(RESOURCE_TYPE)
            .with_resource_name(StrBytes::from_static_str(name))
            .with_configuration_keys(keys);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let mut entries = Vec::new();
        for result in retry(|| self.0.node(node)?.call(&request))?.results {
            let what = || format!("list the {subject} of node {node}");
            ClientError::check(what, result.error_code, result.error_message.as_deref())?;
            let configs = result.configs.into_iter();
            entries.extend(
                configs.filter_map(|it| Some((it.name.to_string(), it.value?.to_string()))),
            );
        }
        Ok(entries)
    }

    /// Deletes directories that the node has reported, and still does.
    pub fn remove_unknown(&mut self, node: i32, dirs: &[String]) -> Result<(), ClientError> {
        dirs.chunks(DELETIONS_MAX).try_for_each(|dirs| {
            retry(|| perform(self.0.node(node)?, CLEAN, dirs.iter().map(|dir| (OBJECT, &**dir))))
        })
    }
}

fn perform<'a>(
    connection: &mut Connection,
    operation: &'a str,
    arguments: impl Iterator<Item = (&'static str, &'a str)>,
) -> Result<(), ClientError> {
    let configs = [(OPERATION, operation)].into_iter().chain(arguments).map(|(key, value)| {
        let value = Some(StrBytes::from_string(value.to_owned()));
        AlterableConfig::default().with_name(StrBytes::from_static_str(key)).with_value(value)
    });
    let resource = AlterConfigsResource::default().with_resource_type(RESOURCE_TYPE);
    let resources = vec![resource.with_configs(configs.collect())];
    let request = IncrementalAlterConfigsRequest::default().with_resources(resources);
    let what = || match operation {
        BACKUP => "request uploads".to_owned(),
        CATALOG => "write the catalogs".to_owned(),
        PURGE | ERASE => "purge a topic's backup".to_owned(),
        USERS => "restore users".to_owned(),
        _ => format!("{operation} the object store"),
    };
    let results = connection.call(&request)?.responses;
    results
        .iter()
        .try_for_each(|it| ClientError::check(what, it.error_code, it.error_message.as_deref()))
}
