//! The ACLs, roles, quotas, users and broker configs of a lost cluster.
//!
//! They are added to those of the new cluster, and replace none: its operator has set them later, and
//! may be logged in with them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use client::{Client, ClientError, ConfigResource, Configs, RemoteStore};
use importer::SourceTopic;
use metadata::{MetadataRecord, decode_records};
use remote_archive::Archive;
use security::{Acl, AclFilter, Principal, QuotaEntity, SealKey, SecurityRecord};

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
    /// By node; `None` has those of the cluster.
    configs: BTreeMap<Option<i32>, Vec<(String, Option<String>)>>,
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
                let changes = changes.into_iter().map(|it| (it.key, it.value));
                self.configs.entry(node.map(|node| node.0)).or_default().extend(changes);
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
        for configs in self.configs.values_mut() {
            configs.retain(|(key, _)| {
                !(DRIVE_KEYS.contains(&key.as_str())
                    || selection.no_tiering && key == config::BACKUP_KEY)
            });
        }
        self.configs.retain(|_, configs| !configs.is_empty());
        let nodes = self.configs.keys().flatten().count();
        if nodes > 0 && !selection.node_configs {
            self.configs.retain(|node, _| node.is_none());
            self.warnings.push(format!(
                "the dynamic configs of {nodes} single node(s) may name the files and addresses of \
                 the lost site; --node-configs restores them"
            ));
        }
    }

    /// Fails if the cluster would reject the ACLs, which it gets only after the records.
    pub fn check(&self, cluster: &mut Client) -> Result<(), String> {
        let Some(acl) = self.acls.first() else { return Ok(()) };
        let filter =
            AclFilter { resource_name: Some(acl.resource_name.clone()), ..AclFilter::default() };
        cluster.access().acls(&filter).map(drop).map_err(|error| {
            let count = self.acls.len();
            format!("the store has {count} ACL(s): {error}; or pass --skip-settings. Nothing was restored")
        })
    }

    /// Adds what the cluster lacks, and returns warnings. ACLs come last, because they may take
    /// rights from the user who restores.
    pub fn apply(
        &self,
        cluster: &mut Client,
        restored: &[SourceTopic],
    ) -> Result<Vec<String>, ClientError> {
        let mut warnings = self.apply_configs(cluster, restored)?;
        warnings.extend(self.apply_users(cluster)?);
        self.apply_quotas(cluster)?;
        for (role, members) in &self.roles {
            for members in members.chunks(REQUEST_ITEMS_MAX) {
                cluster.access().set_role_members(role, members, true)?;
            }
        }
        let acls = restorable(&self.acls, &mut warnings);
        acls.chunks(REQUEST_ITEMS_MAX).try_for_each(|acls| cluster.access().create_acls(acls))?;
        Ok(warnings)
    }

    fn apply_users(&self, cluster: &mut Client) -> Result<Option<String>, ClientError> {
        if self.users.is_empty() {
            return Ok(None);
        }
        let existing = cluster.access().scram_users()?;
        let (kept, new): (Vec<_>, Vec<_>) =
            self.users.iter().partition(|(user, _)| existing.contains_key(*user));
        for users in new.chunks(REQUEST_ITEMS_MAX) {
            let credentials =
                Vec::from_iter(users.iter().flat_map(|(_, texts)| texts.iter().cloned()));
            RemoteStore::of(cluster).restore_users(&credentials)?;
        }
        Ok(kept.first().map(|(first, _)| {
            format!(
                "{} user(s), such as {first}, exist already and keep their passwords",
                kept.len()
            )
        }))
    }

    fn apply_quotas(&self, cluster: &mut Client) -> Result<(), ClientError> {
        if self.quotas.is_empty() {
            return Ok(());
        }
        let existing = cluster.access().quotas()?.into_iter().map(|it| (it.entity, it.limits));
        let existing = BTreeMap::from_iter(existing);
        for (entity, key, value) in &self.quotas {
            let names =
                entity.components().map(|(kind, name)| (kind.to_owned(), name.map(str::to_owned)));
            if existing.get(&BTreeMap::from_iter(names)).is_none_or(|it| !it.contains_key(*key)) {
                cluster.access().alter_quotas(entity, &[(key, Some(*value))])?;
            }
        }
        Ok(())
    }

    fn apply_configs(
        &self,
        cluster: &mut Client,
        restored: &[SourceTopic],
    ) -> Result<Vec<String>, ClientError> {
        let restored = BTreeSet::from_iter(restored.iter().map(|topic| &topic.name));
        let has_others =
            cluster.topics()?.iter().any(|it| !it.internal && !restored.contains(&it.name));
        let (live, mut warnings) = (cluster.live_nodes()?, Vec::new());
        for (node, configs) in &self.configs {
            let (resource, source) = match *node {
                None => (ConfigResource::BrokerDefaults, "cluster"),
                Some(id) if live.iter().any(|it| it.id == id) => {
                    (ConfigResource::Broker(id), "node")
                }
                Some(id) => {
                    warnings
                        .push(format!("not restored: the configs of node {id}, which is not live"));
                    continue;
                }
            };
            let mut cluster = Configs::of(cluster);
            let (existing, mut configs) = (cluster.describe(&resource)?, configs.clone());
            configs.retain(|(key, _)| {
                !existing.iter().any(|it| it.name == *key && it.source == source)
            });
            // A default such as log.retention.ms would delete the records of those topics.
            for (key, value) in
                configs.extract_if(.., |(key, _)| has_others && key.starts_with("log."))
            {
                let is_shown = config::broker_key(&key).is_some();
                let value = value.filter(|_| is_shown).unwrap_or_default();
                warnings.push(format!(
                    "not restored: {key}={value}, because the cluster has other topics"
                ));
            }
            // Some keys are valid only together, and one that is rejected must not cost the others.
            if !configs.is_empty() && cluster.alter(&resource, &configs, false).is_err() {
                for config in configs.chunks(1) {
                    match cluster.alter(&resource, config, false) {
                        Err(error) if error.is_transient() => return Err(error),
                        result => {
                            warnings.extend(result.err().map(|it| format!("not restored: {it}")))
                        }
                    }
                }
            }
        }
        Ok(warnings)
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
        let configs: usize = configs.values().map(Vec::len).sum();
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
