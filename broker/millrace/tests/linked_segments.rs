//! Segments that an operator has saved with hard links, as `cp -al` makes them.

use std::fs;

use crate::node::records::{create, write};
use crate::node::segments::segment_files;
use crate::node::{Node, eventually};

#[test]
fn a_saved_segment_stays_whole_when_its_topic_is_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let (data, saved) = (dir.path().join("data"), dir.path().join("saved"));
    let node = Node::start(&data, 1, &[]);
    create(&node, "t", 1, &[("file.delete.delay.ms", "0")]);
    write(&node, "t", 0, 600, 10_000);
    assert!(node.stop().success());
    fs::hard_link(&segment_files(&data.join("t-0"))[0], &saved).unwrap();
    let bytes = saved.metadata().unwrap().len();
    assert!(bytes > 2 * runtime::fs::TRUNCATION_BYTES);

    let node = Node::start(&data, 1, &["log.segment.delete.delay.ms=0"]);
    node.client().delete_topic("t").unwrap();
    eventually("the segment is deleted", || {
        (rustix::fs::stat(&saved).unwrap().st_nlink == 1).then_some(())
    });
    assert_eq!(saved.metadata().unwrap().len(), bytes);
}
