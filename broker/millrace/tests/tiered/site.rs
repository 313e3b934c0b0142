//! A store that several copies of one node use.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use protocol::StrBytes;
use protocol::messages::UpdateFeaturesRequest;
use protocol::messages::update_features_request::FeatureUpdateKey;

use super::tiers::*;
use crate::node::records::{self, create};
use crate::node::{Node, eventually};

pub const SUPERSEDED: &str = "a newer or forked state of this cluster owns";
/// Topic configs that keep the local copy of uploaded records.
pub const WARM: [(&str, &str); 3] = [COLD[0], COLD[1], COLD[2]];

/// A directory with a store, and with the data directories of the nodes that use it.
pub struct Site {
    pub dir: tempfile::TempDir,
    pub settings: Vec<String>,
}

impl Site {
    pub fn new() -> Site {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("millrace.remote.url=file://{}/bucket", dir.path().display());
        let settings = PROMPT.iter().map(|it| it.to_string()).chain([url]).collect();
        Site { dir, settings }
    }

    /// Makes the steward renew its claim only for a reason. A probation then takes five seconds.
    pub fn renew_rarely(&mut self) {
        self.settings.retain(|it| !it.starts_with("remote.log.manager.task.interval.ms"));
        self.settings.push("remote.log.manager.task.interval.ms=600000".to_owned());
    }

    /// The cluster's directory, once it has a catalog of topics.
    pub fn directory(&self) -> PathBuf {
        eventually("the catalog of topics", || {
            let entries = fs::read_dir(self.path("bucket")).ok()?.flatten();
            entries.map(|it| it.path()).find(|it| it.join("catalog/topics").exists())
        })
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn url(&self) -> String {
        format!("file://{}", self.path("bucket").display())
    }

    pub fn start(&self, name: &str) -> (Node, crate::node::process::CapturedLog) {
        let settings = Vec::from_iter(self.settings.iter().map(String::as_str));
        Node::start_listening(&self.path(name), 2, &settings)
    }

    pub fn copy(&self, from: &str, to: &str) {
        let mut copy = Command::new("cp");
        assert!(copy.arg("-r").args([self.path(from), self.path(to)]).status().unwrap().success());
    }

    /// Backs up `original` with 10 cold records of `t`. It then gets 20 more and the topic `newer`.
    pub fn outgrow_a_backup(&self, format_version: Option<i16>) -> Node {
        let (node, _log) = self.start("original");
        format_version.into_iter().for_each(|version| finalize(&node, version));
        create(&node, "t", 1, &COLD);
        write(&mut node.connect(), 0..10);
        wait_until_cold(&mut node.connect(), 10);
        assert!(node.stop().success());
        self.copy("original", "backup");

        let (node, _log) = self.start("original");
        create(&node, "newer", 1, &COLD);
        records::write(&node, "newer", 0, 5, 10);
        write(&mut node.connect(), 10..30);
        wait_until_cold(&mut node.connect(), 30);
        eventually("`newer` is uploaded", || {
            let topics = logs(&self.path("bucket")).into_iter().map(|it| topic_dir(&it));
            (topics.collect::<std::collections::BTreeSet<_>>().len() == 2).then_some(())
        });
        node
    }

    /// The parts of `t` that the backup of [`Site::outgrow_a_backup`] does not know.
    pub fn parts_after_the_backup(&self) -> Vec<PathBuf> {
        let is_newer = |part: &PathBuf| {
            let name = part.parent().unwrap().file_name().unwrap().to_str().unwrap();
            name[..20].parse::<i64>().unwrap() >= 10
        };
        Vec::from_iter(logs(&self.path("bucket")).into_iter().filter(is_newer))
    }
}

pub fn topic_dir(part: &Path) -> PathBuf {
    part.ancestors().nth(3).unwrap().to_owned()
}

pub fn finalize(node: &Node, version: i16) {
    let update = FeatureUpdateKey::default()
        .with_feature(StrBytes::from_static_str("millrace.format.version"))
        .with_max_version_level(version);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    assert_eq!(node.connect().call(&request).unwrap().error_code, 0);
}

/// The files below a directory, with their contents.
pub fn objects(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let below = |path: PathBuf| match path.is_dir() {
        true => objects(&path),
        false => BTreeMap::from([(path.clone(), fs::read(path).unwrap())]),
    };
    paths.flat_map(below).collect()
}

pub fn succeeds(node: &Node, words: &[&str]) -> String {
    let (is_ok, output) = millrace(node, words);
    assert!(is_ok, "{words:?}: {output}");
    output
}

pub fn wait_for_problem(node: &Node, kind: &str) {
    eventually(kind, || {
        millrace(node, &["cluster", "health", "-o", "json"]).1.contains(kind).then_some(())
    });
}
