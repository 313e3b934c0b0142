//! The options of `perf`, and the threads of a run.

use super::consumers::{self, Measure};
use super::options;
use super::polling::PollingProducer;
use super::producers::{STAMP_BYTES, Sink, produce};
use super::schedule::Schedule;
use super::tally::{self, Tally};
use crate::connect::{Connect, Target};
use crate::examples::examples;
use crate::interrupt::Interrupt;
use crate::output::note;
use crate::position::{self, Position, duration};
use crate::produce::CodecName;
use crate::progress;
use anyhow::{Result, anyhow, bail};
use clap::{Args, Subcommand, value_parser};
use client::{
    Client, ClientError, ConfigResource, Configs, NewTopic, Partitions, Start, TopicOffsets,
};
use indicatif::ProgressBar;
use millrace_client::Options;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::thread::{self, Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

const DEFAULT_DURATION: Duration = Duration::from_secs(10);
/// How long the consumers may take after the last acknowledgement.
const DELIVERY_WAIT_MAX: Duration = Duration::from_secs(10);
const PANICKED: &str = "a thread of the run panicked";
const RECORD_BYTES_MAX: i64 = 32 * 1024 * 1024;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Write records at a fixed rate, and measure from their due time to their acknowledgement
    #[command(after_help = examples!(
        "millrace perf produce load --rate 50000 --record-size 200 --duration 1m",
        "millrace perf produce load --rate max --records 1000000",
    ))]
    Produce(Load),
    /// Read a topic as fast as possible and measure the fetches, or with `--from end` the records' age
    #[command(after_help = examples!("millrace perf consume load"))]
    Consume(Read),
    /// Like produce, and also measure from the records' due time to their arrival at a consumer
    #[command(after_help = examples!(
        "millrace perf e2e load --rate 10000 --duration 30s --warmup 5s",
    ))]
    E2e(Load),
}

#[derive(Debug, Args)]
pub struct Load {
    /// The topic to write to; it is created if it is missing
    topic: String,
    /// Records per second, or `max` to send whenever a connection is free (a closed loop)
    #[arg(short, long, default_value = "1000", value_parser = rate)]
    rate: Rate,
    /// How long records are due (default: 10s, unless --records is given)
    #[arg(short, long, value_parser = duration)]
    duration: Option<Duration>,
    /// Stop after this many records
    #[arg(short = 'n', long, alias = "count", value_name = "N", value_parser = value_parser!(u64).range(1..))]
    records: Option<u64>,
    /// The size of each value
    #[arg(short = 's', long, alias = "size", default_value_t = 1024, value_name = "BYTES")]
    #[arg(value_parser = value_parser!(u32).range(STAMP_BYTES as i64..=RECORD_BYTES_MAX))]
    pub(super) record_size: u32,
    /// Leave the records that are due in this first part of the run out of the latencies
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    warmup: Option<Duration>,
    /// Requests in flight, each on its own connection
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = value_parser!(u16).range(1..=256))]
    connections: u16,
    /// Compress batches
    #[arg(short, long, value_enum, default_value = "none")]
    codec: CodecName,
    /// The number of partitions if the topic is created (default: the broker's num.partitions)
    #[arg(short, long, value_parser = value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Debug, Args)]
pub struct Read {
    topic: String,
    /// Where to start, as for `millrace consume`
    #[arg(short, long, default_value = "beginning", value_name = "POSITION")]
    #[arg(value_parser = position::parse, allow_hyphen_values = true)]
    from: Position,
    /// Stop after this time (default: at the current end, or 10s with `--from end`)
    #[arg(short, long, value_parser = duration)]
    duration: Option<Duration>,
    #[command(flatten)]
    connect: Connect,
}

/// Records per second; `None` for no limit.
#[derive(Clone, Copy, Debug)]
struct Rate(Option<f64>);

fn rate(text: &str) -> Result<Rate, &'static str> {
    match text.parse::<f64>() {
        Ok(rate) if (0.001..=1e9).contains(&rate) => Ok(Rate(Some(rate))),
        _ if text == "max" => Ok(Rate(None)),
        _ => Err("write a positive number of records per second, or max"),
    }
}

impl Load {
    pub(super) fn warmup_ns(&self) -> u64 {
        self.warmup.unwrap_or_default().as_nanos() as u64
    }

    fn schedule(&self) -> Schedule {
        let length = self.duration.or(self.records.is_none().then_some(DEFAULT_DURATION));
        let end_ns = length.map_or(u64::MAX, |length| length.as_nanos() as u64);
        Schedule::new(self.rate.0, end_ns, self.records.unwrap_or(u64::MAX))
    }
}

/// What the threads of a run share.
pub struct Run {
    /// Tells the records of this run from others in the topic.
    pub id: u64,
    began: Instant,
    /// Also requested when a thread fails.
    pub interrupt: Interrupt,
    pub consumed: AtomicU64,
    pub progress: ProgressBar,
}

type Threads<'scope> = Vec<ScopedJoinHandle<'scope, Result<Tally>>>;

impl Run {
    fn begin(records: Option<u64>) -> Result<Run> {
        let progress = match records {
            Some(records) => progress::bar(records, "{human_pos}/{human_len} records, {per_sec:0}"),
            None => progress::spinner("{human_pos} records, {per_sec:0}"),
        };
        let id = jiff::Timestamp::now().as_nanosecond() as u64;
        let (interrupt, consumed) = (Interrupt::on_signals()?, AtomicU64::new(0));
        Ok(Run { id, began: Instant::now(), interrupt, consumed, progress })
    }

    pub fn now_ns(&self) -> u64 {
        self.began.elapsed().as_nanos() as u64
    }

    /// Runs `work` for each item on its own thread.
    fn spawn<'scope, T: Send>(
        &'scope self,
        scope: &'scope Scope<'scope, '_>,
        items: &'scope mut [T],
        work: impl Fn(&mut T) -> Result<Tally> + Copy + Send + 'scope,
    ) -> Threads<'scope> {
        let spawn =
            |item| scope.spawn(move || work(item).inspect_err(|_| self.interrupt.request()));
        items.iter_mut().map(spawn).collect()
    }
}

fn join(threads: Threads<'_>) -> Result<Tally> {
    threads.into_iter().try_fold(Tally::new(), |sum, thread| {
        Ok(sum.merge(thread.join().map_err(|_| anyhow!(PANICKED))??))
    })
}

/// Each client takes several descriptors for each broker. Above the hard limit, connecting fails.
fn raise_descriptor_limit() {
    let limit = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

pub fn run(command: Command) -> Result<()> {
    raise_descriptor_limit();
    match command {
        Command::Produce(load) => write(&load, false),
        Command::E2e(load) => write(&load, true),
        Command::Consume(args) => read(&args),
    }
}

fn write(load: &Load, is_end_to_end: bool) -> Result<()> {
    let (target, topic) = (load.connect.target()?, &load.topic);
    create_if_missing(&target, load)?;
    let options = options::translate(&target.bootstrap, &load.connect.properties()?)?;
    let mut blocking_clients = Vec::new();
    let polling = options::unless_unsupported(polling_producers(&target, options.clone(), load))?;
    let (mut writers, options) = match polling {
        Some(writers) => (writers, Some(&options)),
        None => (blocking_producers(&target, &mut blocking_clients, load)?, None),
    };
    let mut readers = match is_end_to_end {
        true => consumers::open(&target, options, topic, Position::END)?,
        false => Vec::new(),
    };
    let schedule = load.schedule();
    let (run, schedule) = (Run::begin(schedule.records())?, Mutex::new(schedule));
    // The number of acknowledged records, and when the producers stopped.
    let sent: OnceLock<(u64, Instant)> = OnceLock::new();
    let is_done = |_: &TopicOffsets| {
        sent.get().is_some_and(|(records, at)| {
            run.consumed.load(Ordering::Relaxed) >= *records || at.elapsed() > DELIVERY_WAIT_MAX
        })
    };
    let measure = Measure::EndToEnd { warmup_ns: load.warmup_ns() };
    let (produced, consumed) = thread::scope(|scope| {
        let readers = run
            .spawn(scope, &mut readers, |it| consumers::consume(&mut **it, measure, &run, is_done));
        let produced =
            join(run.spawn(scope, &mut writers, |it| produce(&mut **it, load, &schedule, &run)));
        sent.get_or_init(|| (produced.as_ref().map_or(0, |it| it.records), Instant::now()));
        (produced, join(readers))
    });
    run.progress.finish_and_clear();
    let (produced, consumed) = (produced?, consumed?);
    let missing = produced.records.saturating_sub(consumed.records);
    let mut tallies = vec![("produce", produced)];
    tallies.extend(is_end_to_end.then_some(("e2e", consumed)));
    tally::print(&tallies, load.connect.output)?;
    let unsent =
        schedule.into_inner().unwrap_or_else(PoisonError::into_inner).overdue(run.now_ns());
    if run.interrupt.is_requested() {
        note("millrace: interrupted; the results cover the run so far");
    } else if unsent > 0 {
        bail!(
            "the rate was not sustained: {unsent} records were never sent, so latencies are too low"
        );
    } else if is_end_to_end && missing > 0 {
        bail!("{missing} acknowledged records did not arrive within {DELIVERY_WAIT_MAX:?}");
    }
    Ok(())
}

/// They connect at the same time, because each takes several round trips.
fn polling_producers<'a>(
    target: &Target,
    mut options: Options,
    load: &Load,
) -> Result<Vec<Box<dyn Sink + 'a>>> {
    // A user who may write but not describe configs gets the default.
    let resource = ConfigResource::Topic(load.topic.clone());
    let configs = Configs::of(&mut target.client()?).describe(&resource).unwrap_or_default();
    let limit = configs.into_iter().find(|config| config.name == "max.message.bytes");
    let limit = limit.and_then(|config| config.value?.parse().ok()).unwrap_or(usize::MAX);
    options.batch_bytes_max = limit.clamp(1, options.batch_bytes_max);
    options.compression = options::compression(load.codec);
    thread::scope(|scope| {
        let spawn = |_| scope.spawn(|| PollingProducer::open(&options, &load.topic));
        let mut producers: Vec<Box<dyn Sink>> = Vec::new();
        for thread in (0..load.connections).map(spawn).collect::<Vec<_>>() {
            producers.push(Box::new(thread.join().map_err(|_| anyhow!(PANICKED))??));
        }
        Ok(producers)
    })
}

fn blocking_producers<'a>(
    target: &Target,
    clients: &'a mut Vec<Client>,
    load: &Load,
) -> Result<Vec<Box<dyn Sink + 'a>>> {
    *clients = (0..load.connections).map(|_| target.client()).collect::<Result<_>>()?;
    let mut producers: Vec<Box<dyn Sink + 'a>> = Vec::new();
    for client in clients {
        let mut writer = client.writer(&load.topic, None, load.codec.into())?;
        writer.prepare()?;
        producers.push(Box::new(writer));
    }
    Ok(producers)
}

fn create_if_missing(target: &Target, load: &Load) -> Result<()> {
    let mut client = target.client()?;
    match Partitions::of(&mut client).offsets(&load.topic, None, Start::End) {
        Err(ClientError::NoTopic { topic: name }) => {
            client.create_topic(&NewTopic {
                name,
                partitions: load.partitions,
                ..Default::default()
            })?;
            note(&format!("created topic {}", load.topic));
        }
        found => drop(found?),
    }
    Ok(())
}

fn read(args: &Read) -> Result<()> {
    let target = args.connect.target()?;
    let follows = args.from == Position::END;
    let ends = Partitions::of(&mut target.client()?).offsets(&args.topic, None, Start::End)?;
    let options = options::translate(&target.bootstrap, &args.connect.properties()?)?;
    let open = |options| consumers::open(&target, options, &args.topic, args.from);
    let polling = options::unless_unsupported(open(Some(&options)))?;
    let mut readers = polling.map_or_else(|| open(None), Ok)?;
    let left = |positions: &TopicOffsets| -> u64 {
        let left = |((_, index), offset): (&(String, i32), &i64)| Some(ends.get(index)? - offset);
        positions.iter().filter_map(left).map(|left| left.max(0) as u64).sum()
    };
    let total = readers.iter().map(|reader| left(reader.positions())).sum();
    let run = Run::begin((!follows).then_some(total))?;
    let length = args.duration.or(follows.then_some(DEFAULT_DURATION));
    let is_done = |positions: &TopicOffsets| {
        length.is_some_and(|length| run.began.elapsed() >= length)
            || (!follows && left(positions) == 0)
    };
    let (name, measure) = if follows { ("age", Measure::Age) } else { ("fetch", Measure::Fetch) };
    let consumed =
        thread::scope(|scope| {
            join(run.spawn(scope, &mut readers, |it| {
                consumers::consume(&mut **it, measure, &run, is_done)
            }))
        });
    run.progress.finish_and_clear();
    tally::print(&[(name, consumed?)], args.connect.output)
}
