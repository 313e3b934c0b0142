//! The order and the time budget of the probes.
//!
//! The session's thread never touches a drive. It starts a thread for each job, and abandons a job
//! that times out, so a session ends within [`DURATION_MAX`] whatever the drives do.
//!
//! The session holds no lock on a directory: a node that starts meanwhile ends the measurement.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};
use std::{io, panic, thread};

use config::NodeConfig;
use context::memory::HostMemory;

use super::directory::{self, Failure, Site};
use super::figures::{DriveFigures, HostFigures};
use super::probes::{DriveProbe, Placement, WINDOWS_PER_DRIVE};
use crate::cli::check::{Finding, advice, fatal};
use crate::cli::startup;

pub(super) const DURATION_MAX: Duration = Duration::from_secs(50);
/// How long a job may run beyond its windows.
const OVERRUN_MAX: Duration = Duration::from_secs(10);
/// How often jobs and locks are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Pauses are rare, so the CPUs are observed for longer.
const CPU_WINDOWS: u32 = 3;

pub(super) struct Session {
    config: Arc<NodeConfig>,
    window_max: Duration,
    progress: fn(&str),
    start: Instant,
    /// The first directory on which a broker has started.
    taken: Arc<OnceLock<PathBuf>>,
    /// Keeps all files open, also those of failed drives.
    drives: Vec<Drive>,
    findings: Vec<Finding>,
}

#[derive(Clone)]
struct Drive {
    /// Has only the device and the directories.
    identity: DriveFigures,
    probe: Arc<Mutex<DriveProbe>>,
}

impl Drive {
    fn probe(&self) -> MutexGuard<'_, DriveProbe> {
        self.probe.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Session {
    pub fn new(config: NodeConfig, window_max: Duration, progress: fn(&str)) -> Session {
        let (config, start, taken) = (Arc::new(config), Instant::now(), Arc::default());
        Session { config, window_max, progress, start, taken, drives: vec![], findings: vec![] }
    }

    /// Measures every usable drive. An error is the reason why nothing may be measured.
    pub fn run(&mut self) -> Result<Vec<Finding>, Finding> {
        let options = startup::shard_options(&self.config, HostMemory::detect());
        let placement = Placement::of(&options).map_err(|e| fatal("shards", e.to_string()))?;
        (self.progress)("preparing the directories; measuring takes less than a minute");
        let sites = self.admit(options.count)?;
        self.create_files(sites)?;
        if !self.drives.is_empty() {
            let figures = self.measure(placement)?;
            self.findings.extend(super::advice::findings(&figures, &self.config));
        }
        Ok(std::mem::take(&mut self.findings))
    }

    /// Returns one site for each device, with the directories on that device.
    fn admit(&mut self, shards: usize) -> Result<Vec<(Site, Vec<PathBuf>)>, Finding> {
        let (config, dirs) = (self.config.clone(), self.config.drives.dirs.clone());
        let admit = move |dir: PathBuf| directory::admit(&dir, &config, shards);
        let mut sites: Vec<(Site, Vec<PathBuf>)> = Vec::new();
        for (dir, result) in dirs.iter().zip(self.run_jobs(&dirs, Duration::ZERO, admit)?) {
            if let Err(Failure::InUse) = result {
                return Err(failed(dir, &Failure::InUse));
            }
            self.watch_lock(dir.clone()).map_err(|error| failed(dir, &error.into()))?;
            let Some(site) = self.accept(std::slice::from_ref(dir), result) else { continue };
            if site.is_ancestor {
                let (dir, at) = (dir.display(), site.at.display());
                let text = format!(
                    "{dir} does not exist, so {at} is measured; check that the drive is mounted"
                );
                self.findings.push(advice("data", text));
            }
            match sites.iter_mut().find(|(known, _)| known.device == site.device) {
                Some((_, dirs)) => dirs.push(dir.clone()),
                None => sites.push((site, vec![dir.clone()])),
            }
        }
        Ok(sites)
    }

    fn watch_lock(&self, dir: PathBuf) -> io::Result<()> {
        let taken = self.taken.clone();
        let watch = move || {
            while !directory::is_in_use(&dir).unwrap_or(false) {
                thread::sleep(4 * POLL_INTERVAL);
            }
            taken.get_or_init(|| dir);
        };
        thread::Builder::new().spawn(watch).map(drop)
    }

    fn create_files(&mut self, sites: Vec<(Site, Vec<PathBuf>)>) -> Result<(), Finding> {
        let created = self.run_jobs(&sites, Duration::ZERO, |it| Ok(DriveProbe::create(&it.0)?))?;
        for ((site, dirs), result) in sites.into_iter().zip(created) {
            if let Some(probe) = self.accept(&dirs, result) {
                let identity = DriveFigures { device: site.device, dirs, ..Default::default() };
                self.drives.push(Drive { identity, probe: Arc::new(Mutex::new(probe)) });
            }
        }
        Ok(())
    }

    fn measure(&mut self, placement: Placement) -> Result<HostFigures, Finding> {
        let (count, progress) = (self.drives.len(), self.progress);
        let steps = 1 + count + usize::from(count > 1);
        let announce = |step, what: &str| progress(&format!("[{step}/{steps}] measuring {what}"));

        announce(1, "the CPUs' scheduling pauses");
        let window = CPU_WINDOWS * self.window_max;
        let cpus = self.run_job(&placement, window, move |it| Ok(it.pauses(window)?))?;
        let cpus = cpus.map_err(|failure| fatal("pauses", format!("a CPU {failure}")))?;
        let mut host = HostFigures { cpus, ..HostFigures::default() };

        let mut working = Vec::new();
        for (index, drive) in self.drives.clone().into_iter().enumerate() {
            announce(index + 2, &drive.identity.name());
            let (window, placement) = (self.window(count - index), placement.clone());
            let result = self.run_job(&drive, WINDOWS_PER_DRIVE * window, move |drive| {
                Ok(drive.probe().measure(drive.identity.clone(), &placement, window)?)
            })?;
            if let Some(figures) = self.accept(&drive.identity.dirs, result) {
                host.drives.push(figures);
                working.push(drive);
            }
        }

        if working.len() > 1 {
            announce(steps, "all drives at once");
            let window = self.window(0);
            let write = move |drive: Drive| Ok(drive.probe().write_mb_s(window)?);
            let results = working.iter().zip(self.run_jobs(&working, window, write)?);
            let rates =
                Vec::from_iter(results.map(|(it, rate)| self.accept(&it.identity.dirs, rate)));
            host.combined_mb_s = rates.into_iter().sum();
        }
        Ok(host)
    }

    fn window(&self, drives_left: usize) -> Duration {
        fair_window(self.start.elapsed(), drives_left).min(self.window_max)
    }

    /// Turns a failure into a finding for each of `dirs`.
    fn accept<T>(&mut self, dirs: &[PathBuf], result: Result<T, Failure>) -> Option<T> {
        result.map_err(|why| self.findings.extend(dirs.iter().map(|dir| failed(dir, &why)))).ok()
    }

    fn run_job<I: Clone + Send + 'static, T: Send + 'static>(
        &self,
        input: &I,
        planned: Duration,
        job: impl FnOnce(I) -> Result<T, Failure> + Clone + Send + 'static,
    ) -> Result<Result<T, Failure>, Finding> {
        Ok(self.run_jobs(std::slice::from_ref(input), planned, job)?.remove(0))
    }

    /// Runs `job` on all `inputs` at once. Fails as soon as a broker starts on any directory.
    fn run_jobs<I: Clone + Send + 'static, T: Send + 'static>(
        &self,
        inputs: &[I],
        planned: Duration,
        job: impl FnOnce(I) -> Result<T, Failure> + Clone + Send + 'static,
    ) -> Result<Vec<Result<T, Failure>>, Finding> {
        let began = self.start.elapsed();
        let deadline = DURATION_MAX.min(began + planned + OVERRUN_MAX);
        let threads = Vec::from_iter(inputs.iter().map(|input| {
            let (job, input) = (job.clone(), input.clone());
            match began < deadline {
                true => Ok(thread::Builder::new().spawn(move || job(input))?),
                false => Err(Failure::Skipped),
            }
        }));
        while self.start.elapsed() < deadline
            && threads.iter().flatten().any(|it| !it.is_finished())
        {
            thread::sleep(POLL_INTERVAL);
            if let Some(dir) = self.taken.get() {
                return Err(failed(dir, &Failure::InUse));
            }
        }
        let results = threads.into_iter().map(|thread| match thread? {
            ended if ended.is_finished() => {
                ended.join().unwrap_or_else(|it| panic::resume_unwind(it))
            }
            _ if deadline == DURATION_MAX => Err(Failure::Skipped),
            _ => Err(Failure::TimedOut),
        });
        Ok(results.collect())
    }
}

/// Divides the remaining time among the remaining windows: those of each drive, and two for all
/// drives at once. Time for one overrun is held back, as far as possible.
fn fair_window(elapsed: Duration, drives_left: usize) -> Duration {
    let left = DURATION_MAX.saturating_sub(elapsed);
    left.saturating_sub(OVERRUN_MAX).max(left / 4) / (drives_left as u32 * WINDOWS_PER_DRIVE + 2)
}

fn failed(dir: &Path, failure: &Failure) -> Finding {
    fatal("data", format!("{} {failure}", dir.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_drives_fit_the_time_even_if_two_of_them_hang() {
        for drives in [3, 12, 48] {
            let mut elapsed = Duration::from_secs(7);
            for left in (1..=drives).rev() {
                let window = fair_window(elapsed, left);
                assert!(window >= Duration::from_millis(20), "{left} of {drives}: {window:?}");
                elapsed += WINDOWS_PER_DRIVE * window + POLL_INTERVAL;
                elapsed += OVERRUN_MAX * u32::from(drives - left < 2);
            }
            assert!(elapsed + fair_window(elapsed, 0) < DURATION_MAX, "{drives}: {elapsed:?}");
        }
    }
}
