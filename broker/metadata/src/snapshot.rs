//! An image as the records that recreate it: the snapshot of the metadata log.

use crate::capacity::CapacityRecord;
use crate::drives::DriveRecord;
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
        let mut out = records_before_topics(self);
        out.extend(self.topics().flat_map(|topic| topic.to_records()));
        out.extend(records_after_topics(self));
        out
    }
}

pub(crate) fn records_before_topics(image: &Image) -> Vec<MetadataRecord> {
    let mut out = Vec::new();
    if image.format_version() > FormatVersion::V1 {
        out.push(MetadataRecord::FinalizeFormat { version: image.format_version() });
    }
    if image.nodes.values().any(|node| node.link.is_some()) {
        out.push(MetadataRecord::ClusterId { id: image.cluster_id.to_string() });
    }
    out.extend(image.nodes.iter().map(|(id, node)| node.to_record(*id)));
    out.extend(image.removed.iter().flat_map(|(id, node)| node.to_records(*id)));
    out.extend(image.partition_limits.iter().map(|(&node, &partitions_max)| {
        MetadataRecord::Capacity(CapacityRecord::Partitions { node, partitions_max })
    }));
    out.extend(DriveRecord::all_of(image));
    for (group, view) in &image.groups {
        let voters = view.voters.to_vec();
        out.push(MetadataRecord::CreateRaftGroup { group: *group, voters });
    }
    out
}

pub(crate) fn records_after_topics(image: &Image) -> Vec<MetadataRecord> {
    let mut out = image.reassignments.to_records();
    out.extend(image.balancer.to_records());
    out.extend(image.links.to_records().map(MetadataRecord::Link));
    for (resource, values) in image.configs.iter() {
        let changes = values
            .iter()
            .map(|(k, v)| ConfigChange { key: k.clone(), value: Some(v.clone()) })
            .collect();
        out.push(MetadataRecord::AlterConfig { resource: resource.clone(), changes });
    }
    if !runtime::Mutant::SecurityNotInSnapshot.is_on() {
        out.extend(image.security().to_records().into_iter().map(MetadataRecord::Security));
    }
    let directory = image.remote_directory.iter().map(|name| name.to_string());
    out.extend(directory.map(|name| MetadataRecord::Remote(crate::RemoteRecord::Directory(name))));
    out.push(MetadataRecord::ProducerIds { next: image.next_producer_id });
    out
}
