//! The built binary as a child process: started, killed, stopped, started again on the same data.

use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{ChildStderr, Command, ExitStatus, Output, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::{Client, Connection};
use rustix::process::Pid;
use testkit::{Process, Signal};

/// The timeout of every wait, except that for a ready line.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

pub struct Node {
    child: Process,
    pub address: String,
    /// The node's ready line.
    pub line: String,
}

pub fn binary() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_millrace"))
}

pub(super) fn spawn(command: &mut Command) -> Process {
    Process::spawn(command).expect("the binary runs")
}

pub fn dev(data: &Path, shards: usize, settings: &[&str]) -> Command {
    let mut command = Command::new(binary());
    command.args(["dev", "--port", "0", "--shards", &shards.to_string(), "--data"]);
    command.arg(data);
    for setting in settings {
        command.args(["--set", setting]);
    }
    command
}

/// Runs a start that must fail. If the node becomes ready or waits, it is killed and the test fails.
pub fn rejected(mut command: Command) -> Output {
    let mut child = spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped()));
    let is_ready = child.ready_line().is_ok();
    if is_ready {
        child.crash().expect("the node runs");
    }
    let output = child.wait_with_output().expect("it exits");
    assert!(!is_ready && !output.status.success(), "the node unexpectedly started: {command:?}");
    assert_ne!(output.status.signal(), Some(Signal::KILL.as_raw()), "the node waited: {output:?}");
    output
}

impl Node {
    /// The standard error of a node that fails to start on `data`.
    pub fn startup_error(data: &Path, shards: usize, settings: &[&str]) -> String {
        String::from_utf8_lossy(&rejected(dev(data, shards, settings)).stderr).into_owned()
    }

    /// Starts a node on `data` and waits until it is ready. The system chooses the port.
    pub fn start(data: &Path, shards: usize, settings: &[&str]) -> Node {
        Node::run(dev(data, shards, settings))
    }

    /// Like [`Node::start`], but also captures standard error.
    pub fn start_listening(data: &Path, shards: usize, settings: &[&str]) -> (Node, CapturedLog) {
        Node::run_listening(dev(data, shards, settings))
    }

    /// Runs this command and waits for its ready line.
    pub fn run(command: Command) -> Node {
        Node::launch(command, Stdio::inherit())
    }

    /// Like [`Node::run`], but also captures standard error.
    pub fn run_listening(command: Command) -> (Node, CapturedLog) {
        let mut node = Node::launch(command, Stdio::piped());
        let log = CapturedLog::of(node.child.stderr.take().expect("it is piped"));
        (node, log)
    }

    /// Runs this command without waiting for its ready line.
    pub fn spawn(mut command: Command) -> Starting {
        Starting(spawn(command.stdout(Stdio::piped())))
    }

    /// Like [`Node::spawn`], but also captures standard error.
    pub fn spawn_listening(mut command: Command) -> (Starting, CapturedLog) {
        command.stderr(Stdio::piped());
        let mut starting = Node::spawn(command);
        let stderr = starting.0.stderr.take();
        (starting, CapturedLog::of(stderr.expect("it is piped")))
    }

    /// Runs this command with its own output settings; the node will listen on `address`.
    pub fn unobserved(mut command: Command, address: String) -> Node {
        Node { child: spawn(&mut command), address, line: String::new() }
    }

    fn launch(mut command: Command, stderr: Stdio) -> Node {
        Node::ready(spawn(command.stdout(Stdio::piped()).stderr(stderr)))
    }

    fn ready(mut child: Process) -> Node {
        let line = child.ready_line().expect("a ready line");
        let address =
            line.split_whitespace().find_map(|word| word.strip_prefix("bootstrap.servers="));
        let address = address.unwrap_or_else(|| panic!("no address: {line:?}")).to_owned();
        Node { child, address, line }
    }

    pub fn connect(&self) -> Connection {
        Connection::open(&self.address).expect("the node accepts")
    }

    pub fn client(&self) -> Client {
        Client::connect(&self.address).expect("the node accepts")
    }

    /// The URL of `console` or `schema.registry.url`.
    pub fn http_url(&self, name: &str) -> String {
        self.child.http_url(name).unwrap_or_else(|| panic!("the node has no {name}")).to_owned()
    }

    /// `kill -9`.
    pub fn kill(mut self) {
        self.child.crash().expect("the node runs");
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The process id, for system calls.
    pub fn pid(&self) -> Pid {
        Pid::from_raw(self.id() as i32).expect("a child's id is positive")
    }

    /// A field of `/proc/.../status` for each thread whose name starts with `prefix`, oldest first.
    pub fn thread_status(&self, prefix: &str, field: &str) -> Vec<String> {
        let threads =
            std::fs::read_dir(format!("/proc/{}/task", self.id())).expect("the node runs");
        threads
            .filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("status")).ok())
            .filter(|status| status.starts_with(&format!("Name:\t{prefix}")))
            .filter_map(|status| {
                Some(status.lines().find_map(|line| line.strip_prefix(field))?.trim().into())
            })
            .collect()
    }

    /// Whether the process runs.
    pub fn is_alive(&mut self) -> bool {
        self.child.try_wait().expect("it is our child").is_none()
    }

    /// Sends SIGTERM and returns the exit status.
    pub fn stop(self) -> ExitStatus {
        self.terminate();
        self.wait()
    }

    /// Waits for the node to exit by itself and returns the exit status.
    pub fn wait(mut self) -> ExitStatus {
        self.child.wait_within(TIMEOUT).expect("the node exits")
    }

    /// Suspends the node until [`Node::resume`].
    pub fn pause(&self) {
        self.child.pause().expect("the node is paused");
    }

    pub fn resume(&self) {
        self.child.signal(Signal::CONT).expect("the signal is sent");
    }

    /// Sends SIGTERM and does not wait.
    pub fn terminate(&self) {
        self.child.signal(Signal::TERM).expect("the signal is sent");
    }
}

/// A node that has been spawned but may not be ready yet.
pub struct Starting(Process);

impl Starting {
    /// Waits for the ready line.
    pub fn ready(self) -> Node {
        Node::ready(self.0)
    }
}

/// A node's standard error, captured as it is written.
pub struct CapturedLog(Arc<Mutex<String>>);

impl CapturedLog {
    pub fn of(stderr: ChildStderr) -> CapturedLog {
        let log = Arc::<Mutex<String>>::default();
        let lines = log.clone();
        std::thread::spawn(move || {
            for line in BufReader::new(stderr).lines().map_while(Result::ok) {
                lines.lock().expect("the lock is not poisoned").extend([line.as_str(), "\n"]);
            }
        });
        CapturedLog(log)
    }

    /// Everything so far.
    pub fn so_far(&self) -> String {
        self.0.lock().expect("the lock is not poisoned").clone()
    }

    /// Everything that a node has written before its exit. The reading thread may lag behind that.
    pub fn after_exit(&self) -> String {
        let has_reader_ended = || Arc::strong_count(&self.0) == 1;
        eventually("the end of the log", || has_reader_ended().then_some(()));
        self.so_far()
    }

    /// Waits until the output contains `words`.
    pub fn wait_for(&self, words: &str) {
        eventually(words, || self.so_far().contains(words).then_some(()));
    }
}

/// Polls until `ask` returns a value; fails the test on timeout.
pub fn eventually<T>(what: &str, ask: impl FnMut() -> Option<T>) -> T {
    testkit::poll(TIMEOUT, ask).unwrap_or_else(|| panic!("{what}: timed out after {TIMEOUT:?}"))
}

/// Largest resident memory of a node so far.
pub fn memory_peak_kib(node: &Node) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.id()))
        .expect("the node is running");
    let line =
        status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("/proc has the field");
    line.trim().trim_end_matches(" kB").trim().parse().expect("a number")
}
