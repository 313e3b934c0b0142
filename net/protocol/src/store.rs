//! Millrace's extension for the object store of tiered storage, as a config resource without a name.
//!
//! IncrementalAlterConfigs performs the operation that [`OPERATION`] names; its other keys are the
//! arguments. DescribeConfigs lists the unknown objects that the receiving node has found. Such a
//! request has exactly one resource. With the name [`BACKUP`], it describes the backups of the
//! partitions that the node leads instead; its keys may then have the prefixes [`CHECKED_WITHIN`] and
//! [`TOPIC`]. With the name [`SECRETS`], it describes the store's encrypted secrets, and with [`POINT`]
//! its restore points and deleted topics. The name [`DELETION`] gives the deletions that are
//! unfinished or have lost something.

use std::collections::BTreeSet;
use std::fmt;

use crate::Uuid;

/// The config resource type, far from Kafka's own.
pub const RESOURCE_TYPE: i8 = 79;

/// [`CONFIRM`], [`CLEAN`], [`BACKUP`], [`CATALOG`], [`PURGE`], [`ERASE`] or [`USERS`].
pub const OPERATION: &str = "operation";
/// Accepts the store as the cluster's own, although it lacks objects.
pub const CONFIRM: &str = "confirm";
/// Deletes those of the given objects that the receiving node reports as unknown.
pub const CLEAN: &str = "clean";
/// Requests uploads up to the given offsets from the receiving node, and does not wait for them.
pub const BACKUP: &str = "backup";
/// Writes the catalogs that the receiving node is responsible for.
pub const CATALOG: &str = "catalog";
/// Deletes the uploads of the deleted topics that [`DELETED`] names; only one node accepts that. With
/// [`LIVE`], erases the deleted records of partitions that the receiving node leads. Releases before
/// 0.6 delete only whole uploads.
pub const PURGE: &str = "purge";
/// With [`LIVE`], a [`PURGE`] that releases before 0.6 reject. With [`DELETED`], fails with a retriable
/// error until the receiving node has stopped uploading a deleted topic of that name. Both fail with
/// `POLICY_VIOLATION` if something cannot be erased.
pub const ERASE: &str = "erase";
/// Creates the users of the given credentials, except those that exist.
pub const USERS: &str = "users";

/// If `true`, a confirmation also takes the directory from another history.
pub const FORCE: &str = "force";
/// The directory of an unknown segment or topic in the store; it may repeat.
pub const OBJECT: &str = "object";
/// An argument `TOPIC INDEX OFFSET`, or a [`PartitionBackup`] in a description; it may repeat.
pub const PARTITION: &str = "partition";
/// If `true`, the catalogs are those of the topics and settings, which only one node writes.
pub const STEWARD: &str = "steward";
/// A resource's name, and the key of each of its [`RestorePoint`]s. As an argument beside [`STEWARD`],
/// it requests a restore point.
pub const POINT: &str = "point";
/// The value of that argument if the point must have every uploaded partition.
pub const WHOLE: &str = "whole";
/// An argument with a topic's name, or a [`DeletedBackup`] in a description, where it may repeat.
pub const DELETED: &str = "deleted";
/// An argument `TOPIC INDEX` of a purge; it may repeat. The request fails with a retriable error until
/// each such partition has finished a purge that began [`WITHIN`] the given time.
pub const LIVE: &str = "live";
/// An argument with a number of milliseconds.
pub const WITHIN: &str = "within.ms";
/// Precedes a time in a key of the resource [`POINT`]. The points before the first of that time or later
/// are not compared with the uploads, and count as incomplete. [`TOPIC`] limits the comparison too.
pub const CHECKED_SINCE: &str = "checked.since.ms=";
/// A resource's name, and the key of each of its [`TopicDeletion`]s.
pub const DELETION: &str = "deletion";
/// The message of a successful DeleteTopics result that has not waited for the topic's last uploads.
/// Any other message of such a result describes a loss.
pub const STILL_UPLOADING: &str = "its last records are still being uploaded";
/// A stored SCRAM credential as in RFC 5803, a blank and the user's name; it may repeat.
pub const CREDENTIAL: &str = "credential";
/// In a description: the fingerprint of the key with which the node encrypts secrets, if it has one.
pub const KEY_FINGERPRINT: &str = "key.fingerprint";
/// A resource's name, and the key of its [`StoredSecrets`], which is absent if the store cannot be read.
pub const SECRETS: &str = "secrets";
/// Precedes a number of milliseconds. A partition whose objects were not checked within that time begins
/// a check, and reports no uploaded end until it has ended.
pub const CHECKED_WITHIN: &str = "checked.within.ms=";
/// Precedes the name of a topic to which that check is limited; it may repeat. In a request for the unknown
/// objects, it precedes a [`topic_of`] instead, which releases before 0.6 ignore.
pub const TOPIC: &str = "topic=";
/// The most arguments of a request, and the most objects in a response.
pub const OBJECTS_MAX: usize = 10_000;
/// The most names in each list of a [`ListedPoint`], so that its text fits a string of any version.
const NAMES_MAX: usize = 50;

/// The id of the topic of an [`OBJECT`], in 32 hexadecimal digits.
pub fn topic_of(object: &str) -> Option<&str> {
    object.split('/').nth(2)
}

/// How a partition's records reach the object store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum BackupMode {
    /// They do not.
    None,
    /// As the segments of tiered storage.
    Tiered,
    /// As a backup, which only a restore reads.
    Backup,
}

impl BackupMode {
    /// Its name on the wire and in reports.
    pub fn name(self) -> &'static str {
        match self {
            BackupMode::None => "none",
            BackupMode::Tiered => "tiered",
            BackupMode::Backup => "backup",
        }
    }
}

/// What a restore would get of a partition, according to its leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionBackup {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub index: i32,
    /// How its records are uploaded.
    pub mode: BackupMode,
    /// The first offset that a restore would lack; `None` until the leader has read the store.
    pub uploaded_end: Option<i64>,
    /// The last stable offset, at which uploads stop.
    pub stable_end: i64,
    /// The high watermark.
    pub end: i64,
    /// The age of the oldest record that a restore would lack, or 0; `None` without uploads.
    pub age_ms: Option<i64>,
}

impl PartitionBackup {
    /// The inverse of `to_string`. Further fields are ignored.
    pub fn parse(text: &str) -> Option<PartitionBackup> {
        let mut fields = text.split(' ');
        let (topic, index) = (fields.next()?.to_owned(), fields.next()?.parse().ok()?);
        let (name, modes) =
            (fields.next()?, [BackupMode::None, BackupMode::Tiered, BackupMode::Backup]);
        let mode = modes.into_iter().find(|it| it.name() == name)?;
        let mut number = || fields.next()?.parse::<i64>().ok();
        let known = |value: i64| (value >= 0).then_some(value);
        let (uploaded_end, stable_end, end, age_ms) =
            (known(number()?), number()?, number()?, known(number()?));
        Some(PartitionBackup { topic, index, mode, uploaded_end, stable_end, end, age_ms })
    }
}

impl fmt::Display for PartitionBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PartitionBackup { topic, index, mode, uploaded_end, stable_end, end, age_ms } = self;
        let (uploaded_end, age_ms) = (uploaded_end.unwrap_or(-1), age_ms.unwrap_or(-1));
        write!(f, "{topic} {index} {} {uploaded_end} {stable_end} {end} {age_ms}", mode.name())
    }
}

/// The offsets that a partition's uploads have left out, or that the store has lost for good. Its
/// text follows that of the [`PartitionBackup`], after a blank.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UploadLoss {
    /// Their number.
    pub offsets: i64,
    /// The end of the uploads, which continue after them.
    pub upload_end: i64,
    /// The offset after the last of them, if the partition may be trimmed.
    pub trim_offset: Option<i64>,
}

impl UploadLoss {
    /// The loss in the description of a partition, if it has one. Further fields are ignored.
    pub fn parse(partition: &str) -> Option<UploadLoss> {
        const BACKUP_FIELDS: usize = 7;
        let mut numbers = partition.split(' ').skip(BACKUP_FIELDS).map(|it| it.parse::<i64>().ok());
        let (offsets, upload_end) = (numbers.next()?.filter(|it| *it > 0)?, numbers.next()??);
        Some(UploadLoss { offsets, upload_end, trim_offset: numbers.next()?.filter(|it| *it >= 0) })
    }
}

impl fmt::Display for UploadLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.offsets, self.upload_end, self.trim_offset.unwrap_or(-1))
    }
}

/// A manifest of the cluster's topics and group offsets in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestorePoint {
    /// Its time in milliseconds since the epoch.
    pub time_ms: i64,
    /// `millrace backup now` has made it.
    pub is_requested: bool,
    /// A restore of it gives exactly its records.
    pub is_complete: bool,
}

impl RestorePoint {
    /// The inverse of `to_string`. Further fields are ignored.
    pub fn parse(text: &str) -> Option<RestorePoint> {
        let mut fields = text.split(' ');
        let time_ms = fields.next()?.parse().ok()?;
        let mut flag = || fields.next()?.parse::<bool>().ok();
        Some(RestorePoint { time_ms, is_requested: flag()?, is_complete: flag()? })
    }
}

impl fmt::Display for RestorePoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.time_ms, self.is_requested, self.is_complete)
    }
}

/// A deleted topic whose uploads are still in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedBackup {
    /// The topic's name.
    pub topic: String,
    /// When it was deleted, in milliseconds since the epoch.
    pub deleted_ms: i64,
    /// When its uploads will be deleted, if that is known.
    pub expiry_ms: Option<i64>,
}

impl DeletedBackup {
    /// The inverse of `to_string`. Further fields are ignored.
    pub fn parse(text: &str) -> Option<DeletedBackup> {
        let mut fields = text.split(' ');
        let (topic, deleted_ms) = (fields.next()?.to_owned(), fields.next()?.parse().ok()?);
        let expiry_ms = Some(fields.next()?.parse::<i64>().ok()?).filter(|ms| *ms >= 0);
        Some(DeletedBackup { topic, deleted_ms, expiry_ms })
    }
}

impl fmt::Display for DeletedBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.topic, self.deleted_ms, self.expiry_ms.unwrap_or(-1))
    }
}

/// A restore point, with the topics that keep it from being complete.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListedPoint {
    /// The point.
    pub point: RestorePoint,
    /// The topics whose uploads have yet to reach it.
    pub pending_topics: Vec<String>,
    /// The topics that no further upload can complete.
    pub lost_topics: Vec<String>,
    /// The number of further such topics, which the lists have no room for.
    pub unnamed_topics: usize,
}

impl ListedPoint {
    /// A point that is complete unless it lacks records of these topics.
    pub fn lacking(
        time_ms: i64,
        is_requested: bool,
        pending: BTreeSet<String>,
        lost: BTreeSet<String>,
    ) -> ListedPoint {
        let is_complete = pending.is_empty() && lost.is_empty();
        ListedPoint {
            point: RestorePoint { time_ms, is_requested, is_complete },
            unnamed_topics: pending.len().saturating_sub(NAMES_MAX)
                + lost.len().saturating_sub(NAMES_MAX),
            pending_topics: pending.into_iter().take(NAMES_MAX).collect(),
            lost_topics: lost.into_iter().take(NAMES_MAX).collect(),
        }
    }

    /// The inverse of `to_string`. Further fields are ignored.
    pub fn parse(text: &str) -> Option<ListedPoint> {
        let value = |key: &str| text.split(' ').find_map(|it| it.strip_prefix(key));
        let names = |key: &str| -> Vec<String> {
            value(key).unwrap_or_default().split_terminator(',').map(str::to_owned).collect()
        };
        Some(ListedPoint {
            point: RestorePoint::parse(text)?,
            pending_topics: names("pending="),
            lost_topics: names("lost="),
            unnamed_topics: value("unnamed=").and_then(|it| it.parse().ok()).unwrap_or(0),
        })
    }
}

impl fmt::Display for ListedPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (pending, lost) = (self.pending_topics.join(","), self.lost_topics.join(","));
        write!(f, "{} pending={pending} lost={lost} unnamed={}", self.point, self.unnamed_topics)
    }
}

/// A deleted topic in the store, with what that lacks of it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListedDeletion {
    /// The topic.
    pub backup: DeletedBackup,
    /// What its deletion could not upload, as a sentence.
    pub loss: Option<String>,
}

impl ListedDeletion {
    /// Combines the two.
    pub fn new(backup: DeletedBackup, loss: Option<String>) -> ListedDeletion {
        ListedDeletion { backup, loss }
    }

    /// The inverse of `to_string`. Further fields are ignored.
    pub fn parse(text: &str) -> Option<ListedDeletion> {
        let (text, loss) = split_loss(text);
        Some(ListedDeletion { backup: DeletedBackup::parse(text)?, loss })
    }
}

impl fmt::Display for ListedDeletion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.backup)?;
        write_loss(f, self.loss.as_deref())
    }
}

/// A deletion that waits for its topic's last uploads, or has ended without them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDeletion {
    /// The topic's name.
    pub topic: String,
    /// The topic's id.
    pub id: Uuid,
    /// What the store lacks, as a sentence; `None` while the deletion waits.
    pub loss: Option<String>,
}

impl TopicDeletion {
    /// The inverse of `to_string`. Further fields are ignored.
    pub fn parse(text: &str) -> Option<TopicDeletion> {
        let (text, loss) = split_loss(text);
        let mut fields = text.split(' ');
        let (topic, id) = (fields.next()?.to_owned(), fields.next()?.parse().ok()?);
        Some(TopicDeletion { topic, id, loss })
    }
}

impl fmt::Display for TopicDeletion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.topic, self.id)?;
        write_loss(f, self.loss.as_deref())
    }
}

/// Precedes a sentence that ends a description.
const LOSS_PREFIX: &str = " loss=";

fn split_loss(text: &str) -> (&str, Option<String>) {
    text.split_once(LOSS_PREFIX).map_or((text, None), |(text, loss)| (text, Some(loss.to_owned())))
}

fn write_loss(f: &mut fmt::Formatter<'_>, loss: Option<&str>) -> fmt::Result {
    loss.map_or(Ok(()), |loss| write!(f, "{LOSS_PREFIX}{loss}"))
}

/// What the store has of the cluster's credentials and secret configs, according to one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoredSecrets {
    /// Nothing.
    Absent,
    /// The present ones, under the node's key.
    Current,
    /// Those of this time in milliseconds since the epoch, which may have changed since.
    Stale(i64),
    /// The node's key does not open them.
    OtherKey,
}

impl StoredSecrets {
    /// The inverse of `to_string`. Further fields are ignored.
    pub fn parse(text: &str) -> Option<StoredSecrets> {
        let mut fields = text.split(' ');
        match fields.next()? {
            "absent" => Some(StoredSecrets::Absent),
            "current" => Some(StoredSecrets::Current),
            "stale" => fields.next()?.parse().ok().map(StoredSecrets::Stale),
            "other-key" => Some(StoredSecrets::OtherKey),
            _ => None,
        }
    }
}

impl fmt::Display for StoredSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StoredSecrets::Absent => f.write_str("absent"),
            StoredSecrets::Current => f.write_str("current"),
            StoredSecrets::Stale(written_ms) => write!(f, "stale {written_ms}"),
            StoredSecrets::OtherKey => f.write_str("other-key"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_points_and_deleted_topics_keep_their_text() {
        let point = RestorePoint { time_ms: 5, is_requested: true, is_complete: false };
        assert_eq!(point.to_string(), "5 true false");
        assert_eq!(RestorePoint::parse("5 true false later"), Some(point));
        let deleted = DeletedBackup { topic: "t".to_owned(), deleted_ms: 1, expiry_ms: Some(2) };
        assert_eq!(deleted.to_string(), "t 1 2");
        assert_eq!(DeletedBackup::parse("t 1 2 later"), Some(deleted));
    }

    #[test]
    fn an_incomplete_point_names_a_bounded_number_of_topics() {
        let point =
            ListedPoint::lacking(5, false, BTreeSet::new(), ["a", "b"].map(String::from).into());
        assert_eq!(point.to_string(), "5 false false pending= lost=a,b unnamed=0");
        let longest = || (0..60).map(|it| format!("{it:0249}")).collect();
        let long = ListedPoint::lacking(5, false, longest(), longest());
        assert!(long.unnamed_topics == 20 && long.to_string().len() < i16::MAX as usize);
        for point in [point, long] {
            assert_eq!(ListedPoint::parse(&point.to_string()), Some(point));
        }
    }

    #[test]
    fn losses_keep_their_text() {
        let text = "t 1 2 loss=5 offset(s) were not uploaded";
        assert_eq!(ListedDeletion::parse(text).unwrap().to_string(), text);
        let text = "t 00000000-0000-0000-0000-000000000001 loss=a b";
        assert_eq!(TopicDeletion::parse(text).unwrap().to_string(), text);
        let text = "t 1 tiered 2 9 9 -1 3 8 5";
        let (backup, loss) =
            (PartitionBackup::parse(text).unwrap(), UploadLoss::parse(text).unwrap());
        assert_eq!(format!("{backup} {loss}"), text);
        assert_eq!(UploadLoss::parse(&backup.to_string()), None);
    }

    #[test]
    fn the_stored_secrets_keep_their_text() {
        for text in ["absent", "current", "stale 5", "other-key"] {
            assert_eq!(StoredSecrets::parse(&format!("{text} later")).unwrap().to_string(), text);
        }
        assert_eq!(["stale", "new"].map(StoredSecrets::parse), [None, None]);
    }

    #[test]
    fn the_backup_of_a_partition_keeps_its_text() {
        let backup = PartitionBackup::parse("t 1 backup -1 3 4 5 later").unwrap();
        assert_eq!((backup.uploaded_end, backup.stable_end, backup.age_ms), (None, 3, Some(5)));
        assert_eq!(backup.to_string(), "t 1 backup -1 3 4 5");
        assert_eq!(PartitionBackup::parse("t 1 backup 2 3 4"), None);
    }
}
