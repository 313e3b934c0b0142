//! System calls, allocations, copies, context switches and CPU per produce request on the hot path.
//!
//! `strace -c -f` counts a node's system calls under load. A preloaded library (`hot_path/count.c`)
//! counts another node's allocations and copies under the same load. A run with neither gives CPU
//! time and context switches. Counts are exact; instrumented runs are never timed. Deferred
//! allocations and copies, made when a node flushes batches to segments, count toward the load that
//! caused them: the counters are read once they have settled.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::host::Usage;
use crate::load::{BatchTemplate, Engine, Payload, Recorder, Saturate};
use crate::results::Sample;
use crate::stage::{Paced, Settings, Stage, warm_up};
use crate::systems::{Cluster, Place};

const SHAPES: [&str; 3] = ["ping 1 000/s with a consumer", "unbatched, saturated", "1 MiB batches"];

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let counter = Counter::build(&place.dir)?;
    settings.for_each_durability(|durability| {
        let cluster = Cluster::plain(place)?;
        warm_up(&cluster, settings)?;
        let mut stage = Stage::new(&cluster, durability, settings)?;
        let traced = SHAPES.map(|shape| trace(&mut stage, shape));
        drop(cluster);
        let cluster = Cluster::configured(place, |cluster| {
            cluster.set_variable("LD_PRELOAD", &counter.library);
            cluster.set_variable("HOT_PATH_COUNTS", &counter.counts);
            // The library sees only the allocations that reach the C library.
            cluster.add_settings("millrace.allocator.cache.bytes=0")
        })?;
        warm_up(&cluster, settings)?;
        let mut stage = Stage::new(&cluster, durability, settings)?;
        traced.into_iter().map(|traced| count_memory(&mut stage, &counter, traced?)).collect()
    })
}

/// A run without instruments, and the system calls per request of a traced one.
struct Traced {
    shape: &'static str,
    plain: Recorder,
    usage: Usage,
    calls: Vec<(String, f64)>,
}

fn trace(stage: &mut Stage<'_>, shape: &'static str) -> Result<Traced> {
    let (plain, usage) = load(stage, shape)?;
    let tracer = Tracer::attach(&stage.cluster.pids())?;
    let requests = load(stage, shape)?.0.all_requests.max(1) as f64;
    let calls = tracer.counts()?.into_iter().map(|(name, count)| (name, count as f64 / requests));
    Ok(Traced { shape, plain, usage, calls: calls.collect() })
}

/// Runs the same load on a node that counts its allocations and copies, and prints all costs.
fn count_memory(stage: &mut Stage<'_>, counter: &Counter, traced: Traced) -> Result<Sample> {
    let (Traced { shape, plain, usage, calls }, before) = (traced, counter.settled()?);
    let counted = load(stage, shape)?.0.all_requests.max(1) as f64;
    let after = counter.settled()?;
    let [allocations, allocated, copies, copied, clock_reads] =
        std::array::from_fn(|at| (after[at] - before[at]) as f64 / counted);
    let (name, durability, requests) =
        (stage.system.name(), stage.durability, plain.acked_requests);
    let [cpu_us, switches, device_bytes] =
        [usage.broker_cpu_s * 1e6, usage.broker_switches as f64, usage.broker_write_bytes as f64]
            .map(|total| total / requests as f64);
    println!(
        "{name} {durability:?}, {shape}: {requests} requests, {cpu_us:.1} us CPU and \
         {switches:.2} context switches each\n    {allocations:8.2} allocations of \
         {allocated:.0} B in total, {copies:.2} copies (64 B or more) of {copied:.0} B in total\n    \
         {clock_reads:8.2} clock reads, {device_bytes:.0} device bytes"
    );
    for (name, count) in calls.iter().filter(|(_, count)| *count >= 0.005) {
        println!("    {count:8.3} {name}");
    }
    let mut sample = stage.sample(shape);
    sample.set("CPU per request", cpu_us);
    sample.set("allocations per request", allocations);
    Ok(Sample { usage, ..sample })
}

/// `millrace.checkpoint.interval.ms` is ten seconds by default.
const SETTLED_SECONDS: u32 = 12;
const SETTLED_SECONDS_MAX: u32 = 120;
/// An idle node makes far fewer allocations per second than this.
const IDLE_PER_SECOND: u64 = 200;

/// The library to preload and the file that holds its counters.
struct Counter {
    library: PathBuf,
    counts: PathBuf,
}

impl Counter {
    fn build(dir: &Path) -> Result<Counter> {
        let counter = Counter { library: dir.join("count.so"), counts: dir.join("counts") };
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("hot_path/count.c");
        let built = Command::new("cc")
            .args(["-O2", "-shared", "-fPIC", "-fno-builtin", "-o"])
            .args([&counter.library, &source])
            .status()
            .context("a C compiler (cc) is needed to count allocations")?;
        if !built.success() {
            bail!("{} does not compile", source.display());
        }
        std::fs::write(&counter.counts, [0; 4096])?;
        Ok(counter)
    }

    /// Reads the counters once the node has been idle for longer than its checkpoint interval.
    fn settled(&self) -> Result<[u64; 5]> {
        let mut quiet = 0;
        for _ in 0..SETTLED_SECONDS_MAX {
            let before = self.read()?;
            std::thread::sleep(Duration::from_secs(1));
            let after = self.read()?;
            quiet = if after[0] - before[0] < IDLE_PER_SECOND { quiet + 1 } else { 0 };
            if quiet == SETTLED_SECONDS {
                return Ok(after);
            }
        }
        bail!("the node did not become idle within {SETTLED_SECONDS_MAX} s");
    }

    fn read(&self) -> Result<[u64; 5]> {
        let bytes = std::fs::read(&self.counts)?;
        let mut counts = [0; 5];
        for (count, field) in counts.iter_mut().zip(bytes.as_chunks().0) {
            *count = u64::from_le_bytes(*field);
        }
        Ok(counts)
    }
}

fn load(stage: &mut Stage<'_>, shape: &str) -> Result<(Recorder, Usage)> {
    let topic = stage.topic("hot-path", 1)?;

    let mut engine = Engine::new()?;
    if shape == SHAPES[0] {
        engine = Paced::small(1_000).engine(stage, &topic)?;
    } else {
        let (connections, record, batch) =
            if shape == SHAPES[1] { (64, 100, 0) } else { (4, 1024, 1 << 20) };
        for _ in 0..connections {
            let template = BatchTemplate::fill(&mut Payload::new(3), record, batch)?;
            let leader = stage.leader(&topic)?;
            stage.add_saturating(&mut engine, leader, Saturate::new(&topic, vec![0]), &template)?;
        }
    }
    let mut recorder = stage.recorder()?;
    let usage = stage.run(&mut engine, &mut recorder)?;
    if !recorder.errors.is_empty() {
        bail!("{shape}: requests were rejected, by error code: {:?}", recorder.errors);
    }
    Ok((recorder, usage))
}

/// An strace attached to a running node.
struct Tracer {
    child: Child,
    output: tempfile::NamedTempFile,
}

impl Tracer {
    fn attach(pids: &[u32]) -> Result<Tracer> {
        let output = tempfile::NamedTempFile::new()?;
        let child = Command::new("strace")
            .args(["-c", "-f", "-qq", "-U", "calls,name"])
            .args(pids.iter().flat_map(|pid| ["-p".to_owned(), pid.to_string()]))
            .arg("-o")
            .arg(output.path())
            .stderr(Stdio::null())
            .spawn()
            .context("strace is needed to count system calls")?;
        std::thread::sleep(Duration::from_millis(500));
        Ok(Tracer { child, output })
    }

    /// Detaches and reads the table.
    fn counts(mut self) -> Result<BTreeMap<String, u64>> {
        let pid = rustix::process::Pid::from_raw(self.child.id() as i32).context("strace's id")?;
        rustix::process::kill_process(pid, rustix::process::Signal::INT)?;
        self.child.wait()?;
        let text = std::fs::read_to_string(self.output.path())?;
        let parse = |line: &str| {
            let mut words = line.split_whitespace();
            let calls = words.next()?.parse().ok()?;
            Some((words.next()?.to_owned(), calls))
        };
        let counts: BTreeMap<String, u64> =
            text.lines().filter_map(parse).filter(|(name, _)| name != "total").collect();
        if counts.is_empty() {
            bail!("strace counted nothing; is ptrace permitted?");
        }
        Ok(counts)
    }
}
