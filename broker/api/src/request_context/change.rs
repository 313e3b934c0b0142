//! Commits a metadata change for a request: applies the controller mutation quota (KIP-599) and
//! records the change in the audit log.

use cluster::{Change, ChangeError};
use context::excerpt;
use metadata::{
    AccessEntry, ConfigChange, ConfigResource, FormatVersion, Image, MetadataRecord, OriginRecord,
    RemoteRecord, TopicId,
};
use protocol::ApiKey;
use runtime::task::yield_if_slice_used;
use security::{QuotaKind, SecurityImage, SecurityRecord};

use super::RequestContext;
use crate::table::APIS;

/// Maximum number of security records that one request may commit.
pub const SECURITY_RECORDS_MAX: usize = 10_000;

/// Why the change that a request asks for was not committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommitError {
    /// The controller did not confirm it.
    #[error(transparent)]
    Controller(#[from] ChangeError),
    /// The client has exceeded its `controller_mutation_rate`.
    #[error("The throttling quota has been exceeded.")]
    Throttled,
    /// Some nodes could not read or enforce its records.
    #[error(
        "The change needs {feature} {0}; finish the upgrade of all nodes first.",
        feature = FormatVersion::FEATURE
    )]
    FormatVersion(FormatVersion),
    /// It has too many records.
    #[error("One request may make at most {SECURITY_RECORDS_MAX} changes.")]
    TooLarge,
    /// It would take the state of access control beyond its part of the memory budget.
    #[error(
        "ACLs, roles, SCRAM users and quotas have used up their memory; delete some, or raise \
         millrace.memory.bytes."
    )]
    AccessStateFull,
}

impl RequestContext {
    pub(super) async fn commit<T: Send + 'static>(
        &self,
        decide: impl FnOnce(&Image) -> Change<T> + Send + 'static,
    ) -> Result<T, CommitError> {
        if self.rejects_over_quota() && self.is_over_quota(QuotaKind::ControllerMutationRate) {
            return Err(CommitError::Throttled);
        }
        let is_audited = self.config().access.audit.path.is_some();
        let observed = move |image: &Image| {
            let Change { records, response } = decide(image);
            let mutations: usize = records.iter().map(|record| mutations(image, record)).sum();
            let audited = records.iter().filter(|_| is_audited);
            let changes: Vec<_> = audited.filter_map(|record| describe(image, record)).collect();
            let access: Vec<_> = records.iter().filter_map(describe_access).collect();
            Change { records, response: (response, mutations, changes, access) }
        };
        let (response, mutations, changes, access) =
            self.shard.cluster.metadata_writer.change_metadata_off_shard(observed).await?;
        self.debt(QuotaKind::ControllerMutationRate, mutations as f64);
        for change in &changes {
            self.audit().changed(change);
            yield_if_slice_used().await;
        }
        for change in access {
            yield_if_slice_used().await;
            let principal = self.identity.principal.to_string();
            let (change, principal) = (excerpt(&change), excerpt(&principal));
            tracing::info!(change, principal, "access control changed");
        }
        Ok(response)
    }

    pub(super) async fn commit_security<T: Send + 'static>(
        &self,
        decide: impl FnOnce(&SecurityImage) -> (Vec<SecurityRecord>, T) + Send + 'static,
    ) -> Result<T, CommitError> {
        let bytes_max = self.memory().access_state_bytes_max();
        let change = move |image: &Image| {
            let security = image.security();
            let (mut records, response) = decide(security);
            records.retain(|record| !AccessEntry::is_repeated(image, record));
            let growth: isize = records.iter().map(|record| security.growth(record)).sum();
            let rejected = |error| Change { records: Vec::new(), response: Err(error) };
            // Older nodes store a subnet but never match it. The whole change fails, so that no
            // permission is created without its denial.
            let has_subnet = records
                .iter()
                .any(|it| matches!(it, SecurityRecord::CreateAcl(acl) if acl.has_subnet()));
            let needed = if has_subnet { FormatVersion::V14 } else { FormatVersion::V3 };
            match records.len() {
                1.. if image.format_version() < needed => {
                    rejected(CommitError::FormatVersion(needed))
                }
                count if count > SECURITY_RECORDS_MAX => rejected(CommitError::TooLarge),
                _ if growth > 0 && security.bytes().saturating_add_signed(growth) > bytes_max => {
                    rejected(CommitError::AccessStateFull)
                }
                _ => {
                    let records = records.into_iter().map(MetadataRecord::Security).collect();
                    Change { records, response: Ok(response) }
                }
            }
        };
        self.commit(change).await?
    }

    /// Whether a client over its mutation quota is rejected. Older versions do not know the error
    /// and are only throttled; automatic topic creation is retried by the next Metadata request.
    fn rejects_over_quota(&self) -> bool {
        match APIS[self.row].key {
            ApiKey::CreateTopics => self.version() >= 6,
            ApiKey::CreatePartitions => self.version() >= 3,
            ApiKey::DeleteTopics => self.version() >= 5,
            key => key == ApiKey::Metadata,
        }
    }
}

/// The number of partitions that a record creates or deletes.
fn mutations(image: &Image, record: &MetadataRecord) -> usize {
    match record {
        MetadataRecord::CreateTopic { partitions, .. }
        | MetadataRecord::AddPartitions { partitions, .. } => partitions.len(),
        MetadataRecord::DeleteTopic { topic }
        | MetadataRecord::Remote(RemoteRecord::BeginDeletion(topic)) => {
            image.topic_by_id(*topic).map_or(0, |topic| topic.partitions.len())
        }
        MetadataRecord::RegisterNode { .. }
        | MetadataRecord::CreateRaftGroup { .. }
        | MetadataRecord::AlterConfig { .. }
        | MetadataRecord::ProducerIds { .. }
        | MetadataRecord::ClusterId { .. }
        | MetadataRecord::RegisterBroker(_)
        | MetadataRecord::Fence { .. }
        | MetadataRecord::Unfence { .. }
        | MetadataRecord::RemoveNode { .. }
        | MetadataRecord::BeginReassignment { .. }
        | MetadataRecord::SealReassignment { .. }
        | MetadataRecord::UnsealReassignment { .. }
        | MetadataRecord::FinishReassignment { .. }
        | MetadataRecord::CancelReassignment { .. }
        | MetadataRecord::ExpelNode { .. }
        | MetadataRecord::ChangeRaftGroup { .. }
        | MetadataRecord::FinalizeFormat { .. }
        | MetadataRecord::RegisterController(_)
        | MetadataRecord::Security(_)
        | MetadataRecord::Origin(_)
        | MetadataRecord::Capacity(_)
        | MetadataRecord::Balancer(_)
        | MetadataRecord::Redundancy(_)
        | MetadataRecord::Link(_)
        | MetadataRecord::DeletedTopics { .. }
        | MetadataRecord::Unclean(_)
        | MetadataRecord::Drive(_)
        | MetadataRecord::Remote(_) => 0,
    }
}

/// Describes a change of ACLs, roles, credentials, tokens or quotas. An image delta lacks those.
fn describe_access(record: &MetadataRecord) -> Option<String> {
    let MetadataRecord::Security(record) = record else { return None };
    Some(record.to_string())
}

/// Describes a record for the audit log; `None` for bookkeeping such as new Raft groups.
fn describe(image: &Image, record: &MetadataRecord) -> Option<String> {
    let name = |id: &TopicId| image.topic_by_id(*id).map_or("", |topic| &topic.name);
    Some(match record {
        MetadataRecord::Security(record) => record.to_string(),
        MetadataRecord::Link(record) => record.to_string(),
        MetadataRecord::Balancer(metadata::BalancerRecord::Maintenance { node, is_enabled }) => {
            let verb = if *is_enabled { "enabled" } else { "disabled" };
            format!("{verb} the maintenance of node {}", node.0)
        }
        MetadataRecord::CreateTopic { name, partitions, .. } => {
            format!("created topic {name} with {} partition(s)", partitions.len())
        }
        MetadataRecord::AddPartitions { topic, partitions } => {
            format!("added {} partition(s) to topic {}", partitions.len(), name(topic))
        }
        MetadataRecord::Origin(OriginRecord::Promote { topic }) => {
            format!("promoted topic {}", name(topic))
        }
        MetadataRecord::Origin(OriginRecord::Demote { topic, .. }) => {
            format!("made topic {} read-only", name(topic))
        }
        MetadataRecord::DeleteTopic { topic }
        | MetadataRecord::Remote(RemoteRecord::BeginDeletion(topic)) => {
            format!("deleted topic {}", name(topic))
        }
        MetadataRecord::BeginReassignment { topic, index, .. } => {
            format!("started reassigning partition {}-{index}", name(topic))
        }
        MetadataRecord::Unclean(metadata::UncleanRecord::Begin { partition, .. }) => {
            let (topic, index) = (name(&partition.topic), partition.index);
            format!("started an unclean election for partition {topic}-{index}")
        }
        MetadataRecord::ExpelNode { node } => format!("expelled node {}", node.0),
        MetadataRecord::Unclean(metadata::UncleanRecord::OffsetsRestored { index }) => {
            format!("ended the restore of the lost group offsets of partition {index}")
        }
        MetadataRecord::CancelReassignment { topic, index } => {
            format!("cancelled the reassignment of partition {}-{index}", name(topic))
        }
        MetadataRecord::AlterConfig { resource, changes } => {
            let target = match resource {
                ConfigResource::Topic(id) => format!("topic {}", name(id)),
                ConfigResource::Broker(Some(node)) => format!("broker {}", node.0),
                ConfigResource::Broker(None) => "all brokers".to_owned(),
                ConfigResource::Group(id) => format!("group {id}"),
                ConfigResource::ClientMetrics(name) => format!("client metrics {name}"),
            };
            // Any broker config may be a secret, because unknown keys are stored too.
            let hides_values = matches!(resource, ConfigResource::Broker(_));
            let change = |ConfigChange { key, value }: &ConfigChange| match value {
                None => format!("deleted {key}"),
                Some(_) if hides_values => format!("set {key}"),
                Some(value) => format!("set {key}={value}"),
            };
            let changes: Vec<_> = changes.iter().map(change).collect();
            format!("altered the configs of {target}: {}", changes.join(", "))
        }
        MetadataRecord::RegisterNode { .. }
        | MetadataRecord::CreateRaftGroup { .. }
        | MetadataRecord::ProducerIds { .. }
        | MetadataRecord::ClusterId { .. }
        | MetadataRecord::RegisterBroker(_)
        | MetadataRecord::Fence { .. }
        | MetadataRecord::Unfence { .. }
        | MetadataRecord::RemoveNode { .. }
        | MetadataRecord::SealReassignment { .. }
        | MetadataRecord::UnsealReassignment { .. }
        | MetadataRecord::FinishReassignment { .. }
        | MetadataRecord::Unclean(metadata::UncleanRecord::Ended { .. })
        | MetadataRecord::Unclean(metadata::UncleanRecord::Expelled { .. })
        | MetadataRecord::Unclean(metadata::UncleanRecord::Removed { .. })
        | MetadataRecord::Unclean(metadata::UncleanRecord::OffsetsLost { .. })
        | MetadataRecord::Unclean(metadata::UncleanRecord::Recovered { .. })
        | MetadataRecord::ChangeRaftGroup { .. }
        | MetadataRecord::FinalizeFormat { .. }
        | MetadataRecord::RegisterController(_)
        | MetadataRecord::Origin(OriginRecord::Begin { .. })
        | MetadataRecord::Capacity(_)
        | MetadataRecord::Balancer(_)
        | MetadataRecord::Redundancy(_)
        | MetadataRecord::DeletedTopics { .. }
        | MetadataRecord::Drive(_)
        | MetadataRecord::Remote(_) => return None,
    })
}
