//! The dynamic configs of brokers, groups and client metrics subscriptions in an image.

use std::collections::BTreeMap;
use std::ops::Deref;

use imbl::OrdMap;

use crate::record::{ConfigChange, ConfigResource, MetadataRecord};

/// The overrides of each resource that has any; read it as a map.
#[derive(Clone, Debug, Default)]
pub struct StoredConfigs {
    by_resource: OrdMap<ConfigResource, BTreeMap<String, String>>,
    bytes: usize,
}

impl Deref for StoredConfigs {
    type Target = OrdMap<ConfigResource, BTreeMap<String, String>>;

    fn deref(&self) -> &Self::Target {
        &self.by_resource
    }
}

impl StoredConfigs {
    /// The sum of [`StoredConfigs::bytes_of`] over all resources.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The size of a resource's name, keys and values.
    pub fn bytes_of(resource: &ConfigResource, values: &BTreeMap<String, String>) -> usize {
        let name = match resource {
            ConfigResource::Group(name) | ConfigResource::ClientMetrics(name) => name.len(),
            ConfigResource::Topic(_) | ConfigResource::Broker(_) => 0,
        };
        name + values.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>()
    }

    pub(crate) fn to_records(&self) -> impl Iterator<Item = MetadataRecord> {
        // `bytes` is derived.
        let StoredConfigs { by_resource, bytes: _ } = self;
        by_resource.iter().map(|(resource, values)| {
            let changes = values
                .iter()
                .map(|(k, v)| ConfigChange { key: k.clone(), value: Some(v.clone()) })
                .collect();
            MetadataRecord::AlterConfig { resource: resource.clone(), changes }
        })
    }

    pub(crate) fn alter(&mut self, resource: &ConfigResource, changes: &[ConfigChange]) {
        let before = self.by_resource.remove(resource);
        self.bytes -= before.as_ref().map_or(0, |values| Self::bytes_of(resource, values));
        let mut values = before.unwrap_or_default();
        apply_changes(&mut values, changes);
        if !values.is_empty() {
            self.bytes += Self::bytes_of(resource, &values);
            self.by_resource.insert(resource.clone(), values);
        }
    }
}

pub(crate) fn apply_changes(values: &mut BTreeMap<String, String>, changes: &[ConfigChange]) {
    for change in changes {
        match &change.value {
            Some(value) => values.insert(change.key.clone(), value.clone()),
            None => values.remove(&change.key),
        };
    }
}
