//! Installs, starts, monitors and stops the client programs (`clients/README.md`).

use crate::args::Args;
use crate::recorder::{OPS_PER_PROGRAM_MAX, Recorder};
use anyhow::{Context, Result, bail};
use compat::cache::Cache;
use compat::jars::Jars;
use compat::process::{Line, Process};
use compat::toolchain::{CARGO, must};
use serde_json::{Value, json};
use std::ffi::OsString;
use std::fs::File;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

pub const TOPIC: &str = "chaos";
/// Upper bound on the variable part of a record's size, in bytes.
const SIZE: u64 = 300;
/// The same with `--drives`.
pub const LARGE_SIZE: u64 = 128 << 10;
const GROUP: &str = "chaos-group";
/// Process numbers reserved per role: a producer takes the next one after a fatal error.
const PROCESSES_PER_ROLE: u32 = 1000;
/// Process numbers of the librdkafka producer, which is the first role.
pub const LIBRDKAFKA_PRODUCERS: Range<u32> = PROCESSES_PER_ROLE..2 * PROCESSES_PER_ROLE;
/// Long enough for producers to time out a record (60 s) and report it.
pub const EXIT_TIMEOUT: Duration = Duration::from_secs(100);
const READ_TIMEOUT: Duration = Duration::from_secs(600);
const LISTEN: Duration = Duration::from_millis(50);

/// Libraries that a run uses.
pub struct Clients {
    rdkafka: Vec<OsString>,
    java: Option<Vec<OsString>>,
}

fn folder(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "clients", name].iter().collect()
}

impl Clients {
    /// Takes the clients from the cache, or builds them with cargo, Maven and javac.
    pub fn install(args: &Args) -> Result<Self> {
        let cache = Cache::open()?;
        let project = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "-rdkafka"));
        let sources = ["Cargo.toml", "Cargo.lock", "src"].map(|file| project.join(file));
        let built = cache.folder("chaos-rdkafka", &sources, |out| {
            let mut cargo = CARGO.command()?;
            cargo.args(["build", "--quiet", "--locked", "--manifest-path"]).arg(&sources[0]);
            must(cargo.arg("--target-dir").arg(out).env_remove("RUSTFLAGS"))
        })?;
        let java = match args.no_java {
            true => None,
            false => {
                let jars = Jars::install(&cache)?;
                let load = jars.compile(&cache, "chaos-java", &[folder("java")])?.java("Load");
                let words = std::iter::once(load.get_program()).chain(load.get_args());
                Some(words.map(OsString::from).collect())
            }
        };
        let rdkafka = vec![built.join("debug/chaos-rdkafka").into_os_string()];
        Ok(Self { rdkafka, java })
    }

    fn libraries(&self) -> Vec<(&'static str, &[OsString])> {
        let rdkafka = Some(("librdkafka", self.rdkafka.as_slice()));
        rdkafka.into_iter().chain(self.java.as_deref().map(|java| ("Java", java))).collect()
    }
}

/// A running program whose output lines become the history.
struct Running {
    name: &'static str,
    /// The thread that reads the program's output; `None` once joined.
    process: Option<JoinHandle<Result<Process>>>,
    /// Clearing this flag closes the program's input, which asks it to stop.
    keep_running: Arc<AtomicBool>,
}

pub struct Load {
    bootstrap: String,
    partitions: u32,
    size: u64,
    transactions: bool,
    clients: Clients,
    recorder: Arc<Recorder>,
    running: Vec<Running>,
    roles: u32,
    /// Where the logs of programs go.
    out: PathBuf,
}

impl Load {
    pub fn new(
        args: &Args,
        clients: Clients,
        bootstrap: String,
        recorder: Arc<Recorder>,
        out: &Path,
    ) -> Self {
        let (partitions, out) = (args.partitions, out.to_path_buf());
        let transactions = args.transactions;
        Self {
            bootstrap,
            partitions,
            size: if args.drives { LARGE_SIZE } else { SIZE },
            transactions,
            clients,
            recorder,
            running: Vec::new(),
            roles: 0,
            out,
        }
    }

    fn process_number(&mut self) -> u32 {
        self.roles += 1;
        self.roles * PROCESSES_PER_ROLE
    }

    fn start(&self, name: &'static str, words: &[OsString], roles: Value) -> Result<Running> {
        let request = json!({
            "bootstrap": self.bootstrap, "topic": TOPIC, "partitions": self.partitions,
            "size": self.size, "transactions": self.transactions, "roles": roles,
        });
        let (program, args) = words.split_first().context("an empty command")?;
        let mut command = Command::new(program);
        let (recorder, first_op) = (self.recorder.clone(), self.recorder.add_program());
        let number = first_op / OPS_PER_PROGRAM_MAX;
        let log = File::create(self.out.join(format!("clients-{number}-{name}.log")))?;
        command.args(args).arg(request.to_string());
        let process = Process::start_logged(&mut command, Some(log))?;
        let keep_running = Arc::new(AtomicBool::new(true));
        let open = keep_running.clone();
        let listener = std::thread::spawn(move || listen(process, &recorder, first_op, &open));
        Ok(Running { name, process: Some(listener), keep_running })
    }

    pub fn create_topic(&mut self) -> Result<()> {
        let roles = json!([{"role": "create", "replicas": 3}]);
        let words = self.clients.rdkafka.clone();
        self.start("librdkafka", &words, roles)?.end(EXIT_TIMEOUT)
    }

    /// Starts a producer, a tailing consumer and a group member for every library.
    pub fn begin(&mut self, rate: u64) -> Result<()> {
        let libraries: Vec<(&'static str, Vec<OsString>)> =
            self.clients.libraries().into_iter().map(|(n, words)| (n, words.to_vec())).collect();
        let share = rate / libraries.len() as u64;
        for (name, words) in &libraries {
            let [producer, consumer, member] = [(); 3].map(|()| self.process_number());
            let mut roles = vec![
                json!({"role": "producer", "process": producer, "rate": share}),
                json!({"role": "consumer", "process": consumer}),
                json!({"role": "member", "process": member, "group": GROUP}),
            ];
            if self.transactions {
                let (process, input) = (self.process_number(), self.roles % self.partitions);
                roles.push(json!({"role": "processor", "process": process, "input": input}));
            }
            let running = self.start(name, words, roles.into())?;
            self.running.push(running);
        }
        Ok(())
    }

    /// Describes the programs that exited unexpectedly.
    pub fn ended(&mut self) -> Vec<String> {
        let mut messages = Vec::new();
        for running in &mut self.running {
            if running.process.as_ref().is_some_and(JoinHandle::is_finished) {
                let why = match running.end(Duration::ZERO) {
                    Ok(()) => "no error reported".to_owned(),
                    Err(error) => format!("{error:#}"),
                };
                messages.push(format!("the {} clients exited: {why}", running.name));
            }
        }
        self.running.retain(|running| running.process.is_some());
        messages
    }

    /// Stops producing and waits until every sent record is acknowledged or has failed. Returns the
    /// fatal errors that the programs reported.
    pub fn finish(&mut self) -> Vec<String> {
        for running in &self.running {
            running.keep_running.store(false, Ordering::Relaxed);
        }
        let ended = self.running.drain(..).map(|mut running| running.end(EXIT_TIMEOUT));
        ended.filter_map(Result::err).map(|error| format!("{error:#}")).collect()
    }

    /// Every library reads everything from the start to the end.
    pub fn read_all(&mut self) -> Result<()> {
        let libraries: Vec<(&'static str, Vec<OsString>)> =
            self.clients.libraries().into_iter().map(|(n, words)| (n, words.to_vec())).collect();
        let mut readers = Vec::new();
        for (name, words) in &libraries {
            let process = self.process_number();
            let roles = json!([{"role": "reader", "process": process}]);
            readers.push(self.start(name, words, roles)?);
        }
        readers.iter_mut().try_for_each(|reader| {
            reader
                .end(READ_TIMEOUT)
                .with_context(|| format!("{} cannot read to the end", reader.name))
        })
    }
}

impl Running {
    /// Waits for the program to exit; returns its error, if any.
    fn end(&mut self, timeout: Duration) -> Result<()> {
        let Some(listener) = self.process.take() else {
            return Ok(());
        };
        let end = Instant::now() + timeout;
        while !listener.is_finished() && Instant::now() < end {
            std::thread::sleep(LISTEN);
        }
        if !listener.is_finished() {
            bail!("the {} clients did not exit within {} s", self.name, timeout.as_secs());
        }
        let Ok(process) = listener.join() else { bail!("listening to {} panicked", self.name) };
        let mut process = process?;
        let status = process.wait(Duration::from_secs(5))?;
        let errors = process.errors();
        let fatal = errors.lines().find(|line| line.starts_with("fatal:"));
        match (status.success(), fatal) {
            (true, None) => Ok(()),
            (true, Some(fatal)) => bail!("{fatal}"),
            (false, _) => bail!("{status}: {}", errors.lines().last().unwrap_or_default()),
        }
    }
}

fn listen(
    mut process: Process,
    recorder: &Recorder,
    first_op: u64,
    open: &AtomicBool,
) -> Result<Process> {
    let mut asked_to_end = false;
    loop {
        match process.line(LISTEN) {
            Line::Text(line) => recorder.note(first_op, &line)?,
            Line::NotYet => {}
            Line::Ended => return Ok(process),
        }
        if !asked_to_end && !open.load(Ordering::Relaxed) {
            process.end_input();
            asked_to_end = true;
        }
    }
}
