//! Builds the catalog of the cluster's ACLs, roles, quotas, users and dynamic broker configs.
//!
//! Lives on: the metadata shard of the steward. The work grows with the number of ACLs, so it runs on
//! another thread, and only after a change. Delegation tokens are left out: they expire within days,
//! and their owners can make new ones.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use config::{NodeConfig, SECRETS_KEY};
use metadata::{ConfigChange, ConfigResource, Image, MetadataRecord, encode_records};
use remote_log::{ClusterCatalog, StoreError, decode_object};
use runtime::task::compute;
use security::{InvalidSealKey, SealKey, SecurityImage, SecurityRecord};

use crate::bucket::Bucket;

/// The key with which a node encrypts the secrets of its backups, if it has one.
///
/// # Errors
/// [`InvalidSealKey`].
pub fn secrets_key(config: &NodeConfig) -> Result<Option<SealKey>, InvalidSealKey> {
    config.values.get(SECRETS_KEY).filter(|text| !text.is_empty()).map(SealKey::parse).transpose()
}

/// What the catalog is made of.
#[derive(Clone, PartialEq)]
struct Source {
    security: SecurityImage,
    configs: Vec<(ConfigResource, BTreeMap<String, String>)>,
}

pub(crate) struct SettingsCatalog {
    pub key: Option<SealKey>,
    last: RefCell<Option<(Source, ClusterCatalog)>>,
}

impl SettingsCatalog {
    pub fn new(config: &NodeConfig) -> SettingsCatalog {
        // A node does not start with an invalid key.
        SettingsCatalog { key: secrets_key(config).unwrap_or(None), last: RefCell::default() }
    }

    pub async fn of(&self, image: &Image) -> ClusterCatalog {
        let configs = image.configs.range(ConfigResource::Broker(None)..);
        let configs = configs.take_while(|(of, _)| matches!(of, ConfigResource::Broker(_)));
        let configs = configs.map(|(of, values)| (of.clone(), values.clone())).collect();
        let source = Source { security: image.security().clone(), configs };
        let (last, key) = (self.last.take(), self.key.clone());
        let (source, catalog) = compute(move || match last {
            Some((known, catalog)) if known == source => (source, catalog),
            _ => {
                let catalog = source.catalog(key.as_ref());
                (source, catalog)
            }
        })
        .await;
        self.last.replace(Some((source, catalog.clone())));
        catalog
    }

    /// Logs an error if this node's next catalog replaces secrets that it cannot seal again. Keeping
    /// them was rejected: they open only with the ACLs that they were sealed with, so a restore would
    /// bring back deleted ACLs and old passwords.
    pub async fn report_erased_secrets(&self, bucket: &Bucket) -> Result<(), StoreError> {
        if self.key.is_some() {
            return Ok(());
        }
        let key = bucket.layout().cluster_catalog();
        let decode = |bytes: Bytes| decode_object::<ClusterCatalog>(&bytes).ok();
        let stored = bucket.read_valid(&key, None, decode).await?;
        let count = stored.filter(|it| it.sealed.is_some()).map_or(0, |it| it.secrets);
        if count > 0 {
            tracing::error!(
                "removing {count} encrypted credential(s) and secret config(s) from the object \
                 store, because this node has no millrace.backup.secrets.key; set it on every node \
                 to upload them again"
            );
        }
        Ok(())
    }
}

impl Source {
    fn catalog(&self, key: Option<&SealKey>) -> ClusterCatalog {
        let (mut public, mut secret) = (Vec::new(), Vec::new());
        for record in self.security.to_records() {
            let list = match record {
                SecurityRecord::CreateAcl(_)
                | SecurityRecord::AddRoleMember { .. }
                | SecurityRecord::SetQuota { .. } => &mut public,
                SecurityRecord::SetScramCredential { .. } => &mut secret,
                SecurityRecord::SetToken(_)
                | SecurityRecord::SetTokenRoles { .. }
                | SecurityRecord::HadScramCredentials
                | SecurityRecord::DeleteAcl(_)
                | SecurityRecord::RemoveRoleMember { .. }
                | SecurityRecord::RemoveToken { .. } => continue,
            };
            list.push(MetadataRecord::Security(record));
        }
        for (resource, values) in &self.configs {
            for (name, value) in values {
                // A key that this release does not know may be a plug-in's password.
                let is_secret = config::key_without_prefix(name).is_none_or(|it| it.is_sensitive());
                let changes = vec![ConfigChange { key: name.clone(), value: Some(value.clone()) }];
                let list = if is_secret { &mut secret } else { &mut public };
                list.push(MetadataRecord::AlterConfig { resource: resource.clone(), changes });
            }
        }
        let records = encode_records(&public);
        let sealed = key.map(|key| key.seal(&records, &encode_records(&secret)));
        ClusterCatalog { records, secrets: secret.len() as u64, sealed, written_ms: 0 }
    }
}
