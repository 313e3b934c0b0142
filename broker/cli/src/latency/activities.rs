//! An operator's words for the activities of a shard.
//!
//! A node names an activity after its API, its timer, or the Rust path of its task.

/// The start of a task's path, and its work. The first match counts.
const TASKS: [(&str, &str); 31] = [
    ("server::", "client connections"),
    ("api::request_context::partitions", "requests from other shards"),
    ("api::request_context::transactional_produce", "requests from other shards"),
    ("api::", "client requests"),
    ("rpc::", "messages between nodes"),
    ("context::", "messages between shards"),
    ("millrace::node::shard", "messages between shards"),
    ("millrace::node::memory_monitor", "memory management"),
    ("millrace::node::drives", "drive checks"),
    ("raft_group::", "committing records"),
    ("replica::hosting::groups", "committing records"),
    ("replica::hosting::", "applying metadata"),
    ("replica::extents::", "writing large batches"),
    ("replica::flush::", "flush"),
    ("replica::checkpoint::", "checkpoint"),
    ("replica::read::", "reads"),
    ("local_store::wal::", "WAL files"),
    ("local_store::", "segment files"),
    ("cluster::", "cluster coordination"),
    ("cluster_link::", "links"),
    ("coordinator_runtime::", "coordinators"),
    ("groups::", "consumer groups"),
    ("transactions::", "transactions"),
    ("share::", "share groups"),
    ("monitoring::", "metrics"),
    ("recovery::", "replica recovery"),
    ("tiering::", "object store"),
    ("upkeep::compaction", "compaction"),
    ("upkeep::retention", "retention"),
    ("upkeep::scrubber", "scrubbing"),
    ("upkeep::", "drive checks"),
];

/// The work that `activity` stands for.
pub fn work_of(activity: &str) -> String {
    if activity.contains("::") {
        // The path of a trait method begins with an angle bracket.
        let path = activity.trim_start_matches('<');
        let known = TASKS.iter().find(|(start, _)| path.starts_with(start));
        return known.map_or("other work", |(_, work)| work).to_owned();
    }

    let is_api = activity.starts_with(char::is_uppercase) && !activity.contains(' ');
    if is_api { format!("{activity} requests") } else { activity.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_activity_is_shown_as_a_rust_path() {
        for (activity, work) in [
            ("upkeep::compaction::Compactor::start", "compaction"),
            ("<api::service::KafkaService as server::Service>::call", "client requests"),
            ("core::pin::Pin", "other work"),
            ("Metadata", "Metadata requests"),
            ("WAL write", "WAL write"),
        ] {
            assert_eq!(work_of(activity), work);
        }
    }
}
