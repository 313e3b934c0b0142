//! Runs command lines against a node, and reads what they have changed.

use std::process::Command;

use client::{Client, Leadership, PartitionStatus};
use metadata::FormatVersion;

use crate::node::eventually;
use crate::node::place::{Place, sentence};
use crate::node::process::binary;

pub fn command(asked: &Place, line: &str) -> Command {
    let mut command = Command::new(binary());
    command.args(line.split(' ')).args(["--bootstrap", &asked.address()]);
    command
}

/// The output of a command that must succeed.
pub fn succeeds(asked: &Place, line: &str) -> String {
    let output = command(asked, line).output().expect("the binary runs");
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

/// Asserts that a command fails with these words.
pub fn fails(asked: &Place, line: &str, words: &str) {
    let message = sentence(command(asked, line).output().expect("the binary runs"));
    assert!(message.contains(words), "{line}: {message}");
}

pub fn client(asked: &Place) -> Client {
    Client::connect(&asked.address()).expect("the node accepts")
}

pub fn partitions(asked: &Place, topic: &str) -> Vec<PartitionStatus> {
    let mut all = client(asked).partition_statuses().expect("the node responds");
    all.retain(|partition| partition.topic == topic);
    all
}

/// Waits until all these nodes know each other, and the latest format version.
pub fn wait_formed(places: &[Place]) {
    for place in places {
        eventually("the cluster has formed", || {
            let mut client = client(place);
            let version = Leadership::of(&mut client).overview().ok()?.format_version?;
            let nodes = client.live_nodes().ok()?.len();
            (version == FormatVersion::LATEST.0 && nodes == places.len()).then_some(())
        });
    }
}
