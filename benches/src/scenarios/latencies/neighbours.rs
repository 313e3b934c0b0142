//! The work that shares the nodes with small records.
//!
//! A neighbour opens the window when its work begins, closes it when the work ends, and returns its
//! rate in MB/s. Jobs of the broker are watched through the sizes of their files, which both
//! systems lay out alike.

use std::net::SocketAddr;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use crate::clock::now_ns;
use crate::load::{Engine, SharedWindow};

use crate::scenarios::clusters::rejoin;
use crate::scenarios::storage::compaction;
use crate::stage::{BIG_BATCHES, Paced, Stage, WAL_BATCHES, evict, read_once, rest, run_topics};
use crate::systems::{Cluster, Departure, Place, System, allocated_bytes, files_below};

/// One key per this many bytes of backlog, so that a quarter of a backlog is compacted.
const BYTES_PER_KEY: u64 = 512;
/// A job that takes longer is rated by its progress so far.
const JOB_SECONDS_MAX: f64 = 60.0;
const JOB_TIMEOUT: Duration = Duration::from_secs(600);
const POLL: Duration = Duration::from_millis(20);

/// The MB/s of [`Neighbour::Ingest`]. The nodes of a cluster write each byte six times to one disk.
pub fn paced_megabytes(place: &Place) -> f64 {
    if place.nodes == 1 { 50.0 } else { 15.0 }
}

/// In the order of a run. Those whose work may outlast their window come last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Neighbour {
    #[value(skip)]
    Nothing,
    /// 50 MB/s in batches of 60 KiB, or 15 MB/s with replicas
    Ingest,
    /// One pass over a backlog that is in no cache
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
    pub fn chosen(wanted: &[Neighbour], place: &Place) -> Vec<Neighbour> {
        let mut all = Neighbour::value_variants().to_vec();
        all.retain(|it| wanted.is_empty() || wanted.contains(it));
        all.retain(|it| {
            let applies = (*it != Neighbour::Uploads || place.system == System::Millrace)
                && (*it != Neighbour::CatchUp || place.nodes >= 3);
            if !applies {
                eprintln!("    {}: does not apply to these nodes", it.name(place));
            }
            applies
        });
        all
    }

    pub fn name(self, place: &Place) -> String {
        let name = match self {
            Neighbour::Nothing => "alone",
            Neighbour::Ingest => &format!("beside {} MB/s of ingest", paced_megabytes(place)),
            Neighbour::Reader => "beside a cold reader",
            Neighbour::FullIngest => "beside ingest at full speed",
            Neighbour::Compaction => "beside compaction",
            Neighbour::Uploads => "beside uploads",
            Neighbour::CatchUp => "beside catch-up",
            Neighbour::Deletion => "beside a deletion",
        };
        name.to_owned()
    }

    /// Creates the neighbour's topic, and returns its name. The node at `spared` keeps running.
    pub fn prepare(self, stage: &mut Stage<'_>, spared: Option<SocketAddr>) -> Result<String> {
        let (cluster, bytes) = (stage.cluster, stage.settings.backlog_bytes);
        let topic = match self {
            Neighbour::Nothing => Ok(String::new()),
            Neighbour::Ingest => return WAL_BATCHES.age_nodes(stage),
            Neighbour::FullIngest => return BIG_BATCHES.reach_steady_state(stage),
            Neighbour::Deletion => BIG_BATCHES.fill(stage, "deleted", bytes),
            Neighbour::Reader => {
                let topic = BIG_BATCHES.fill(stage, "backlog", bytes)?;
                evict(stage, &topic).map(|()| topic)
            }
            Neighbour::Compaction => {
                let (keys, segment) = (bytes / BYTES_PER_KEY, compaction::SMALL_SEGMENT_BYTES);
                let (admin, nodes) = (&mut stage.admin, cluster.place.nodes);
                let topic = run_topics::create("keys", |topic| {
                    compaction::write_twice(admin, topic, nodes, keys.try_into()?, segment)
                })?;
                // Millrace's newest records reach the segments with its next checkpoint.
                let is_flushed = || {
                    live_bytes(stage.cluster, &topic)
                        > (2 * keys * compaction::RECORD_BYTES) as f64 * 0.98
                };
                testkit::poll(JOB_TIMEOUT, || is_flushed().then_some(())).context("no flush")?;
                Ok(topic)
            }
            Neighbour::Uploads => {
                let topic = stage.topic("tiered", BIG_BATCHES.partitions)?;
                let segment_bytes =
                    (bytes / 8 / BIG_BATCHES.partitions as u64).clamp(2 << 20, 1 << 30);
                stage.admin.set_config(
                    Some(&topic),
                    "segment.bytes",
                    &segment_bytes.to_string(),
                )?;
                BIG_BATCHES.write(stage, &topic, bytes).map(|()| topic)
            }
            Neighbour::CatchUp => {
                let topic = stage.topic("missed", BIG_BATCHES.partitions)?;
                // The first node serves the admin requests.
                let mut others = cluster.members()[1..].iter();
                let victim = others.find(|it| Some(it.address) != spared);
                let victim = victim.context("no node can be spared")?.clone();
                cluster.take_down(victim.id, Departure::Kill)?;

                rejoin::wait_for_failover(stage, &topic, victim.address)?;
                BIG_BATCHES.write(stage, &topic, bytes)?;
                rest(stage);
                return cluster.bring_back(victim.id, Departure::Kill).map(|_| topic);
            }
        };
        topic.inspect(|_| rest(stage))
    }

    /// Does the work on the topic from [`Neighbour::prepare`].
    pub fn run(
        self,
        stage: &mut Stage<'_>,
        store: &Path,
        topic: &str,
        window: &SharedWindow,
    ) -> Result<f64> {
        let (cluster, settings) = (stage.cluster, stage.settings);
        let stored = || cluster.stored_bytes(topic) as f64 / f64::from(cluster.place.nodes);
        if !matches!(self, Neighbour::CatchUp | Neighbour::Ingest | Neighbour::FullIngest) {
            sleep(Duration::from_secs_f64(settings.lead_in));
        }
        match self {
            Neighbour::Nothing => {
                window.open();
                sleep(Duration::from_secs_f64(settings.seconds));
                Ok(f64::NAN)
            }
            Neighbour::Ingest | Neighbour::FullIngest => self.produce(stage, topic, window),
            Neighbour::Reader => {
                // A second pass would come from Millrace's read cache, which only a restart empties.
                window.open();
                Ok(read_once(stage, topic, "")?.get("MB/s out"))
            }
            Neighbour::Compaction => compact(stage, topic, window),
            Neighbour::Uploads => {
                let (before, half) = (allocated_bytes(&files_below(store)) as f64, stored() / 2.0);
                stage.admin.set_config(Some(topic), "remote.storage.enable", "true")?;
                // The active segments stay local.
                watch(window, 0.0, || {
                    let uploaded = allocated_bytes(&files_below(store)) as f64 - before;
                    Ok(Progress { bytes: uploaded, is_done: uploaded >= half })
                })
            }
            Neighbour::CatchUp => {
                let (before, replicas) =
                    (cluster.stored_bytes(topic), usize::from(cluster.place.nodes));
                watch(window, 0.0, || {
                    let bytes = cluster.stored_bytes(topic).saturating_sub(before) as f64;
                    let is_done =
                        stage.admin.placed(topic)?.iter().all(|it| it.in_sync == replicas);
                    Ok(Progress { bytes, is_done })
                })
            }
            Neighbour::Deletion => {
                let before = stored();
                stage.admin.delete_topics(&[topic.to_owned()])?;
                // The file system frees the blocks of an unlinked file in the background.
                watch(window, settings.seconds, || {
                    let left = stored();
                    Ok(Progress { bytes: before - left, is_done: left == 0.0 })
                })
            }
        }
    }

    fn produce(self, stage: &mut Stage<'_>, topic: &str, shared: &SharedWindow) -> Result<f64> {
        let mut engine = Engine::new()?;
        match self == Neighbour::FullIngest {
            true => BIG_BATCHES.add_producers(stage, topic, &mut engine)?,
            false => {
                engine = Paced::bulk(1e6 * paced_megabytes(stage.place)).engine(stage, topic)?
            }
        }
        let mut recorder = stage.recorder()?;
        engine.run(&mut recorder, stage.settings.nap, || shared.open(), || shared.close())?;
        let (bytes, errors) = (recorder.acked_bytes, &recorder.errors);
        ensure!(errors.is_empty(), "the neighbour's batches were rejected: {errors:?}");
        ensure!(bytes > 0, "the neighbour wrote nothing in its window");
        Ok(bytes as f64 / 1e6 / recorder.window.seconds())
    }
}

/// The rate counts the bytes of the log before its compaction.
fn compact(stage: &mut Stage<'_>, topic: &str, at: &SharedWindow) -> Result<f64> {
    let before = live_bytes(stage.cluster, topic);
    stage.admin.set_config(Some(topic), "cleanup.policy", "compact")?;
    // Building the offset map changes no file, so the window opens at once.
    at.open();
    watch(at, 0.0, || {
        let share = 1.0 - live_bytes(stage.cluster, topic) / before;
        Ok(Progress { bytes: before * (2.0 * share).max(0.0), is_done: share > 0.45 })
    })
}

/// The size of a topic's current segments, per replica.
fn live_bytes(cluster: &Cluster, topic: &str) -> f64 {
    let segments = cluster.segments(topic).into_iter();
    let bytes: u64 = segments.filter_map(|it| it.metadata().ok()).map(|it| it.len()).sum();
    bytes as f64 / f64::from(cluster.place.nodes)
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
