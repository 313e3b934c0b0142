//! `--storage-mix`: extents, mirrored WALs and tiered storage in one run.
//!
//! Node 1 has one drive and the others have two, and every second partition has one replica. The
//! topic is tiered and keeps little locally, so the final read comes from the object store.

use crate::load::TOPIC;
use crate::membership::{place, retry};
use anyhow::{Result, ensure};
use client::{Client, NewTopic};
use std::path::Path;

const EXTENTS: &str = "millrace_produce_extents_total";
const REMOTE_READS: &str = "millrace_remote_read_bytes_total";
/// The counters that a run must raise, with `--storage-mix` and with `--extents`.
pub const BY_MIX: [&str; 2] = [EXTENTS, REMOTE_READS];
pub const BY_EXTENTS: [&str; 2] = [EXTENTS, "millrace_follower_extent_bytes_total"];
pub const ALL_EXTENTS: &str = "millrace.extent.min.bytes=1\n";

pub fn has_second_drive(node: usize) -> bool {
    node > 1
}

/// The lines to add to a node's configuration. The object store is the directory `store`.
pub fn settings(store: &Path) -> String {
    format!(
        "remote.log.storage.system.enable=true\nmillrace.remote.url=file://{}\n\
         remote.log.manager.task.interval.ms=1000\nlog.retention.check.interval.ms=1000\n\
         {ALL_EXTENTS}",
        store.display()
    )
}

pub fn create_topic(bootstrap: &str, nodes: u32, partitions: u32) -> Result<()> {
    let configs =
        [("remote.storage.enable", "true"), ("local.retention.ms", "5000"), ("segment.ms", "5000")];
    let topic = NewTopic {
        name: TOPIC.to_owned(),
        partitions: Some(partitions.try_into()?),
        replication: Some(3),
        configs: configs.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
    };
    retry("create the topic", |_| Ok(Client::connect(bootstrap)?.create_topic(&topic)?))?;
    let nodes = i32::try_from(nodes)?;
    place(bootstrap, |all| {
        for assigned in all.iter_mut().filter(|it| it.topic == TOPIC && it.partition % 2 == 0) {
            assigned.replicas = vec![assigned.partition / 2 % nodes + 1];
        }
    })
}

/// Fails if the nodes' `metrics` show that the run did not raise these counters.
pub fn check_use(metrics: &str, counters: [&str; 2]) -> Result<()> {
    for name in counters {
        ensure!(testkit::http::metric_sum(metrics, name) > 0.0, "{name} is 0 on every node");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{BY_MIX, EXTENTS, REMOTE_READS, check_use};

    #[test]
    fn a_run_must_write_extents_and_read_from_the_store() {
        let metrics = |extents: u32| {
            format!("{EXTENTS} 0\n{REMOTE_READS} 9\n{EXTENTS}{{shard=\"1\"}} {extents}\n")
        };
        assert!(check_use(&metrics(3), BY_MIX).is_ok());
        assert!(check_use(&metrics(0), BY_MIX).unwrap_err().to_string().contains(EXTENTS));
    }
}
