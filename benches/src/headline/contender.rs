//! One system in a headline run. Only one contender uses a CPU at a time; the others are parked.
//!
//! A parked Millrace node is stopped, because it restarts in milliseconds. A parked Kafka broker is
//! suspended with SIGSTOP, so that it keeps its compiled code. Local clusters are discarded: their
//! nodes would hold elections after a pause.

use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tls::rustls::ClientConfig;

use super::experiment::{Experiment, PLAIN, default_durability};
use super::plan::{Entrant, Window};
use crate::sample::Sample;
use crate::scenarios::{
    Settings, Stage, backlog, encryption, failover, fan_out, ingest, ping, run_shared, run_topics,
    transactions, warm_up,
};
use crate::systems::{Cluster, Durability, KafkaThreads, Place, Remote, System, add_tls_listeners};

/// The controller would otherwise fence its own broker after a pause.
const KAFKA_SURVIVES_PAUSE: &str = "broker.session.timeout.ms=3600000\n";
/// The topics of a warm-up are removed after each slice, to bound the disk space.
const WARM_UP_SLICE_SECONDS: f64 = 10.0;
const NATIVE_WARM_UP_SECONDS: f64 = 2.0;
/// After its warm-up a new node trims its WAL. A hypervisor also reclaims the freed memory, every
/// two seconds, and stalls the disk meanwhile.
const REST_AFTER_WARM_UP: Duration = Duration::from_secs(7);
/// Local nodes are killed if a step takes this much longer than its load.
const STEP_SLACK: Duration = Duration::from_secs(75);
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);
const LATENCY_RATE: u32 = 1_000;

pub struct Contender {
    pub system: System,
    /// Of Millrace; a local Kafka's variant is the size of its thread pools.
    pub variant: &'static str,
    pub place: Place,
    /// Whether new nodes also get a TLS listener.
    pub has_tls: bool,
    remote: Option<Remote>,
    /// `None` before the first use and after a failure.
    nodes: Option<Nodes>,
}

struct Nodes {
    cluster: Cluster,
    threads: KafkaThreads,
    tls: Option<Arc<ClientConfig>>,
    /// Declared after the cluster, whose processes must exit first.
    _dir: TempDir,
}

impl Contender {
    pub fn local(system: System, variant: &'static str, place: Place) -> Contender {
        Contender { system, variant, place, has_tls: false, remote: None, nodes: None }
    }

    pub fn remote(remote: Remote, place: Place) -> Contender {
        Contender { remote: Some(remote), ..Contender::local(remote.system, PLAIN, place) }
    }

    pub fn entrant(&self) -> Entrant {
        (self.system, self.variant)
    }

    /// The thread pools to measure; `None` where they do not apply or cannot be changed. Those in
    /// use come first, so the order alternates.
    pub fn thread_choices(&self) -> Vec<Option<KafkaThreads>> {
        match (self.system, self.remote) {
            (System::Kafka, None) => {
                let mut all = self.place.kafka_threads.candidates().to_vec();
                all.sort_by_key(|it| self.nodes.as_ref().is_some_and(|nodes| nodes.threads != *it));
                all.into_iter().map(Some).collect()
            }
            _ => vec![None],
        }
    }

    /// The I/O back end that a local Millrace node has logged.
    pub fn backend(&self) -> Option<&'static str> {
        let member = self.nodes.as_ref()?.cluster.members().first()?;
        let log = std::fs::read_to_string(member.dir.join("node.log")).ok()?;
        ["io_uring", "epoll"].into_iter().find(|it| log.contains(&format!("I/O backend: {it}")))
    }

    /// Makes the nodes serve requests; new ones are warmed up.
    pub fn wake(&mut self, settings: &Settings) -> Result<()> {
        let woken = match &mut self.nodes {
            None => self.start(settings),
            Some(_) if self.remote.is_some() => Ok(()),
            Some(nodes) if self.system == System::Kafka => nodes.cluster.signal(Signal::CONT),
            Some(nodes) => nodes.cluster.start().and_then(|()| nodes.cluster.ready().map(drop)),
        };
        woken.inspect_err(|_| self.discard())
    }

    fn start(&mut self, settings: &Settings) -> Result<()> {
        let (system, place) = (self.system, &self.place);
        let dir = tempfile::Builder::new().prefix("headline-").tempdir_in(&place.dir)?;
        let mut cluster = match self.remote {
            Some(remote) => Cluster::remote(remote, place),
            None => Cluster::format(system, dir.path(), place)?,
        };
        if system == System::Kafka && place.nodes == 1 {
            cluster.add_settings(KAFKA_SURVIVES_PAUSE)?;
        }
        let tls = self.has_tls.then(|| add_tls_listeners(&cluster)).transpose()?;
        cluster.start()?;
        cluster.ready()?;
        let threads = place.kafka_threads.candidates()[0];
        let nodes = self.nodes.insert(Nodes { cluster, threads, tls, _dir: dir });
        let mut left = match system {
            System::Kafka => settings.warm_up,
            System::Millrace => settings.warm_up.min(NATIVE_WARM_UP_SECONDS),
        };
        while left > 0.0 {
            let (cluster, seconds) = (&nodes.cluster, left.min(WARM_UP_SLICE_SECONDS));
            let mut stage = Stage::new(cluster, system, Durability::Memory, settings, place)?;
            watched(cluster, seconds, || warm_up(&mut stage, seconds)).context("warming up")?;
            if system == System::Kafka {
                nodes.remove_topics(system)?;
            }
            left -= seconds;
        }
        if system == System::Kafka || self.remote.is_some() || settings.warm_up == 0.0 {
            return Ok(());
        }
        // A new WAL zeroes its files until there are enough to recycle, which takes bytes, not time.
        // A cluster is measured at once, so it must also have touched all its buffers.
        let bytes = settings.backlog_bytes * if place.nodes > 1 { 2 } else { 1 };
        let mut stage = Stage::new(&nodes.cluster, system, Durability::Synced, settings, place)?;
        let fill = if place.nodes > 1 { ingest::fill } else { ingest::fill_through_wal };
        watched(&nodes.cluster, 0.0, || fill(&mut stage, "warm-up", bytes))
            .context("warming up")?;
        // The first round begins like the later ones, with nothing to flush.
        if place.nodes == 1 {
            nodes.remove_topics(system)?;
            nodes.stop_and_remove_files()?;
            nodes.cluster.start()?;
            nodes.cluster.ready()?;
            if !settings.quick {
                std::thread::sleep(REST_AFTER_WARM_UP);
            }
        }
        Ok(())
    }

    /// Measures one window.
    pub fn measure(
        &mut self,
        experiment: Experiment,
        Window { durability, threads }: Window,
        settings: &Settings,
    ) -> Result<Sample> {
        let system = self.system;
        let nodes = self.nodes.as_mut().context("the nodes are not running")?;
        nodes.resize_pools(threads)?;
        // A synced window must not pay for the dirty pages of the one before.
        rustix::fs::sync();
        let Nodes { cluster, tls, .. } = nodes;
        let sample = watched(cluster, settings.seconds, || {
            let mut stage = Stage::new(cluster, system, durability, settings, &self.place)?;
            match experiment {
                Experiment::Latency => ping::run_rate(&mut stage, LATENCY_RATE),
                Experiment::Backlog => backlog::run_from_cold(&mut stage),
                Experiment::FanOut => fan_out::run_wide(&mut stage),
                Experiment::Transactions => transactions::run_unpaced(&mut stage),
                Experiment::Tls => {
                    encryption::measure_ingest(&mut Stage { tls: tls.clone(), ..stage })
                }
                _ => run_shared(experiment.scenario(), &mut stage)?.pop().context("no sample"),
            }
        })?;
        let variant = threads.map_or(self.variant, KafkaThreads::name).to_owned();
        Ok(Sample { variant, ..sample })
    }

    /// Frees the disk of the last window's work. A running Millrace node would remove files
    /// throughout the next window, so a single one restarts, and a cluster keeps its topics.
    pub fn clear(&mut self, settings: &Settings, wait_for_device: impl Fn()) -> Result<()> {
        let nodes = self.nodes.as_ref().context("the nodes are not running")?;
        if self.system == System::Kafka || self.remote.is_some() {
            return nodes.remove_topics(self.system);
        }
        if self.place.nodes > 1 {
            wait_for_device();
            return Ok(());
        }
        self.park()?;
        wait_for_device();
        self.wake(settings)
    }

    /// Kills leaders of a cluster, which is of no use afterwards. Kafka's failover is a wait for a
    /// session timeout, so it runs once, with the threads with which its nodes started.
    pub fn fail_over(&mut self, settings: &Settings) -> Result<Sample> {
        let system = self.system;
        let threads = (system == System::Kafka).then(|| self.place.kafka_threads.candidates()[0]);
        let nodes = self.nodes.as_mut().context("the nodes are not running")?;
        let repeats = match system {
            System::Kafka => 1,
            System::Millrace if settings.quick => 2,
            System::Millrace => 5,
        };
        nodes.remove_topics(system)?;
        nodes.resize_pools(threads)?;
        let (cluster, durability) = (&mut nodes.cluster, default_durability(system));
        let sample =
            failover::kill_leaders(cluster, system, durability, &self.place, settings, repeats);
        let sample = sample.inspect_err(|_| eprintln!("{}", cluster.log_tail()))?;
        Ok(Sample {
            variant: threads.map_or(self.variant, KafkaThreads::name).to_owned(),
            ..sample
        })
    }

    /// Removes the topics and frees the CPU. Nodes that fail to do so are discarded.
    pub fn park(&mut self) -> Result<()> {
        let Some(nodes) = &mut self.nodes else { return Ok(()) };
        if self.remote.is_none() && self.place.nodes > 1 {
            self.discard();
            return Ok(());
        }
        let parked = nodes.remove_topics(self.system).and_then(|()| match self.system {
            _ if self.remote.is_some() => Ok(()),
            System::Kafka => nodes.cluster.signal(Signal::STOP),
            System::Millrace => nodes.stop_and_remove_files(),
        });
        parked.inspect_err(|_| self.discard())
    }

    /// Kills local nodes and removes their data, or removes the topics from remote ones.
    pub fn discard(&mut self) {
        if let (Some(_), Some(remote)) = (self.nodes.take(), self.remote)
            && let Err(error) = run_topics::remove(remote.address)
        {
            eprintln!("{error:#}");
        }
    }
}

impl Nodes {
    fn resize_pools(&mut self, threads: Option<KafkaThreads>) -> Result<()> {
        let Some(threads) = threads.filter(|threads| *threads != self.threads) else {
            return Ok(());
        };
        // Neither size is known to be in effect until the change is complete.
        self.threads = KafkaThreads::Best;
        watched(&self.cluster, 0.0, || threads.apply(self.cluster.address()))?;
        self.threads = threads;
        Ok(())
    }

    /// Deletes all topics. Waits until Kafka has removed their directories, or Millrace has renamed
    /// them.
    fn remove_topics(&self, system: System) -> Result<()> {
        let cluster = &self.cluster;
        watched(cluster, 0.0, || run_topics::remove(cluster.address()))?;
        let start = Instant::now();
        loop {
            let mut left = cluster.partition_dirs(run_topics::prefix());
            left.retain(|dir| system == System::Kafka || !is_deleted(dir));
            let Some(dir) = left.first() else { break };
            ensure!(start.elapsed() < REMOVAL_TIMEOUT, "{} was not removed", dir.display());
            std::thread::sleep(Duration::from_millis(20));
        }
        rustix::fs::sync();
        Ok(())
    }

    /// Millrace frees space slowly to protect its latency, for which the run has no time.
    fn stop_and_remove_files(&mut self) -> Result<()> {
        self.cluster.stop()?;
        let dirs = self.cluster.partition_dirs(run_topics::prefix());
        dirs.iter().filter(|dir| is_deleted(dir)).try_for_each(std::fs::remove_dir_all)?;
        rustix::fs::sync();
        Ok(())
    }
}

fn is_deleted(dir: &std::path::Path) -> bool {
    dir.to_string_lossy().ends_with("-delete")
}

/// Runs a step with `seconds` of load, and kills the nodes if it hangs, which makes it fail. The
/// borrowed cluster cannot reap them meanwhile, so their process ids stay valid.
fn watched<T>(cluster: &Cluster, seconds: f64, step: impl FnOnce() -> Result<T>) -> Result<T> {
    let (pids, timeout) = (cluster.pids(), STEP_SLACK + Duration::from_secs_f64(seconds));
    let (running, ended) = channel::<()>();
    let result = std::thread::scope(|scope| {
        scope.spawn(move || {
            if ended.recv_timeout(timeout) == Err(RecvTimeoutError::Timeout) {
                for pid in pids.into_iter().filter_map(|pid| Pid::from_raw(pid.cast_signed())) {
                    eprintln!("a step took more than {timeout:?}; killing its node");
                    let _ = kill_process(pid, Signal::KILL);
                }
            }
        });
        let _running = running;
        step()
    });
    result.inspect_err(|_| eprintln!("{}", cluster.log_tail()))
}
