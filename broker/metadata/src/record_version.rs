//! The format version that each metadata record needs.
//!
//! An older node aborts on a variant that it does not know, at any depth of a record. The match
//! therefore names the nested variants too, so that a new one does not compile until it has a
//! version. The enums inside security records are too many to name; the golden tests find new
//! variants of those.

use security::SecurityRecord;

use crate::{
    BalancerRecord, CapacityRecord, ConfigResource, DriveRecord, FormatVersion, LinkRecord,
    MetadataRecord, Mirror, MirrorState, MirrorWriter, OriginRecord, RedundancyRecord,
    RemoteRecord, UncleanRecord,
};

impl MetadataRecord {
    /// The format version that a node needs to read this record.
    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    pub fn format_version(&self) -> FormatVersion {
        match self {
            Self::FinalizeFormat { version } => *version,
            Self::RegisterNode { .. }
            | Self::CreateRaftGroup { .. }
            | Self::CreateTopic { .. }
            | Self::AddPartitions { .. }
            | Self::DeleteTopic { .. }
            | Self::ProducerIds { .. }
            | Self::ClusterId { .. }
            | Self::RegisterBroker(_)
            | Self::Fence { .. }
            | Self::Unfence { .. }
            | Self::RemoveNode { .. }
            | Self::BeginReassignment { .. }
            | Self::SealReassignment { .. }
            | Self::UnsealReassignment { .. }
            | Self::FinishReassignment { .. }
            | Self::CancelReassignment { .. }
            | Self::ExpelNode { .. }
            | Self::ChangeRaftGroup { .. } => FormatVersion::V1,
            Self::AlterConfig { resource, .. } => match resource {
                ConfigResource::Topic(_)
                | ConfigResource::Broker(_)
                | ConfigResource::Group(_)
                | ConfigResource::ClientMetrics(_) => FormatVersion::V1,
            },
            Self::RegisterController(_) => FormatVersion::V2,
            Self::Security(record) => match record {
                SecurityRecord::CreateAcl(_)
                | SecurityRecord::DeleteAcl(_)
                | SecurityRecord::AddRoleMember { .. }
                | SecurityRecord::RemoveRoleMember { .. }
                | SecurityRecord::SetScramCredential { .. }
                | SecurityRecord::SetToken(_)
                | SecurityRecord::RemoveToken { .. }
                | SecurityRecord::SetQuota { .. }
                | SecurityRecord::HadScramCredentials => FormatVersion::V3,
                SecurityRecord::SetTokenRoles { .. } => FormatVersion::V7,
            },
            Self::Origin(record) => match record {
                OriginRecord::Begin {
                    writer: MirrorWriter::Client | MirrorWriter::Link, ..
                }
                | OriginRecord::Promote { .. } => FormatVersion::V5,
                OriginRecord::Demote { .. } => FormatVersion::V9,
            },
            Self::Capacity(CapacityRecord::Partitions { .. }) => FormatVersion::V5,
            Self::Balancer(record) => match record {
                BalancerRecord::Round { .. }
                | BalancerRecord::Hold { .. }
                | BalancerRecord::Drained { .. } => FormatVersion::V5,
                BalancerRecord::Maintenance { .. } => FormatVersion::V9,
                BalancerRecord::FirstLeader { .. } => FormatVersion::V15,
            },
            Self::Link(record) => match record {
                LinkRecord::SetLink(_) | LinkRecord::RemoveLink { .. } => FormatVersion::V5,
                LinkRecord::SetMirror { mirror: Mirror { state, .. }, .. } => match state {
                    MirrorState::Mirroring | MirrorState::Failed(_) | MirrorState::Promoted => {
                        FormatVersion::V5
                    }
                    MirrorState::Reversing { .. } => FormatVersion::V9,
                },
                LinkRecord::SetPromotionPoint { .. }
                | LinkRecord::OwnAccess { .. }
                | LinkRecord::SetLastBatches { .. } => FormatVersion::V9,
            },
            Self::Redundancy(
                RedundancyRecord::Voters { .. } | RedundancyRecord::Replicas { .. },
            ) => FormatVersion::V7,
            Self::Redundancy(RedundancyRecord::Lagging { .. }) => FormatVersion::V15,
            Self::DeletedTopics { .. } => FormatVersion::V7,
            Self::Unclean(
                UncleanRecord::Begin { .. }
                | UncleanRecord::Ended { .. }
                | UncleanRecord::Expelled { .. },
            ) => FormatVersion::V9,
            Self::Unclean(
                UncleanRecord::Removed { .. }
                | UncleanRecord::OffsetsLost { .. }
                | UncleanRecord::Recovered { .. }
                | UncleanRecord::OffsetsRestored { .. },
            ) => FormatVersion::V14,
            Self::Drive(DriveRecord::Failures { .. }) => FormatVersion::V5,
            Self::Remote(RemoteRecord::Directory(_)) => FormatVersion::V5,
            Self::Remote(RemoteRecord::Ownership(_)) => FormatVersion::V7,
            Self::Remote(
                RemoteRecord::BeginDeletion(_)
                | RemoteRecord::AbortTransactions(_)
                | RemoteRecord::DeletionLoss(_),
            ) => FormatVersion::V14,
        }
    }
}
