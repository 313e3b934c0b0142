//! A child process that is killed when it is dropped, so that a failed test leaks none.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read};
use std::ops::{Deref, DerefMut};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Output};
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, waitid,
};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::{MILLRACE_READY, poll};

const PAUSE_TIMEOUT: Duration = Duration::from_secs(30);
const READY_TIMEOUT: Duration = Duration::from_secs(300);

/// Dereferences to [`Child`] for its id and pipes.
pub struct Process {
    child: Child,
    leads_group: bool,
    /// What a node has written together with its ready line.
    after_ready_line: String,
}

impl Process {
    pub fn spawn(command: &mut Command) -> Result<Process> {
        let program = command.get_program().to_string_lossy().into_owned();
        let child = command.spawn().with_context(|| format!("cannot start {program}"))?;
        Ok(Process { child, leads_group: false, after_ready_line: String::new() })
    }

    /// Starts a new process group: signals also reach the child's descendants, and Ctrl-C reaches
    /// none of them (see [`stop_children_when_interrupted`]).
    pub fn spawn_group(command: &mut Command) -> Result<Process> {
        let mut process = Process::spawn(command.process_group(0))?;
        process.leads_group = true;
        groups().insert(process.id());
        Ok(process)
    }

    /// Reads the piped standard output of a Millrace node up to its ready line, and closes it.
    /// Fails if the node exits first. A node that does neither is killed after five minutes.
    pub fn ready_line(&mut self) -> Result<String> {
        self.ready_line_within(READY_TIMEOUT)
    }

    fn ready_line_within(&mut self, timeout: Duration) -> Result<String> {
        let output = self.child.stdout.take().context("standard output is not piped")?;
        let (sender, read) = mpsc::channel();
        std::thread::spawn(move || {
            let mut reader = BufReader::new(output);
            let line =
                (&mut reader).lines().map_while(Result::ok).find(|it| it.contains(MILLRACE_READY));
            let _ = sender.send((line, reader));
        });
        let Ok((line, reader)) = read.recv_timeout(timeout) else {
            self.crash()?;
            bail!("the node is neither ready nor has it exited after {} s", timeout.as_secs());
        };
        self.after_ready_line = String::from_utf8_lossy(reader.buffer()).into_owned();
        line.context("the node exited during startup")
    }

    /// The URL of `console` or `schema.registry.url`, once [`Self::ready_line`] has returned.
    pub fn http_url(&self, name: &str) -> Option<&str> {
        let mut words = self.after_ready_line.split_whitespace();
        words.find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
    }

    /// Does nothing if the process has been reaped, because its id may belong to another by now.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let pid = Pid::from_child(&self.child);
        let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        match (waitid(WaitId::Pid(pid), peek), self.leads_group) {
            (Err(_), _) => Ok(()),
            (Ok(_), true) => Ok(kill_process_group(pid, signal)?),
            (Ok(_), false) => Ok(kill_process(pid, signal)?),
        }
    }

    /// Sends SIGSTOP and waits for all threads to stop. They stop once one of them has received the
    /// signal, which may take a while on a busy machine.
    pub fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)?;
        let is_stopped = |thread: std::io::Result<std::fs::DirEntry>| {
            let stat =
                thread.and_then(|thread| std::fs::read_to_string(thread.path().join("stat")));
            // The state follows the name, which is in parentheses.
            stat.is_ok_and(|stat| stat.rsplit(") ").next().is_some_and(|it| it.starts_with('T')))
        };
        let threads = format!("/proc/{}/task", self.id());
        poll(PAUSE_TIMEOUT, || std::fs::read_dir(&threads).ok()?.all(is_stopped).then_some(()))
            .context("the process did not stop after SIGSTOP")
    }

    /// `kill -9`, and waits for the exit.
    pub fn crash(&mut self) -> Result<()> {
        self.signal(Signal::KILL)?;
        self.child.wait()?;
        Ok(())
    }

    pub fn wait_within(&mut self, timeout: Duration) -> Result<ExitStatus> {
        let exited = poll(timeout, || self.child.try_wait().transpose());
        Ok(exited.with_context(|| format!("still running after {} s", timeout.as_secs()))??)
    }

    /// Like [`Child::wait_with_output`].
    pub fn wait_with_output(mut self) -> Result<Output> {
        let (stdout, stderr) = (self.child.stdout.take(), self.child.stderr.take());
        let reader = std::thread::spawn(|| read_all(stderr));
        let stdout = read_all(stdout)?;
        let stderr = reader.join().ok().context("cannot read standard error")??;
        Ok(Output { status: self.child.wait()?, stdout, stderr })
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.child
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.child
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.crash();
        groups().remove(&self.id());
    }
}

fn read_all(pipe: Option<impl Read>) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    pipe.map(|mut pipe| pipe.read_to_end(&mut bytes)).transpose()?;
    Ok(bytes)
}

/// The process groups that this program has started and not yet dropped.
fn groups() -> MutexGuard<'static, BTreeSet<u32>> {
    static GROUPS: Mutex<BTreeSet<u32>> = Mutex::new(BTreeSet::new());
    GROUPS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// On SIGINT or SIGTERM, kills the groups of [`Process::spawn_group`] and exits.
pub fn stop_children_when_interrupted() -> Result<()> {
    let mut signals = Signals::new([SIGINT, SIGTERM]).context("cannot watch signals")?;
    std::thread::spawn(move || {
        if signals.forever().next().is_some() {
            for group in groups().iter().filter_map(|id| Pid::from_raw(id.cast_signed())) {
                let _ = kill_process_group(group, Signal::KILL);
            }
            std::process::exit(130);
        }
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::Stdio;

    use super::*;

    #[test]
    fn a_node_that_never_becomes_ready_is_killed() {
        let mut silent = Command::new("cat");
        let mut node = Process::spawn(silent.stdin(Stdio::piped()).stdout(Stdio::piped())).unwrap();
        let error = node.ready_line_within(Duration::ZERO).unwrap_err().to_string();
        assert!(error.contains("neither ready"), "{error}");
        assert_eq!(node.wait().unwrap().signal(), Some(Signal::KILL.as_raw()));
    }
}
