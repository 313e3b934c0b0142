//! The ACLs, role members and quotas that a link can copy.
//!
//! A link owns the entries that it created, and changes or removes no others. Any security record
//! for an entry ends that ownership, so what an operator sets again is the operator's; the link's
//! own records are each followed by a [`super::LinkRecord::OwnAccess`].

use std::sync::Arc;

use security::{Acl, Principal, QuotaEntity, QuotaKind, SecurityImage, SecurityRecord};
use serde::{Deserialize, Serialize};

use crate::image::Image;

/// Names one entry of the security state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AccessEntry {
    /// An ACL.
    Acl(Acl),
    /// The membership of a user in a role.
    Member {
        /// The role.
        role: Principal,
        /// The user.
        member: Principal,
    },
    /// One limit, whatever its value.
    Quota {
        /// Whom it limits.
        entity: QuotaEntity,
        /// What it limits.
        kind: QuotaKind,
    },
}

impl AccessEntry {
    /// The entry that a record sets or removes.
    pub fn of(record: &SecurityRecord) -> Option<AccessEntry> {
        match record {
            SecurityRecord::CreateAcl(acl) | SecurityRecord::DeleteAcl(acl) => {
                Some(AccessEntry::Acl(acl.clone()))
            }
            SecurityRecord::AddRoleMember { role, member }
            | SecurityRecord::RemoveRoleMember { role, member } => {
                Some(AccessEntry::Member { role: role.clone(), member: member.clone() })
            }
            SecurityRecord::SetQuota { entity, kind, .. } => {
                Some(AccessEntry::Quota { entity: entity.clone(), kind: *kind })
            }
            SecurityRecord::SetScramCredential { .. }
            | SecurityRecord::SetToken(_)
            | SecurityRecord::RemoveToken { .. }
            | SecurityRecord::HadScramCredentials
            | SecurityRecord::SetTokenRoles { .. } => None,
        }
    }

    /// The record with which the entry is stored, if it exists.
    pub fn stored_in(&self, security: &SecurityImage) -> Option<SecurityRecord> {
        match self.clone() {
            AccessEntry::Acl(acl) => {
                security.acls().contains(&acl).then_some(SecurityRecord::CreateAcl(acl))
            }
            AccessEntry::Member { role, member } => {
                let exists = security.roles().of(&member).contains(&role);
                exists.then_some(SecurityRecord::AddRoleMember { role, member })
            }
            AccessEntry::Quota { entity, kind } => {
                let value = Some(security.quotas().get(&entity, kind)?);
                Some(SecurityRecord::SetQuota { entity, kind, value })
            }
        }
    }

    /// The record that removes the entry.
    pub fn removal(&self) -> SecurityRecord {
        match self.clone() {
            AccessEntry::Acl(acl) => SecurityRecord::DeleteAcl(acl),
            AccessEntry::Member { role, member } => {
                SecurityRecord::RemoveRoleMember { role, member }
            }
            AccessEntry::Quota { entity, kind } => {
                SecurityRecord::SetQuota { entity, kind, value: None }
            }
        }
    }

    /// Whether an operator's record sets an entry to what it is, and takes it from no link.
    pub fn is_repeated(image: &Image, record: &SecurityRecord) -> bool {
        AccessEntry::of(record).is_some_and(|entry| {
            entry.stored_in(image.security()).as_ref() == Some(record)
                && image.links.owner_of(&entry).is_none()
        })
    }
}

pub(crate) fn apply_security(image: &mut Image, record: &SecurityRecord) {
    if !image.links.owners.is_empty()
        && let Some(entry) = AccessEntry::of(record)
    {
        image.links.owners.remove(&entry);
    }
    Arc::make_mut(&mut image.security).apply(record);
}
