//! `millrace cluster recover` for partitions of which only uploads survive.

use std::fs;

use super::point_in_time::committed;
use super::site::{Site, succeeds};
use super::tiers::{logs, millrace};
use crate::node::eventually;
use crate::node::place::{places, voters, wait_fenced};
use crate::node::records::create;
use crate::share_groups::transactions::Producer;

#[test]
fn uploads_keep_their_outcomes_without_markers_or_coordinator_beside_an_unreadable_partition() {
    let site = Site::new();
    let all = places(site.dir.path(), &[1, 2]);
    let settings = format!(
        "{}\nmillrace.remote.url={}\nremote.log.storage.system.enable=true\n\
         remote.log.manager.task.interval.ms=50\ntransaction.state.log.num.partitions=1\n\
         transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1",
        voters(&all[..1]),
        site.url()
    );
    let survivor = all[0].start(&settings);
    let uploaded = |count| {
        eventually("the upload", || {
            let mut parts = logs(&site.path("bucket"));
            parts.retain(|part| part.with_file_name("index").exists());
            (parts.len() == count).then_some(parts)
        })
    };
    for topic in ["unreadable", "t"] {
        create(&survivor, topic, 1, &[(config::BACKUP_KEY, "1000"), ("retention.ms", "-1")]);
    }
    crate::node::records::write(&survivor, "unreadable", 0, 1, 100);
    let unreadable = uploaded(1)[0].ancestors().nth(3).unwrap().to_owned();
    let mut producers = ["commits", "aborts", "open"].map(|id| Producer::new(&survivor, id));
    assert_eq!(producers.each_mut().map(|it| it.send_to("t")), [0, 2, 4]);
    // The open transaction keeps both markers out of the store.
    let [commits, aborts, _open] = producers;
    aborts.end(false);
    commits.end(true);
    uploaded(2);

    let lost = all[1].start(&settings);
    for topic in ["unreadable", "t", "__transaction_state"] {
        succeeds(&survivor, &["partition", "move", topic, "0", "--to", "2"]);
    }
    lost.kill();
    wait_fenced(&all[0], 2);
    fs::remove_dir_all(&unreadable).unwrap();
    std::os::unix::fs::symlink(&unreadable, &unreadable).unwrap();
    let recover = "cluster recover --lost-nodes 2 --allow-data-loss --recreate-empty";
    let (_, output) = millrace(&survivor, &Vec::from_iter(recover.split(' ')));
    assert!(output.contains("1 partitions stay offline"), "{output}");
    assert_eq!(committed(&survivor, "t"), [0, 1]);
}
