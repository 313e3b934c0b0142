//! Values of log fields that must stay short.

use metadata::{Image, RaftGroupId};

/// Clients choose names of up to 32 KiB.
const EXCERPT_BYTES_MAX: usize = 512;
const PARTITIONS_NAMED_MAX: usize = 5;
/// More than the internal topics have in one Raft group of a cluster.
const PARTITIONS_VISITED_MAX: usize = 64;

/// The start of a text that a client chose.
pub fn excerpt(text: &str) -> &str {
    &text[..text.floor_char_boundary(EXCERPT_BYTES_MAX)]
}

/// Names the partitions of a Raft group, as in `t-0, t-3 and 7 more`. Those of internal topics come
/// last, or they would hide the ones that an operator knows.
pub fn partition_names(image: &Image, group: RaftGroupId) -> String {
    let ids = image.partitions().of(group).take(PARTITIONS_VISITED_MAX);
    let mut found: Vec<_> =
        ids.filter_map(|id| Some((image.topic_by_id(id.topic)?, id.index))).collect();
    found.sort_by_key(|(topic, _)| topic.internal);
    let named = found.iter().take(PARTITIONS_NAMED_MAX);
    let names: Vec<String> =
        named.map(|(topic, index)| format!("{}-{index}", topic.name)).collect();
    match image.partitions().count(group) - names.len() {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}
