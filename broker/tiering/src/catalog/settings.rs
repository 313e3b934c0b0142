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
use remote_log::{ClusterCatalog, NodeCatalog, StoreError, decode_object, encode_object};
use runtime::task::compute;
use security::{InvalidSealKey, SealKey, SecurityImage, SecurityRecord};

use crate::bucket::Bucket;

const SHARE_STATE_TOPIC: &str = metadata::INTERNAL_TOPICS[2];

/// The key with which a node encrypts the secrets of its backups, if it has one.
///
/// # Errors
/// [`InvalidSealKey`].
pub fn secrets_key(config: &NodeConfig) -> Result<Option<SealKey>, InvalidSealKey> {
    config.values.get(SECRETS_KEY).filter(|text| !text.is_empty()).map(SealKey::parse).transpose()
}

/// What the store has of the cluster's credentials and secret configs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretsState {
    /// Nothing.
    Absent,
    /// The present ones, under this node's key.
    Current,
    /// Those of this time, which may have changed since.
    Stale(i64),
    /// This node's key does not open them.
    OtherKey,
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

    /// The object to write for the encoded catalog `own`. Unchanged settings keep their time, so that a
    /// restore knows whether they are newer than its restore point.
    ///
    /// Without the key, the object also has the store's last catalog with secrets, until the cluster has
    /// none. That catalog is kept whole, because its secrets open only with the records that they were
    /// sealed with.
    pub async fn object_to_write(&self, bucket: &Bucket, own: Bytes) -> Result<Bytes, StoreError> {
        let mut current: ClusterCatalog = decode_object(&own).expect("it was just encoded");
        let Some((stored, stale)) = read(bucket).await? else { return Ok(own) };
        if (&stored.records, stored.secrets, &stored.sealed)
            == (&current.records, current.secrets, &current.sealed)
        {
            current.written_ms = stored.written_ms;
        }
        let stale = stale.unwrap_or(stored);
        if self.key.is_some() || current.secrets == 0 || !has_secrets(&stale) {
            return Ok(encode_object(&current));
        }
        tracing::error!(
            "the credentials and secret configs in the object store are no longer updated, because \
             this node has no millrace.backup.secrets.key; set it on every node"
        );
        Ok(encode_object(&(current, stale)))
    }

    /// Compares the store's secrets with those of `image`.
    pub async fn stored_secrets(
        &self,
        bucket: &Bucket,
        image: &Image,
    ) -> Result<SecretsState, StoreError> {
        let stored = match read(bucket).await? {
            None => return Ok(SecretsState::Absent),
            Some((_, Some(stale))) => return Ok(SecretsState::Stale(stale.written_ms)),
            Some((stored, None)) => stored,
        };
        let stale = SecretsState::Stale(stored.written_ms);
        let Some(key) = self.key.clone().filter(|_| stored.sealed.is_some()) else {
            return Ok(if has_secrets(&stored) { stale } else { SecretsState::Absent });
        };
        let own = self.of(image).await;
        let compare = move || {
            let open = |it: &ClusterCatalog| key.open(&it.records, it.sealed.as_ref()?);
            match open(&stored) {
                None => SecretsState::OtherKey,
                secrets if secrets == open(&own) => SecretsState::Current,
                Some(_) => stale,
            }
        };
        Ok(compute(compare).await)
    }
}

/// The settings of this node's file, and the kinds of state that no catalog has.
pub(crate) fn node_catalog(image: &Image) -> NodeCatalog {
    let is_subscription = |it: &ConfigResource| matches!(it, ConfigResource::ClientMetrics(_));
    let kinds = [
        ("links", !image.links.is_empty()),
        ("delegation tokens", image.security().tokens().iter().next().is_some()),
        ("client metrics subscriptions", image.configs.keys().any(is_subscription)),
        ("the positions of share groups", image.topic(SHARE_STATE_TOPIC).is_some()),
    ];
    let omitted = kinds.into_iter().filter(|(_, exists)| *exists).map(|(kind, _)| kind.to_owned());
    let file = image.defaults().portable_file_values();
    NodeCatalog { file, omitted: omitted.collect(), written_ms: 0 }
}

/// [`ClusterCatalog::decode`] of the store's object; `None` if that is missing or corrupt.
async fn read(
    bucket: &Bucket,
) -> Result<Option<(ClusterCatalog, Option<ClusterCatalog>)>, StoreError> {
    let decode = |bytes: Bytes| ClusterCatalog::decode(&bytes).ok();
    bucket.read_valid(&bucket.layout().cluster_catalog(), None, decode).await
}

fn has_secrets(catalog: &ClusterCatalog) -> bool {
    catalog.sealed.is_some() && catalog.secrets > 0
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
