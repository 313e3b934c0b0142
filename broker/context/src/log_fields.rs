//! Values of log fields that must stay short.

use metadata::{Image, PartitionId, RaftGroupId};

/// Clients choose names of up to 32 KiB.
const EXCERPT_BYTES_MAX: usize = 512;
const PARTITIONS_NAMED_MAX: usize = 5;

/// The start of a text that a client chose.
pub fn excerpt(text: &str) -> &str {
    &text[..text.floor_char_boundary(EXCERPT_BYTES_MAX)]
}

/// Names the partitions of a Raft group, as in `t-0, t-3 and 7 more`.
pub fn partition_names(image: &Image, group: RaftGroupId) -> String {
    let name =
        |id: PartitionId| Some(format!("{}-{}", image.topic_by_id(id.topic)?.name, id.index));
    let names: Vec<String> =
        image.partitions().of(group).take(PARTITIONS_NAMED_MAX).filter_map(name).collect();
    match image.partitions().count(group) - names.len() {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}
