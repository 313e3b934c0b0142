//! An image as the records that recreate it: the snapshot of the metadata log.

use crate::capacity::CapacityRecord;
use crate::format_version::FormatVersion;
use crate::image::{Image, Topic};
use crate::record::{ConfigChange, MetadataRecord};

impl Topic {
    pub(crate) fn to_records(&self) -> impl Iterator<Item = MetadataRecord> {
        [self.to_record()].into_iter().chain(self.copy_records())
    }

    pub(crate) fn to_record(&self) -> MetadataRecord {
        MetadataRecord::CreateTopic {
            topic: self.id,
            name: self.name.to_string(),
            partitions: self.partitions.to_vec(),
            configs: self.overrides.iter().map(|(k, v)| (k.into(), v.into())).collect(),
        }
    }
}

impl Image {
    /// The records that recreate this image (leadership is not part of it).
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        let mut out = self.records_before_topics();
        out.extend(self.topics().flat_map(|topic| topic.to_records()));
        out.extend(self.records_after_topics());
        out
    }

    pub(crate) fn records_before_topics(&self) -> Vec<MetadataRecord> {
        let mut out = Vec::new();
        if self.format_version() > FormatVersion::V1 {
            out.push(MetadataRecord::FinalizeFormat { version: self.format_version() });
        }
        if self.nodes.values().any(|node| node.link.is_some()) {
            out.push(MetadataRecord::ClusterId { id: self.cluster_id.to_string() });
        }
        out.extend(self.nodes.iter().map(|(id, node)| node.to_record(*id)));
        out.extend(self.removed.iter().flat_map(|(id, node)| node.to_records(*id)));
        out.extend(self.partition_limits.iter().map(|(&node, &partitions_max)| {
            MetadataRecord::Capacity(CapacityRecord::Partitions { node, partitions_max })
        }));
        out.extend(self.drive_records());
        for (group, view) in &self.groups {
            let voters = view.voters.to_vec();
            out.push(MetadataRecord::CreateRaftGroup { group: *group, voters });
        }
        out
    }

    pub(crate) fn records_after_topics(&self) -> Vec<MetadataRecord> {
        let mut out = self.reassignments.to_records();
        out.extend(self.balancer.to_records());
        out.extend(self.links.to_records().map(MetadataRecord::Link));
        for (resource, values) in self.configs.iter() {
            let changes = values
                .iter()
                .map(|(k, v)| ConfigChange { key: k.clone(), value: Some(v.clone()) })
                .collect();
            out.push(MetadataRecord::AlterConfig { resource: resource.clone(), changes });
        }
        if !runtime::Mutant::SecurityNotInSnapshot.is_on() {
            out.extend(self.security().to_records().into_iter().map(MetadataRecord::Security));
        }
        let directory = self.remote_directory.iter().map(|name| name.to_string());
        out.extend(
            directory.map(|name| MetadataRecord::Remote(crate::RemoteRecord::Directory(name))),
        );
        out.push(MetadataRecord::ProducerIds { next: self.next_producer_id });
        out
    }
}
