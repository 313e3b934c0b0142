//! A client program whose output is read line by line and that can be terminated or killed.
//!
//! The child leads its own process group, so killing it also kills its descendants. Dropping it
//! kills it, so no test leaks a process.

use anyhow::{Context, Result};
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use testkit::Signal;

/// How much of the end of standard error is kept, to explain failures.
const STDERR_KEPT_BYTES_MAX: usize = 64 * 1024;

pub struct Process {
    child: testkit::Process,
    input: Option<ChildStdin>,
    lines: Receiver<String>,
    stderr: Arc<Mutex<String>>,
}

impl Process {
    pub fn start(command: &mut Command) -> Result<Self> {
        Self::start_logged(command, None)
    }

    /// Like [`Self::start`], but also streams standard error to `log`.
    pub fn start_logged(command: &mut Command, mut log: Option<File>) -> Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = testkit::Process::spawn_group(command)?;
        let (sender, lines) = channel();
        let stderr = Arc::new(Mutex::new(String::new()));
        let output = child.stdout.take().context("no standard output")?;
        let both = sender.clone();
        std::thread::spawn(move || read_lines(output, |line| both.send(line).is_ok()));
        let errors = child.stderr.take().context("no standard error")?;
        let kept = stderr.clone();
        std::thread::spawn(move || {
            read_lines(errors, |line| {
                // A failure to write the log is ignored.
                let _ = log.as_mut().map(|log| writeln!(log, "{line}"));
                let mut kept = kept.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
                kept.push_str(&line);
                kept.push('\n');
                if kept.len() > STDERR_KEPT_BYTES_MAX {
                    let from = kept.ceil_char_boundary(STDERR_KEPT_BYTES_MAX / 2);
                    kept.drain(..from);
                }
                true
            });
            drop(sender);
        });
        let input = child.stdin.take();
        Ok(Self { child, input, lines, stderr })
    }

    /// The next line of standard output, waiting for at most `timeout`.
    pub fn line(&self, timeout: Duration) -> Line {
        match self.lines.recv_timeout(timeout) {
            Ok(line) => Line::Text(line),
            Err(RecvTimeoutError::Timeout) => Line::NotYet,
            Err(RecvTimeoutError::Disconnected) => Line::Ended,
        }
    }

    /// The retained end of standard error.
    pub fn errors(&self) -> String {
        let text = self.stderr.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        text.trim().to_owned()
    }

    /// The reason for the exit in one line: the panic message, or else the last line of errors.
    pub fn exit_reason(&self) -> String {
        testkit::exit_reason(&self.errors())
    }

    pub fn write(&mut self, text: &[u8]) -> Result<()> {
        let input = self.input.as_mut().context("standard input is closed")?;
        input.write_all(text).context("the process does not read its input")
    }

    pub fn end_input(&mut self) {
        self.input = None;
    }

    pub fn terminate(&self) {
        let _ = self.child.signal(Signal::TERM);
    }

    /// `kill -9` of the process and all that it started.
    pub fn crash(&mut self) {
        let _ = self.child.crash();
    }

    pub fn exited(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    pub fn wait(&mut self, timeout: Duration) -> Result<ExitStatus> {
        self.child.wait_within(timeout)
    }
}

pub enum Line {
    Text(String),
    NotYet,
    Ended,
}

fn read_lines(from: impl Read, mut each: impl FnMut(String) -> bool) {
    let mut reader = BufReader::new(from);
    let mut bytes = Vec::new();
    while let Ok(1..) = reader.read_until(b'\n', &mut bytes) {
        let line = String::from_utf8_lossy(&bytes).trim_end_matches('\n').to_owned();
        bytes.clear();
        if !each(line) {
            return;
        }
    }
}
