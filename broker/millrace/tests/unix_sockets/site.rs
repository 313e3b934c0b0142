//! A directory for a node with a port and a Unix socket.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;

use client::{Client, Connection};
use tempfile::TempDir;

use crate::node::Node;
use crate::node::process::binary;

pub struct Site {
    pub dir: TempDir,
    pub socket: PathBuf,
    /// The socket as clients name it.
    pub address: String,
    /// The user that runs the test.
    pub uid: u32,
}

impl Site {
    pub fn new() -> Site {
        let dir = TempDir::new().expect("a directory");
        let (socket, uid) = (dir.path().join("socket"), dir.path().metadata().unwrap().uid());
        Site { address: format!("unix:{}", socket.display()), socket, uid, dir }
    }

    /// `millrace NAME` with the node's file, which ends with `lines`.
    pub fn command(&self, name: &str, lines: &str) -> Command {
        let (dir, socket) = (self.dir.path().display(), self.socket.display());
        let text = format!(
            "node.id=1\nlog.dirs={dir}/data\nlisteners=PLAINTEXT://127.0.0.1:0,LOCAL://{socket}\n\
             millrace.shards=2\nmillrace.log.level=error\noffsets.topic.num.partitions=1\n\
             millrace.shards.realtime.priority=0\nmillrace.cpu.latency.us=-2\n{lines}\n"
        );
        let file = self.dir.path().join("server.properties");
        fs::write(&file, text).expect("a file");
        let mut command = Command::new(binary());
        command.args([name, "--config"]).arg(file);
        command
    }

    pub fn start(&self, lines: &str) -> Node {
        Node::run(self.command("start", lines))
    }

    pub fn connect(&self) -> Connection {
        Connection::open(&self.address).expect("the socket accepts")
    }

    pub fn client(&self) -> Client {
        Client::connect(&self.address).expect("the socket accepts")
    }
}
