//! An image as the records that recreate it: the snapshot of the metadata log.

use crate::format_version::FormatVersion;
use crate::image::Image;
use crate::record::{ConfigChange, MetadataRecord};

impl Image {
    /// The records that recreate this image (leadership is not part of it).
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        let mut out = Vec::new();
        if self.format_version() > FormatVersion::V1 {
            out.push(MetadataRecord::FinalizeFormat { version: self.format_version() });
        }
        if self.nodes.values().any(|node| node.link.is_some()) {
            out.push(MetadataRecord::ClusterId { id: self.cluster_id.to_string() });
        }
        out.extend(self.nodes.iter().map(|(id, node)| node.to_record(*id)));
        out.extend(self.removed.iter().flat_map(|(id, node)| node.to_records(*id)));
        for (group, view) in &self.groups {
            let voters = view.voters.to_vec();
            out.push(MetadataRecord::CreateRaftGroup { group: *group, voters });
        }
        for t in self.topics() {
            out.push(MetadataRecord::CreateTopic {
                topic: t.id,
                name: t.name.to_string(),
                partitions: t.partitions.to_vec(),
                configs: t.overrides.iter().map(|(k, v)| (k.into(), v.into())).collect(),
            });
        }
        out.extend(self.reassignments_to_records());
        for (resource, values) in self.configs.iter() {
            let changes = values
                .iter()
                .map(|(k, v)| ConfigChange { key: k.clone(), value: Some(v.clone()) })
                .collect();
            out.push(MetadataRecord::AlterConfig { resource: resource.clone(), changes });
        }
        out.push(MetadataRecord::ProducerIds { next: self.next_producer_id });
        out
    }
}
