//! The metadata of tiered storage. The remote segments themselves are listed by their partitions.

use config::DeletionStage;
use serde::{Deserialize, Serialize};

use crate::deletion::DeletionLoss;
use crate::ids::TopicId;
use crate::image::{Image, ImageError};
use crate::ownership::Ownership;

/// A change of the cluster's tiered storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemoteRecord {
    /// Names the cluster's directory in the object store. The first name stays for good.
    Directory(String),
    /// Replaces this history's claim to that directory.
    Ownership(Ownership),
    /// Hides a topic from clients and stops its appends. `DeleteTopic` follows its last uploads.
    BeginDeletion(TopicId),
    /// Has the leaders of a topic that is being deleted abort its open transactions.
    AbortTransactions(TopicId),
    /// Records what the store lacks of a deleted topic.
    DeletionLoss(DeletionLoss),
}

impl RemoteRecord {
    pub(crate) fn apply_to(&self, image: &mut Image) -> Result<(), ImageError> {
        match self {
            RemoteRecord::Directory(name) => {
                image.remote_directory.get_or_insert_with(|| name.as_str().into());
            }
            RemoteRecord::Ownership(ownership) => image.remote_ownership = Some(ownership.clone()),
            RemoteRecord::BeginDeletion(topic) => {
                image.set_deletion(*topic, DeletionStage::Uploading)?;
            }
            RemoteRecord::AbortTransactions(topic) => {
                image.set_deletion(*topic, DeletionStage::Aborting)?;
            }
            RemoteRecord::DeletionLoss(loss) => image.add_deletion_loss(loss),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MetadataRecord, decode_records, encode_records};

    #[test]
    fn the_record_keeps_its_bytes() {
        let records = [MetadataRecord::Remote(RemoteRecord::Directory("d".into()))];
        let bytes = [5, 1, 27, 0, 1, b'd'];
        assert_eq!(encode_records(&records), bytes);
        assert_eq!(decode_records(&bytes).unwrap(), records);
    }
}
