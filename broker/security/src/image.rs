//! The security state of a cluster, and the metadata records that change it.
//!
//! Applying a record never fails and never validates: what was committed holds. Clones share their
//! structure, so a change costs what it changes.

use std::fmt;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::{
    Acl, AclFilter, Acls, DelegationToken, Principal, QuotaEntity, QuotaKind, QuotaValue, Quotas,
    Roles, ScramCredential, ScramMechanism, TokenLogin, Tokens,
};

/// One change of the security state. Variants are stored by position, so new ones go last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SecurityRecord {
    /// Adds an ACL.
    CreateAcl(Acl),
    /// Removes an ACL.
    DeleteAcl(Acl),
    /// Makes `member` a member of `role`.
    AddRoleMember { role: Principal, member: Principal },
    /// Removes `member` from `role`.
    RemoveRoleMember { role: Principal, member: Principal },
    /// Sets a user's credential for one mechanism, or removes it.
    SetScramCredential {
        user: String,
        mechanism: ScramMechanism,
        credential: Option<ScramCredential>,
    },
    /// Creates a token, or replaces it with a renewed one.
    SetToken(Box<DelegationToken>),
    /// Removes a token.
    RemoveToken { id: String },
    /// Sets one limit of an entity, or removes it.
    SetQuota { entity: QuotaEntity, kind: QuotaKind, value: Option<QuotaValue> },
    /// In a snapshot: the cluster has had SCRAM credentials, even if none is left.
    HadScramCredentials,
    /// Stores the roles that the login which created a token had from OAuth claims.
    SetTokenRoles { id: String, roles: Vec<Principal> },
}

/// Describes the change for the audit log, without secrets.
impl fmt::Display for SecurityRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CreateAcl(acl) => write!(f, "created ACL: {acl}"),
            Self::DeleteAcl(acl) => write!(f, "deleted ACL: {acl}"),
            Self::AddRoleMember { role, member } => write!(f, "added {member} to {role}"),
            Self::RemoveRoleMember { role, member } => write!(f, "removed {member} from {role}"),
            Self::SetScramCredential { user, mechanism, credential } => {
                let verb = if credential.is_some() { "set" } else { "deleted" };
                write!(f, "{verb} the {} credential of user {user}", mechanism.name())
            }
            Self::SetToken(token) => write!(
                f,
                "set delegation token {} of {} to expire at {}",
                token.id, token.owner, token.expiry_ms
            ),
            Self::SetTokenRoles { id, roles } => {
                let roles: Vec<&str> = roles.iter().map(Principal::as_str).collect();
                write!(f, "bound delegation token {id} to the denials of [{}]", roles.join(", "))
            }
            Self::RemoveToken { id } => write!(f, "deleted delegation token {id}"),
            Self::SetQuota { entity, kind, value: Some(value) } => {
                write!(f, "set quota {}={} for {entity}", kind.key(), value.get())
            }
            Self::SetQuota { entity, kind, value: None } => {
                write!(f, "deleted quota {} for {entity}", kind.key())
            }
            Self::HadScramCredentials => f.write_str("marked SCRAM credentials as initialized"),
        }
    }
}

/// The memory of an ACL, role membership, SCRAM credential or quota value, without its names.
const ENTRY_BYTES: usize = 512;

/// A user's credentials, in the order of [`ScramMechanism::ALL`]; at least one is set.
type Credentials = [Option<ScramCredential>; 2];

/// ACLs, roles, SCRAM credentials, delegation tokens and quotas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecurityImage {
    acls: Acls,
    roles: Roles,
    scram_users: OrdMap<String, Credentials>,
    had_scram_credentials: bool,
    tokens: Tokens,
    quotas: Quotas,
    bytes: usize,
}

impl SecurityImage {
    /// All ACLs.
    pub fn acls(&self) -> &Acls {
        &self.acls
    }

    /// The members of all roles.
    pub fn roles(&self) -> &Roles {
        &self.roles
    }

    /// All delegation tokens, including expired ones that have not been removed yet.
    pub fn tokens(&self) -> &Tokens {
        &self.tokens
    }

    /// All quotas.
    pub fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    /// A user's credential for one mechanism.
    pub fn scram_credential(
        &self,
        user: &str,
        mechanism: ScramMechanism,
    ) -> Option<&ScramCredential> {
        self.scram_users.get(user)?[slot(mechanism)].as_ref()
    }

    /// The users that have a credential, by name.
    pub fn scram_users(&self) -> impl ExactSizeIterator<Item = &str> {
        self.scram_users.keys().map(String::as_str)
    }

    /// Whether a SCRAM credential has ever been stored. Bootstrap users are created only before
    /// that, so that a restart cannot bring back a deleted user or an old password.
    pub fn had_scram_credentials(&self) -> bool {
        self.had_scram_credentials
    }

    /// What a login with a token needs; `None` if the token is unknown, has expired, or was made
    /// with another `secret_key`.
    pub fn token_login(
        &self,
        token_id: &str,
        mechanism: ScramMechanism,
        secret_key: &[u8],
        now_ms: i64,
    ) -> Option<TokenLogin> {
        self.tokens.get(token_id)?.login(mechanism, secret_key, now_ms)
    }

    /// The estimated memory of everything but the tokens, which have a limit of their own.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// How [`SecurityImage::bytes`] changes if `record` is applied.
    pub fn growth(&self, record: &SecurityRecord) -> isize {
        let entry = |name_bytes: usize| (ENTRY_BYTES + name_bytes) as isize;
        let change = |was_stored: bool, is_stored: bool, name_bytes: usize| {
            (isize::from(is_stored) - isize::from(was_stored)) * entry(name_bytes)
        };
        let of_acl = |acl: &Acl, is_stored: bool| {
            let names = acl.resource_name.len() + acl.principal.as_str().len() + acl.host.len();
            change(self.acls.contains(acl), is_stored, names)
        };
        let of_member = |role: &Principal, member: &Principal, is_stored: bool| {
            let names = role.as_str().len() + member.as_str().len();
            change(self.roles.of(member).contains(role), is_stored, names)
        };
        match record {
            SecurityRecord::CreateAcl(acl) => of_acl(acl, true),
            SecurityRecord::DeleteAcl(acl) => of_acl(acl, false),
            SecurityRecord::AddRoleMember { role, member } => of_member(role, member, true),
            SecurityRecord::RemoveRoleMember { role, member } => of_member(role, member, false),
            SecurityRecord::SetScramCredential { user, mechanism, credential } => {
                let bytes = |it: &ScramCredential| entry(user.len() + it.salt.len());
                let before = self.scram_credential(user, *mechanism);
                credential.as_ref().map_or(0, bytes) - before.map_or(0, bytes)
            }
            SecurityRecord::SetQuota { entity, kind, value } => {
                let names = entity.components().filter_map(|(_, name)| name).map(str::len).sum();
                change(self.quotas.get(entity, *kind).is_some(), value.is_some(), names)
            }
            SecurityRecord::SetToken(_)
            | SecurityRecord::SetTokenRoles { .. }
            | SecurityRecord::RemoveToken { .. }
            | SecurityRecord::HadScramCredentials => 0,
        }
    }

    /// Applies one committed record.
    pub fn apply(&mut self, record: &SecurityRecord) {
        self.bytes = self.bytes.saturating_add_signed(self.growth(record));
        match record {
            SecurityRecord::CreateAcl(acl) => self.acls.insert(acl),
            SecurityRecord::DeleteAcl(acl) => self.acls.remove(acl),
            SecurityRecord::AddRoleMember { role, member } => self.roles.add(role, member),
            SecurityRecord::RemoveRoleMember { role, member } => self.roles.remove(role, member),
            SecurityRecord::SetScramCredential { user, mechanism, credential } => {
                self.had_scram_credentials |= credential.is_some();
                let credentials = self.scram_users.entry(user.clone()).or_default();
                credentials[slot(*mechanism)] = credential.clone();
                if credentials.iter().all(Option::is_none) {
                    self.scram_users.remove(user);
                }
            }
            SecurityRecord::SetToken(token) => self.tokens.insert(token),
            SecurityRecord::SetTokenRoles { id, roles } => self.tokens.set_roles(id, roles),
            SecurityRecord::RemoveToken { id } => self.tokens.remove(id),
            SecurityRecord::SetQuota { entity, kind, value } => {
                self.quotas.set(entity, *kind, *value);
            }
            SecurityRecord::HadScramCredentials => self.had_scram_credentials = true,
        }
    }

    /// The records that recreate this state; none for the initial state.
    pub fn to_records(&self) -> Vec<SecurityRecord> {
        // Without `..`, so that a new field cannot be left out of the snapshot.
        let SecurityImage {
            acls,
            roles,
            scram_users,
            had_scram_credentials,
            tokens,
            quotas,
            bytes: _,
        } = self;
        let acls = acls.matching(&AclFilter::default());
        let mut records: Vec<_> = acls.into_iter().map(SecurityRecord::CreateAcl).collect();
        records.extend(roles.iter().map(|(role, member)| SecurityRecord::AddRoleMember {
            role: role.clone(),
            member: member.clone(),
        }));
        records.extend(had_scram_credentials.then_some(SecurityRecord::HadScramCredentials));
        for (user, credentials) in scram_users {
            for (mechanism, credential) in ScramMechanism::ALL.into_iter().zip(credentials) {
                let (user, credential) = (user.clone(), credential.clone());
                if credential.is_some() {
                    records.push(SecurityRecord::SetScramCredential {
                        user,
                        mechanism,
                        credential,
                    });
                }
            }
        }
        for token in tokens.iter() {
            records.push(SecurityRecord::SetToken(Box::new(token.clone())));
            records.extend(tokens.roles(&token.id).map(|roles| SecurityRecord::SetTokenRoles {
                id: token.id.clone(),
                roles: roles.to_vec(),
            }));
        }
        for (entity, limits) in quotas.iter() {
            records.extend(limits.into_iter().map(|(kind, value)| SecurityRecord::SetQuota {
                entity: entity.clone(),
                kind,
                value: Some(value),
            }));
        }
        records
    }
}

fn slot(mechanism: ScramMechanism) -> usize {
    usize::from(mechanism == ScramMechanism::Sha512)
}
