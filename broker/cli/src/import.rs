//! `millrace import`, and the options, progress and report of every command that loads topics.

use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use client::Client;
use importer::{
    Import, KafkaOptions, KafkaSource, Options, PlannedTopic, Progress, Source, TopicStatus,
};
use indicatif::{HumanBytes, ProgressBar};
use serde_json::json;

use crate::command::{Connect, Output};
use crate::output::{self, note, printable};
use crate::progress;

/// How often progress is printed when standard error is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The log directories of Kafka's brokers and controllers, or directories that contain them
    #[arg(required = true, value_name = "DIR", value_delimiter = ',')]
    dirs: Vec<PathBuf>,
    /// Import only this topic; repeatable
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Do not import this topic; repeatable
    #[arg(long = "exclude-topic", value_name = "TOPIC")]
    excluded_topics: Vec<String>,
    /// A Kafka broker's server.properties; topics keep the retention and other defaults that it sets
    #[arg(long, value_name = "FILE")]
    kafka_config: Option<PathBuf>,
    /// Do not import the offsets and configs of groups
    #[arg(long)]
    skip_groups: bool,
    /// Import partitions without any replica as empty, and skip records that are corrupt on all replicas
    #[arg(long)]
    allow_data_loss: bool,
    #[command(flatten)]
    load: LoadArgs,
}

/// The options of a command that loads topics into a cluster.
#[derive(Debug, clap::Args)]
pub struct LoadArgs {
    /// Replicas of each partition (default: as in the source, up to the number of live nodes)
    #[arg(long, value_parser = clap::value_parser!(i16).range(1..))]
    replication: Option<i16>,
    /// Threads that read and send records
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=64))]
    workers: u8,
    /// Give up when the cluster has been unavailable for this many seconds
    #[arg(long, default_value_t = 120, value_name = "SECONDS")]
    timeout: u64,
    /// Check the source and the cluster and print the plan, but change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: Connect,
}

impl LoadArgs {
    /// A connection to the cluster that is to be loaded.
    pub fn client(&self) -> Result<Client> {
        let target = self.connect.target()?;
        Ok(Client::connect_with(&target.bootstrap, &target.security)?)
    }

    /// Whether nothing is to be changed.
    pub fn is_dry_run(&self) -> bool {
        self.dry_run
    }

    /// Whether the report is to be JSON.
    pub fn wants_json(&self) -> bool {
        self.connect.output == Output::Json
    }
}

pub fn run(args: Args) -> Result<()> {
    let options = KafkaOptions {
        dirs: args.dirs,
        topics: args.topics,
        excluded_topics: args.excluded_topics,
        broker_config: args.kafka_config,
        skips_groups: args.skip_groups,
        allows_data_loss: args.allow_data_loss,
    };
    let spinner = progress::spinner("reading Kafka's directories");
    let source = KafkaSource::open(&options)?;
    drop(spinner);
    load(&source, &args.load)
}

/// Loads a source into the cluster, with progress on standard error, and prints a report.
pub fn load(source: &dyn Source, args: &LoadArgs) -> Result<()> {
    let target = args.connect.target()?;
    let connect = || Client::connect_with(&target.bootstrap, &target.security);
    let (workers, timeout) = (args.workers.into(), Duration::from_secs(args.timeout));
    let options = Options { replication: args.replication, workers, timeout };
    let mut import = Import::plan(source, &connect, options)?;
    if !args.dry_run {
        let bar = progress::bar(import.bytes(), "{msg}: {bytes}/{total_bytes}, {bytes_per_sec}");
        let display = Display { bar, last_line: Mutex::new(Instant::now()) };
        import.run(&display).context("stopped before the end; the same command resumes")?;
    }
    report(source, &import, args)
}

struct Display {
    bar: ProgressBar,
    last_line: Mutex<Instant>,
}

impl Display {
    fn print_line(&self) {
        let (done, total) = (self.bar.position(), self.bar.length().unwrap_or(0));
        if self.bar.is_hidden() {
            note(&format!(
                "{}: {} of {} copied",
                self.bar.message(),
                HumanBytes(done),
                HumanBytes(total)
            ));
        }
    }
}

impl Progress for Display {
    fn step(&self, description: &str) {
        self.bar.set_message(description.to_owned());
        self.print_line();
    }

    fn advance(&self, bytes: u64) {
        self.bar.inc(bytes);
        if let Ok(mut last_line) = self.last_line.try_lock()
            && last_line.elapsed() >= LINE_INTERVAL
        {
            *last_line = Instant::now();
            self.print_line();
        }
    }
}

fn report(source: &dyn Source, import: &Import<'_>, args: &LoadArgs) -> Result<()> {
    let groups = source.inventory().group_offsets.len() - import.running_groups.len();
    let (notes, warnings) = import.remarks();
    let status = |topic: &PlannedTopic<'_>| match (topic.status, args.dry_run) {
        (TopicStatus::New, true) => "new",
        (TopicStatus::Incomplete, true) => "incomplete",
        (TopicStatus::New, false) => "imported",
        (TopicStatus::Incomplete, false) => "resumed",
        (TopicStatus::Complete, _) => "already imported",
    };
    if args.connect.output == Output::Json {
        let topics = import.topics.iter().map(|topic| {
            let partitions = topic.source.partitions.iter().enumerate().map(|(index, it)| {
                json!({ "partition": index, "start_offset": it.log_start, "end_offset": it.end })
            });
            json!({
                "name": topic.source.name,
                "status": status(topic),
                "replication": topic.replication,
                "bytes": topic.source.bytes(),
                "configs": topic.source.configs,
                "partitions": partitions.collect::<Vec<_>>(),
            })
        });
        let report = json!({
            "dry_run": args.dry_run,
            "topics": Vec::from_iter(topics),
            "groups": groups,
            "running_groups": Vec::from_iter(import.running_groups.keys()),
            "notes": notes,
            "warnings": warnings,
        });
        return output::json(&report);
    }
    let rows = import.topics.iter().map(|topic| {
        let (partitions, size) = (topic.source.partitions.len(), HumanBytes(topic.source.bytes()));
        let cells = [partitions.to_string(), topic.replication.to_string(), size.to_string()];
        [topic.source.name.clone()]
            .into_iter()
            .chain(cells)
            .chain([status(topic).to_owned()])
            .collect()
    });
    output::table(&["topic", "partitions", "replication", "size", "status"], rows)?;
    notes.iter().for_each(|line| note(&printable(line)));
    warnings.iter().for_each(|warning| note(&format!("warning: {}", printable(warning))));
    let (topics, ending) = (import.topics.len(), if args.dry_run { "would be" } else { "are" });
    output::lines([format!(
        "{topics} topic(s) and the offsets of {groups} group(s) {ending} in the cluster"
    )])
}
