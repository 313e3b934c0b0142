//! The ACLs, roles, quotas, users and broker configs of a lost cluster.
//!
//! They are added to those of the new cluster, and replace none: its operator has set them later, and
//! may be logged in with them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use client::{Client, ClientError, RemoteStore};
use importer::{Inventory, listed};
use metadata::{MetadataRecord, decode_records};
use remote_archive::Archive;
use security::{Acl, AclFilter, Principal, QuotaEntity, SealKey, SecurityRecord};

use super::broker_configs::{self, BrokerConfigs};
use super::selection::Selection;
use super::source::age;

/// ACLs, members or users in one request.
const REQUEST_ITEMS_MAX: usize = 1_000;
/// These name the drives of a lost node, and would give up those of a new one.
const DRIVE_KEYS: [&str; 2] = ["millrace.log.dirs.discard.lost", "cordoned.log.dirs"];

#[derive(Default)]
pub(super) struct Settings {
    acls: Vec<Acl>,
    /// The members of each role.
    roles: BTreeMap<String, Vec<Principal>>,
    quotas: Vec<(QuotaEntity, &'static str, f64)>,
    /// The credentials of each user, as they are sent.
    users: BTreeMap<String, Vec<String>>,
    pub configs: BrokerConfigs,
    /// What is not restored.
    pub warnings: Vec<String>,
}

impl Settings {
    /// Reads and decrypts them. Fails unless they can be restored as `selection` asks.
    pub fn read(
        archive: &Archive,
        selection: &Selection,
        key: Option<&SealKey>,
    ) -> Result<Settings, String> {
        let mut settings = Settings::default();
        let unreadable =
            |error| format!("{error}; pass --skip-settings to restore only the topics");
        let lost = |error| {
            unreadable(format!(
                "cannot restore ACLs, roles, quotas, users and broker configs: {error}"
            ))
        };
        let Some((catalog, stale)) = archive.settings().map_err(lost)? else {
            let absent = "the store has no ACLs, roles, quotas, users or broker configs; a cluster \
                          writes them from format version 9 on";
            settings.warnings.push(absent.to_owned());
            return if selection.settings_only { Err(absent.to_owned()) } else { Ok(settings) };
        };
        let mut records = decode_records(&catalog.records).map_err(unreadable)?;
        if selection.until.is_some_and(|ms| ms < catalog.written_ms) {
            settings.warnings.push(format!(
                "the ACLs, roles, quotas, users and broker configs are those of {}, which is after \
                 --until; the store keeps only the latest",
                cli::show_time(catalog.written_ms)
            ));
        }
        // Consent to a loss is no consent to revoked passwords.
        let gives_up =
            stale.is_some() && selection.allow_data_loss && !selection.allow_stale_secrets;
        let skips_secrets = selection.skip_secrets || gives_up;
        if let Some(stale) = stale.as_ref().filter(|_| !skips_secrets) {
            settings.warnings.push(accept_stale(stale.written_ms, selection)?);
        }
        let catalog = stale.unwrap_or(catalog);
        let count = catalog.secrets;
        match (&catalog.sealed, key) {
            (Some(sealed), Some(key)) if !skips_secrets => {
                let secrets = key.open(&catalog.records, sealed).ok_or(
                    "the key does not decrypt the users and secret configs in the store: it is not \
                     the lost cluster's millrace.backup.secrets.key, or the object was altered. \
                     Nothing was restored",
                )?;
                records.extend(decode_records(&secrets).map_err(unreadable)?);
            }
            _ if count == 0 => {}
            (Some(_), None) if !skips_secrets => {
                return Err(format!(
                    "the store has {count} encrypted credential(s) and secret config(s); give the lost \
                     cluster's millrace.backup.secrets.key with --secrets-key-file, or pass \
                     --skip-secrets. Nothing was restored"
                ));
            }
            (Some(_), _) => settings
                .warnings
                .push(format!("{count} credential(s) and secret config(s) are skipped")),
            (None, _) => settings.warnings.push(format!(
                "{count} credential(s) and secret config(s) were not uploaded, because \
                 millrace.backup.secrets.key was not set; create them again"
            )),
        }
        records.into_iter().try_for_each(|record| settings.add(record)).map_err(unreadable)?;
        settings.select_configs(selection);
        Ok(settings)
    }

    fn add(&mut self, record: MetadataRecord) -> Result<(), String> {
        match record {
            MetadataRecord::Security(SecurityRecord::CreateAcl(acl)) => self.acls.push(acl),
            MetadataRecord::Security(SecurityRecord::AddRoleMember { role, member }) => {
                self.roles.entry(role.name().to_owned()).or_default().push(member);
            }
            MetadataRecord::Security(SecurityRecord::SetQuota {
                entity,
                kind,
                value: Some(value),
            }) => {
                self.quotas.push((entity, kind.key(), value.get()));
            }
            MetadataRecord::Security(SecurityRecord::SetScramCredential {
                user,
                mechanism,
                credential: Some(credential),
            }) => {
                let text = credential.to_text(mechanism, &user);
                self.users.entry(user).or_default().push(text);
            }
            MetadataRecord::AlterConfig {
                resource: metadata::ConfigResource::Broker(node),
                changes,
            } => {
                let changes = changes.into_iter().filter_map(|it| Some((it.key, it.value?)));
                self.configs.0.entry(node.map(|node| node.0)).or_default().extend(changes);
            }
            _ => {
                return Err(
                    "the store has a kind of setting that only a later release restores".into()
                );
            }
        }
        Ok(())
    }

    fn select_configs(&mut self, selection: &Selection) {
        for configs in self.configs.0.values_mut() {
            configs.retain(|key, _| {
                !(DRIVE_KEYS.contains(&key.as_str())
                    || selection.no_tiering && key == config::BACKUP_KEY)
            });
        }
        self.configs.0.retain(|node, configs| match node {
            _ if configs.is_empty() => false,
            Some(id) if !selection.node_configs => {
                self.warnings.push(format!(
                    "not restored: {} of node {id}, because a node's configs may name the files and \
                     addresses of the lost site; --node-configs restores them",
                    broker_configs::listed(configs)
                ));
                false
            }
            _ => true,
        });
    }

    /// Reports the users and quotas that the cluster keeps. Fails if it would reject the requests for
    /// them or for the ACLs, which it gets only after the records.
    pub fn check(&self, cluster: &mut Client, report: &mut Inventory) -> Result<(), String> {
        let rejected = |count: usize, kind: &str, error: ClientError| {
            format!(
                "the store has {count} {kind}: {error}; or pass --skip-settings. Nothing was restored"
            )
        };
        report.warnings.extend(self.warnings.iter().cloned());
        if let Some(acl) = self.acls.first() {
            let resource_name = Some(acl.resource_name.clone());
            let described =
                cluster.access().acls(&AclFilter { resource_name, ..AclFilter::default() });
            described.map_err(|error| rejected(self.acls.len(), "ACL(s)", error))?;
        }
        let kept =
            self.existing_users(cluster).map_err(|it| rejected(self.users.len(), "user(s)", it))?;
        if !kept.is_empty() {
            let names = listed(&Vec::from_iter(kept));
            report
                .notes
                .push(format!("these users exist already, and keep their passwords: {names}"));
        }
        let own = self
            .existing_quotas(cluster)
            .map_err(|it| rejected(self.quotas.len(), "quota(s)", it))?;
        for ((entity, key, value), own) in self.quotas.iter().zip(own) {
            if let Some(own) = own.filter(|own| own.total_cmp(value).is_ne()) {
                let names = entity
                    .components()
                    .map(|(kind, name)| format!("{kind} {}", name.unwrap_or("(default)")));
                let names = Vec::from_iter(names).join(" and ");
                report
                    .warnings
                    .push(format!("not restored: {key}={value}, because {names} has {own}"));
            }
        }
        Ok(())
    }

    /// Adds the users, quotas, roles and ACLs that the cluster lacks, and returns warnings. ACLs come
    /// last, because they may take rights from the user who restores.
    pub fn apply(&self, cluster: &mut Client) -> Result<Vec<String>, ClientError> {
        let (existing, mut warnings) = (self.existing_users(cluster)?, Vec::new());
        let new = Vec::from_iter(self.users.iter().filter(|(user, _)| !existing.contains(*user)));
        for users in new.chunks(REQUEST_ITEMS_MAX) {
            let credentials =
                Vec::from_iter(users.iter().flat_map(|(_, texts)| texts.iter().cloned()));
            RemoteStore::of(cluster).restore_users(&credentials)?;
        }
        for ((entity, key, value), own) in self.quotas.iter().zip(self.existing_quotas(cluster)?) {
            if own.is_none() {
                cluster.access().alter_quotas(entity, &[(key, Some(*value))])?;
            }
        }
        for (role, members) in &self.roles {
            for members in members.chunks(REQUEST_ITEMS_MAX) {
                cluster.access().set_role_members(role, members, true)?;
            }
        }
        let acls = restorable(&self.acls, &mut warnings);
        acls.chunks(REQUEST_ITEMS_MAX).try_for_each(|acls| cluster.access().create_acls(acls))?;
        Ok(warnings)
    }

    /// Those of the users that the cluster has too.
    fn existing_users(&self, cluster: &mut Client) -> Result<BTreeSet<String>, ClientError> {
        if self.users.is_empty() {
            return Ok(BTreeSet::new());
        }
        let existing = cluster.access().scram_users()?.into_keys();
        Ok(existing.filter(|user| self.users.contains_key(user)).collect())
    }

    /// The cluster's own value of each of the quotas.
    fn existing_quotas(&self, cluster: &mut Client) -> Result<Vec<Option<f64>>, ClientError> {
        if self.quotas.is_empty() {
            return Ok(Vec::new());
        }
        let existing = cluster.access().quotas()?.into_iter().map(|it| (it.entity, it.limits));
        let existing = BTreeMap::from_iter(existing);
        let own = self.quotas.iter().map(|(entity, key, _)| {
            let names =
                entity.components().map(|(kind, name)| (kind.to_owned(), name.map(str::to_owned)));
            existing.get(&BTreeMap::from_iter(names))?.get(*key).copied()
        });
        Ok(own.collect())
    }
}

/// The ACLs to create, in order. Earlier releases stored malformed subnets, which never matched.
fn restorable(acls: &[Acl], warnings: &mut Vec<String>) -> Vec<Acl> {
    let mut acls = acls.to_vec();
    for acl in acls.extract_if(.., |acl| acl.has_subnet() && !acl.can_match()) {
        warnings.push(format!("not restored: an ACL with a malformed subnet: {acl}"));
    }
    // In between two requests, a denial must not be missing where a permission exists.
    acls.sort_by_key(|acl| acl.permission != security::Permission::Deny);
    acls
}

/// The warning about secrets that the cluster could not update, if the operator accepts them.
fn accept_stale(written_ms: i64, selection: &Selection) -> Result<String, String> {
    let warning = format!(
        "the users and secret configs in the store are stale: they were written {}, and the cluster \
         then ran without millrace.backup.secrets.key, so they may have passwords that were revoked",
        age(written_ms)
    );
    match selection.allow_stale_secrets {
        true => Ok(warning),
        false => Err(format!(
            "{warning}; pass --allow-stale-secrets to restore them, or --allow-data-loss to skip \
             them. Nothing was restored"
        )),
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Settings { acls, roles, quotas, users, configs, warnings: _ } = self;
        let (acls, roles, quotas, users) = (acls.len(), roles.len(), quotas.len(), users.len());
        let configs: usize = configs.0.values().map(BTreeMap::len).sum();
        write!(
            f,
            "{acls} ACL(s), {roles} role(s), {quotas} quota(s), {users} user(s) and {configs} broker config(s)"
        )
    }
}

#[cfg(test)]
mod tests {
    use security::{Operation, PatternType, Permission, ResourceType};

    use super::*;

    #[test]
    fn a_malformed_subnet_of_an_earlier_release_does_not_fail_the_restore() {
        let acls = ["10.0.0.0/8", "10.0.0.0/33"].map(|host| Acl {
            host: host.to_owned(),
            permission: Permission::Deny,
            principal: Principal::anonymous(),
            operation: Operation::All,
            resource_type: ResourceType::Topic,
            resource_name: "t".to_owned(),
            pattern_type: PatternType::Literal,
        });
        let mut warnings = Vec::new();
        assert_eq!(restorable(&acls, &mut warnings), acls[..1]);
        assert!(warnings.concat().contains("10.0.0.0/33"), "{warnings:?}");
    }
}
