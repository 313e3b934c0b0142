//! The work that shares the nodes with small records.
//!
//! A neighbour opens the window when its work begins, closes it when the work ends, and returns its
//! rate in MB/s. Jobs of the broker are watched through the sizes of their files, which both systems
//! lay out alike.

use std::net::SocketAddr;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use crate::clock::now_ns;
use crate::load::{Engine, OpenLoop, Recorder, SharedWindow};
use crate::scenarios::ingest::{self, BIG_BATCHES, PARTITIONS};
use crate::scenarios::{Settings, Stage, backlog, compaction, paced, rejoin, run_topics};
use crate::systems::{Cluster, Departure, Durability, Place, System};

const PACED_BYTES_PER_SECOND: f64 = 50e6;
/// Ingest at full speed ends after this many backlogs, to bound the disk space.
const INGEST_BACKLOGS: u64 = 4;
/// One key per this many bytes of backlog, so that a quarter of a backlog is compacted.
const BYTES_PER_KEY: u64 = 512;
/// A job that takes longer is rated by its progress so far.
const JOB_SECONDS_MAX: f64 = 60.0;
const JOB_TIMEOUT: Duration = Duration::from_secs(600);
const POLL: Duration = Duration::from_millis(20);

/// The nodes of a run, and Millrace's object store.
pub struct Site<'a> {
    pub cluster: Cluster,
    pub system: System,
    pub place: &'a Place,
    pub store: &'a Path,
}

impl Site<'_> {
    pub fn stage<'s>(&'s self, level: Durability, settings: &'s Settings) -> Result<Stage<'s>> {
        Stage::new(&self.cluster, self.system, level, settings, self.place)
    }

    /// The bytes of a topic per replica.
    fn stored(&self, topic: &str) -> f64 {
        self.cluster.stored_bytes(topic) as f64 / f64::from(self.place.nodes)
    }
}

/// In the order of a run. Those whose work may outlast their window come last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Neighbour {
    #[value(skip)]
    Nothing,
    /// 50 MB/s in batches of 60 KiB
    Ingest,
    /// One pass over a backlog that is not in the page cache
    Reader,
    /// Four producers of 1 MiB batches
    FullIngest,
    /// The compaction of keys that were written twice
    Compaction,
    /// The upload of a backlog; only Millrace ships with an object store client
    Uploads,
    /// A replica that missed a backlog; needs --nodes 3
    CatchUp,
    /// The deletion of a backlog
    Deletion,
}

impl Neighbour {
    /// Those of `wanted`, or of all if it is empty, that can run on these nodes.
    pub fn chosen(wanted: &[Neighbour], site: &Site<'_>) -> Vec<Neighbour> {
        let mut all = Neighbour::value_variants().to_vec();
        all.retain(|it| wanted.is_empty() || wanted.contains(it));
        all.retain(|it| *it != Neighbour::Uploads || site.system == System::Millrace);
        all.retain(|it| *it != Neighbour::CatchUp || site.place.nodes >= 3);
        all
    }

    pub fn name(self) -> &'static str {
        match self {
            Neighbour::Nothing => "alone",
            Neighbour::Ingest => "beside 50 MB/s of ingest",
            Neighbour::Reader => "beside a cold reader",
            Neighbour::FullIngest => "beside ingest at full speed",
            Neighbour::Compaction => "beside compaction",
            Neighbour::Uploads => "beside uploads",
            Neighbour::CatchUp => "beside catch-up",
            Neighbour::Deletion => "beside a deletion",
        }
    }

    /// Creates the neighbour's topic, and returns its name. The node at `spared` keeps running.
    pub fn prepare(
        self,
        site: &mut Site<'_>,
        settings: &Settings,
        spared: Option<SocketAddr>,
    ) -> Result<String> {
        let (level, bytes) = (site.system.default_durability(), settings.backlog_bytes);
        let mut stage = site.stage(level, settings)?;
        match self {
            Neighbour::Nothing => Ok(String::new()),
            Neighbour::Ingest | Neighbour::FullIngest => stage.topic("ingest", PARTITIONS),
            Neighbour::Deletion => ingest::fill(&mut stage, "deleted", bytes),
            Neighbour::Reader => {
                let topic = ingest::fill(&mut stage, "backlog", bytes)?;
                site.cluster.evict_from_caches(&topic).map(|()| topic)
            }
            Neighbour::Compaction => {
                let (keys, segment) = (bytes / BYTES_PER_KEY, compaction::SMALL_SEGMENT_BYTES);
                let (admin, nodes) = (&mut stage.admin, site.place.nodes);
                let topic = run_topics::create("keys", |topic| {
                    compaction::write_twice(admin, topic, nodes, keys.try_into()?, segment)
                })?;
                // Millrace's newest records reach the segments with its next checkpoint.
                let is_flushed = || {
                    live_bytes(site, &topic) > (2 * keys * compaction::RECORD_BYTES) as f64 * 0.98
                };
                testkit::poll(JOB_TIMEOUT, || is_flushed().then_some(())).context("no flush")?;
                Ok(topic)
            }
            Neighbour::Uploads => {
                let topic = stage.topic("tiered", PARTITIONS)?;
                let segment_bytes = (bytes / 8 / PARTITIONS as u64).clamp(2 << 20, 1 << 30);
                stage.admin.set_config(
                    Some(&topic),
                    "segment.bytes",
                    &segment_bytes.to_string(),
                )?;
                ingest::fill_topic(&mut stage, &topic, bytes, &BIG_BATCHES).map(|()| topic)
            }
            Neighbour::CatchUp => {
                let topic = stage.topic("missed", PARTITIONS)?;
                // The first node serves the admin requests.
                let mut others = site.cluster.members()[1..].iter();
                let victim = others.find(|it| Some(it.address) != spared);
                let victim = victim.context("no node can be spared")?.clone();
                site.cluster.take_down(victim.id, Departure::Kill)?;
                let mut stage = site.stage(level, settings)?;
                rejoin::wait_for_failover(&mut stage, &topic, victim.address)?;
                ingest::fill_topic(&mut stage, &topic, bytes, &BIG_BATCHES)?;
                site.cluster.start_one(victim.id).map(|()| topic)
            }
        }
    }

    /// Does the work on the topic from [`Neighbour::prepare`].
    pub fn run(
        self,
        site: &Site<'_>,
        settings: &Settings,
        topic: &str,
        window: &SharedWindow,
    ) -> Result<f64> {
        let stage = &mut site.stage(site.system.default_durability(), settings)?;
        if self != Neighbour::CatchUp {
            sleep(Duration::from_secs_f64(settings.lead_in));
        }
        match self {
            Neighbour::Nothing => {
                window.open();
                sleep(Duration::from_secs_f64(settings.seconds));
                Ok(0.0)
            }
            Neighbour::Ingest | Neighbour::FullIngest => self.produce(stage, topic, window),
            Neighbour::Reader => backlog::read_once_within(stage, topic, window),
            Neighbour::Compaction => compact(site, stage, topic, window),
            Neighbour::Uploads => {
                let (before, half) = (size_of_tree(site.store), site.stored(topic) / 2.0);
                stage.admin.set_config(Some(topic), "remote.storage.enable", "true")?;
                // The active segments stay local.
                watch(window, 0.0, || {
                    let uploaded = (size_of_tree(site.store) - before) as f64;
                    Ok(Progress { bytes: uploaded, is_done: uploaded >= half })
                })
            }
            Neighbour::CatchUp => {
                let (before, replicas) =
                    (site.cluster.stored_bytes(topic), usize::from(site.place.nodes));
                watch(window, 0.0, || {
                    let bytes = site.cluster.stored_bytes(topic).saturating_sub(before) as f64;
                    let is_done =
                        stage.admin.placed(topic)?.iter().all(|it| it.in_sync == replicas);
                    Ok(Progress { bytes, is_done })
                })
            }
            Neighbour::Deletion => {
                let before = site.stored(topic);
                stage.admin.delete_topics(&[topic.to_owned()])?;
                // The file system frees the blocks of an unlinked file in the background.
                watch(window, settings.seconds, || {
                    let left = site.stored(topic);
                    Ok(Progress { bytes: before - left, is_done: left == 0.0 })
                })
            }
        }
    }

    fn produce(self, stage: &mut Stage<'_>, topic: &str, shared: &SharedWindow) -> Result<f64> {
        let window = stage.window(stage.settings.seconds);
        let mut recorder = Recorder::new(window);
        let mut engine = if self == Neighbour::FullIngest {
            recorder.bytes_max = INGEST_BACKLOGS * stage.settings.backlog_bytes;
            ingest::producers(stage, topic, &BIG_BATCHES, window)?
        } else {
            let (mut engine, plan) = (Engine::new()?, paced::steady(topic, window.end_ns));
            let per_second = PACED_BYTES_PER_SECOND / plan.record_bytes as f64;
            let plan = OpenLoop { per_second, batch_bytes: 64 << 10, burst: 60, ..plan };
            stage.add_open_loop(&mut engine, &plan)?;
            engine
        };
        engine.run(&mut recorder, stage.settings.nap, || shared.open(), || shared.close())?;
        let (bytes, errors) = (recorder.acked_bytes, &recorder.errors);
        ensure!(errors.is_empty(), "the neighbour's batches were rejected: {errors:?}");
        ensure!(bytes > 0, "the neighbour ended before its window; raise --backlog-mb");
        Ok(bytes as f64 / 1e6 / recorder.window.seconds())
    }
}

/// The rate counts the bytes of the log before its compaction.
fn compact(site: &Site<'_>, stage: &mut Stage<'_>, topic: &str, at: &SharedWindow) -> Result<f64> {
    let before = live_bytes(site, topic);
    stage.admin.set_config(Some(topic), "cleanup.policy", "compact")?;
    // Building the offset map changes no file, so the window opens at once.
    at.open();
    watch(at, 0.0, || {
        let share = 1.0 - live_bytes(site, topic) / before;
        Ok(Progress { bytes: before * (2.0 * share).max(0.0), is_done: share > 0.45 })
    })
}

/// The size of a topic's current segments, per replica.
fn live_bytes(site: &Site<'_>, topic: &str) -> f64 {
    let files = site.cluster.partition_dirs(topic).into_iter().flat_map(std::fs::read_dir);
    let segments =
        files.flatten().flatten().filter(|it| it.path().extension() == Some("log".as_ref()));
    let bytes: u64 = segments.filter_map(|it| it.metadata().ok()).map(|it| it.len()).sum();
    bytes as f64 / f64::from(site.place.nodes)
}

/// How far a job of the broker is.
struct Progress {
    bytes: f64,
    is_done: bool,
}

/// Keeps the window open from the job's first progress until it is done, and for at least
/// `seconds_min`. Returns the job's rate in the window, once the job is done.
fn watch(
    window: &SharedWindow,
    seconds_min: f64,
    mut poll: impl FnMut() -> Result<Progress>,
) -> Result<f64> {
    /// Less than this may be an index file or a directory.
    const BEGUN_BYTES: f64 = 256e3;
    let (started, mut rate) = (Instant::now(), None);
    let mut polled_ns = now_ns();
    loop {
        let progress = poll()?;
        let at_ns = now_ns();
        if progress.bytes >= BEGUN_BYTES || progress.is_done {
            window.open();
        }
        // The job may have begun right after the previous poll.
        let seconds = at_ns.saturating_sub(window.get().start_ns.min(polled_ns)) as f64 / 1e9;
        if progress.is_done || seconds >= JOB_SECONDS_MAX {
            let rate = *rate.get_or_insert(progress.bytes / 1e6 / seconds);
            if seconds >= seconds_min {
                window.close();
                if progress.is_done {
                    return Ok(rate);
                }
            }
        }
        ensure!(started.elapsed() < JOB_TIMEOUT, "the job took over {JOB_TIMEOUT:?}");
        polled_ns = at_ns;
        sleep(POLL);
    }
}

fn size_of_tree(dir: &Path) -> i64 {
    let size = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => size_of_tree(&entry.path()),
        found => found.map_or(0, |it| it.len() as i64),
    };
    std::fs::read_dir(dir).into_iter().flatten().flatten().map(size).sum()
}
