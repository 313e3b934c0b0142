//! The metadata of tiered storage. The remote segments themselves are listed by their partitions.

use serde::{Deserialize, Serialize};

use crate::image::Image;
use crate::ownership::Ownership;

/// A change of the cluster's tiered storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemoteRecord {
    /// Names the cluster's directory in the object store. The first name stays for good.
    Directory(String),
    /// Replaces this history's claim to that directory.
    Ownership(Ownership),
}

impl RemoteRecord {
    pub(crate) fn apply_to(&self, image: &mut Image) {
        match self {
            RemoteRecord::Directory(name) => {
                image.remote_directory.get_or_insert_with(|| name.as_str().into());
            }
            RemoteRecord::Ownership(ownership) => image.remote_ownership = Some(ownership.clone()),
        }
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
