//! Large batches on three real nodes: written once, recovered, and read from their files.

use crate::last_copies::{files, put_back};
use crate::node::cluster::{Cluster, NODES, wait_ready};
use crate::node::eventually;
use crate::node::requests::{BY_NAME_MAX, fetch};
use crate::node::segments::{headers, stored_bytes, write_record};

const KEYS: u32 = 12;
const VALUE_BYTES: usize = 300_000;

fn written_cluster() -> Cluster {
    let mut cluster =
        Cluster::start_with(|_| "millrace.checkpoint.interval.ms=600000\n".to_owned());
    cluster.create_with("t", 1, 3);
    cluster.wait_in_sync("t");
    for key in 0..KEYS {
        write_record(&cluster.bootstrap(), 0, key, Some(vec![key as u8; VALUE_BYTES]));
    }
    for node in 0..NODES {
        eventually("the node has written the batches once", || {
            let bytes = ["produce_extent_bytes_total", "follower_extent_bytes_total"]
                .map(|name| cluster.metric(node, name));
            (bytes.iter().sum::<u64>() > u64::from(KEYS / 2) * VALUE_BYTES as u64).then_some(())
        });
    }
    (0..NODES).for_each(|node| cluster.kill(node));
    cluster
}

/// Reads the partition from one node, in pieces of a consumer's default size.
fn fetch_all(cluster: &Cluster, node: usize) -> Vec<u8> {
    let (mut connection, mut all) = (cluster.connect(node), Vec::new());
    eventually("the node has served every batch", || {
        let offset = headers(&all).last().map_or(0, |header| header.next_offset());
        let mut request = fetch("t", 0..1);
        let partition = &mut request.topics[0].partitions[0];
        (partition.fetch_offset, partition.partition_max_bytes) = (offset, 1 << 20);
        let mut response = connection.call_up_to(&request, BY_NAME_MAX).expect("a response");
        all.extend(response.responses.remove(0).partitions.remove(0).records.unwrap_or_default());
        (headers(&all).len() >= KEYS as usize).then_some(())
    });
    all
}

fn start_all(cluster: &mut Cluster) {
    let starting: Vec<_> =
        (0..NODES).map(|node| cluster.spawn(node, &cluster.home(node))).collect();
    cluster.running = starting.into_iter().map(|it| Some(wait_ready(it))).collect();
}

#[test]
fn a_replica_fetches_the_extents_that_it_lost_and_then_sends_them_from_its_file() {
    let mut cluster = written_cluster();
    let dir = cluster.home(0).join("data/t-0");
    let written = stored_bytes(&dir);
    std::fs::remove_dir_all(&dir).unwrap();
    start_all(&mut cluster);
    let served = fetch_all(&cluster, 0);
    assert!(!written.is_empty() && served.starts_with(&written));

    // After a clean stop the node has no batch in memory. The first pass fills the read cache.
    cluster.stop(0);
    cluster.restart(0);
    for _ in 0..2 {
        assert!(fetch_all(&cluster, 0) == served);
    }
    assert!(stored_bytes(&dir) == served);
    assert!(cluster.metric(0, "segment_reads_in_place_total") > 0);
}

#[test]
fn a_large_batch_of_two_replicas_is_kept_when_all_wals_are_put_back_after_a_crash() {
    let mut cluster = Cluster::start();
    cluster.create_with("t", 1, 2);
    // After a small batch, the next one gets no index entry.
    write_record(&cluster.bootstrap(), 0, 0, Some(b"small".to_vec()));
    let data = Vec::from_iter((0..NODES).map(|node| cluster.home(node).join("data")));
    let wait_stored = |dir_name: &str, bytes_min: usize| {
        eventually("both replicas have the records in files", || {
            let entries = data.iter().flat_map(|dir| std::fs::read_dir(dir).unwrap().flatten());
            let dirs = entries.filter(|it| it.file_name().to_string_lossy().ends_with(dir_name));
            (dirs.filter(|it| stored_bytes(&it.path()).len() >= bytes_min).count() == 2)
                .then_some(())
        });
    };
    wait_stored("t-0", 1);
    (0..NODES).for_each(|node| cluster.pause(node));
    let private = data.iter().map(|dir| dir.join(".millrace"));
    let backups: Vec<_> = private.map(|dir| (files(&dir), dir)).collect();
    (0..NODES).for_each(|node| cluster.resume(node));
    write_record(&cluster.bootstrap(), 0, 1, Some(vec![1; VALUE_BYTES]));
    wait_stored("t-0", VALUE_BYTES);
    (0..NODES).for_each(|node| cluster.kill(node));

    backups.iter().for_each(|(backup, dir)| put_back(dir, backup));
    start_all(&mut cluster);
    write_record(&cluster.bootstrap(), 0, 2, Some(b"other".to_vec()));
    wait_stored("-stray", VALUE_BYTES);
}
