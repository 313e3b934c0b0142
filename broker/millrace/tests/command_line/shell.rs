//! A node and a home directory in which to run command lines.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;
use testkit::Process;

use crate::node::address::own_host;
use crate::node::process::binary;
use crate::node::{Node, eventually};

const SETTINGS: [&str; 3] = [
    "offsets.topic.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
];

pub struct Shell {
    pub node: Node,
    home: TempDir,
}

/// A command that keeps running, with its output in a file.
pub struct Background {
    pub process: Process,
    output: PathBuf,
}

impl Shell {
    pub fn start(settings: &[&str]) -> Shell {
        let home = tempfile::tempdir().expect("a directory");
        let node = Node::start(&home.path().join("data"), 1, &[&SETTINGS, settings].concat());
        Shell { node, home }
    }

    /// A node whose address stays free while it is down; also returns how to restart it.
    pub fn start_restartable() -> (Shell, impl Fn(Shell) -> Shell) {
        let address = format!("PLAINTEXT://{}:9092", own_host());
        let settings = [format!("listeners={address}"), format!("advertised.listeners={address}")];
        let shell = Shell::start(&[&settings[0], &settings[1]]);
        let restart = move |Shell { node, home }| {
            node.kill();
            let settings = [&SETTINGS[..], &[&settings[0], &settings[1]]].concat();
            Shell { node: Node::start(&home.path().join("data"), 1, &settings), home }
        };
        (shell, restart)
    }

    /// A shell command in which `millrace` is the built binary and talks to the node.
    fn command(&self, line: &str) -> Command {
        let directory = binary().parent().expect("a directory").display();
        let mut command = Command::new("sh");
        command.args(["-c", line]).current_dir(&self.home).env_clear();
        command.env("PATH", format!("{directory}:/usr/bin:/bin")).env("HOME", self.home.path());
        command.env("MILLRACE_BOOTSTRAP", &self.node.address);
        command
    }

    /// Whether the line succeeds, and its output followed by its errors.
    fn run(&self, line: &str) -> (bool, String) {
        let output = self.command(line).output().expect("the shell runs");
        let printed = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8_lossy(&printed).into_owned())
    }

    /// Writes a file in the working directory.
    pub fn write(&self, name: &str, content: &[u8]) {
        fs::write(self.home.path().join(name), content).expect("the file is written");
    }

    pub fn output(&self, line: &str) -> String {
        let (has_succeeded, printed) = self.run(line);
        assert!(has_succeeded, "{line}: {printed}");
        printed
    }

    pub fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.output(&format!("{line} -o json 2>/dev/null"))).expect("JSON")
    }

    /// Runs lines of the form `command == its output`, `command => part of its output` or
    /// `command !> part of its error`. Runs of white space count as one space.
    pub fn transcript(&self, lines: &[&str]) {
        for line in lines {
            let sign = [" == ", " => ", " !> "].into_iter().find(|sign| line.contains(sign));
            let (command, expected) = line.split_once(sign.expect("a sign")).expect("it is there");
            let (has_succeeded, printed) = self.run(command);
            let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
            let matches = match sign {
                Some(" == ") => printed == expected,
                _ => printed.contains(expected),
            };
            assert!(matches && has_succeeded == (sign != Some(" !> ")), "{line}\ngot: {printed}");
        }
    }

    pub fn spawn(&self, name: &str, line: &str) -> Background {
        let output = self.home.path().join(name);
        let mut command = self.command(&format!("exec {line}"));
        command.stdout(File::create(&output).expect("the file is created"));
        Background { process: Process::spawn(&mut command).expect("the shell runs"), output }
    }
}

impl Background {
    pub fn words(&self) -> Vec<String> {
        let printed = fs::read_to_string(&self.output).expect("the file exists");
        printed.split_whitespace().map(str::to_owned).collect()
    }

    pub fn wait_for(&self, words: &[&str]) {
        eventually(&format!("the output {words:?}"), || (self.words() == words).then_some(()));
    }
}
