//! Collects the parts of a bundle. A part that cannot be collected is listed in `errors.txt`, since
//! a bundle is needed most when the cluster is not well.

use super::archive::Archive;
use super::cluster_state::PARTS;
use super::redact;
use crate::connect::Connect;
use crate::metrics::MetricsFlags;
use crate::output::{done, note};
use crate::progress;
use crate::secrets::KnownSecrets;
use anyhow::{Context, Result};
use client::Client;
use indicatif::ProgressBar;
use jiff::Timestamp;
use serde_json::json;
use std::fs::{self, File, OpenOptions};
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Only the end of a longer log is included.
const LOG_BYTES_MAX: u64 = 32 * 1024 * 1024;
const HOST_FILES: [&str; 4] =
    ["/proc/version", "/proc/loadavg", "/proc/meminfo", "/proc/diskstats"];

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The archive to create (default: millrace-bundle-TIME.tar.gz)
    file: Option<PathBuf>,
    /// Include this server.properties; may be repeated
    #[arg(short, long = "config", value_name = "FILE")]
    configs: Vec<PathBuf>,
    /// Include the last 32 MiB of this log; may be repeated
    #[arg(short, long = "log", value_name = "FILE")]
    logs: Vec<PathBuf>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    metrics: MetricsFlags,
}

struct Bundle {
    archive: Archive<File>,
    errors: Vec<String>,
    progress: ProgressBar,
}

impl Bundle {
    fn add(&mut self, name: &str, collect: impl FnOnce() -> Result<String>) -> Result<()> {
        self.progress.set_message(name.to_owned());
        match collect() {
            Ok(text) => self.archive.add(&format!("millrace-bundle/{name}"), text.as_bytes())?,
            Err(error) => self.errors.push(format!("{name}: {error:#}")),
        }
        self.progress.inc(1);
        Ok(())
    }

    fn add_cluster(&mut self, mut client: Client, flags: &MetricsFlags) -> Result<()> {
        for (name, collect) in PARTS {
            self.add(name, || Ok(serde_json::to_string_pretty(&collect(&mut client)?)? + "\n"))?;
        }
        let nodes = client.live_nodes().unwrap_or_default();
        let pages = flags.pages(&mut client, &nodes);
        self.progress.inc_length(pages.len() as u64);
        for (number, page) in (1..).zip(pages) {
            self.add(&format!("metrics-{number}.txt"), || {
                page.map(|it| format!("# {}\n{}", it.address, it.text))
            })?;
        }
        Ok(())
    }
}

pub fn run(args: &Args) -> Result<()> {
    let now = Timestamp::now();
    let default = || format!("millrace-bundle-{}.tar.gz", now.strftime("%Y%m%dT%H%M%SZ")).into();
    let (path, target) = (args.file.clone().unwrap_or_else(default), args.connect.target()?);
    let files = local_files(args)?;
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
    let file = file.with_context(|| format!("cannot create {}", path.display()))?;
    let mut bundle = Bundle {
        archive: Archive::new(file, now.as_second().unsigned_abs()),
        errors: Vec::new(),
        progress: progress::bar((PARTS.len() + files.len() + 2) as u64, "{msg}"),
    };
    bundle.add("host.txt", || Ok(host(now)))?;
    for (name, text) in files {
        bundle.add(&name, || Ok(text))?;
    }
    match target.client() {
        Ok(client) => bundle.add_cluster(client, &args.metrics)?,
        Err(error) => bundle.errors.push(format!("the cluster: {error:#}")),
    }
    let errors = bundle.errors.clone();
    bundle.add("errors.txt", || Ok(errors.iter().flat_map(|it| [it.as_str(), "\n"]).collect()))?;
    bundle.archive.finish().with_context(|| format!("cannot write {}", path.display()))?;
    bundle.progress.finish_and_clear();
    errors.iter().for_each(|error| note(&format!("millrace: left out {error}")));
    let value = json!({"bundle": path.to_string_lossy(), "errors": errors});
    done(args.connect.output, &format!("wrote {}", path.display()), &value)
}

/// The configuration files and logs by their names in the bundle, redacted.
fn local_files(args: &Args) -> Result<Vec<(String, String)>> {
    let (mut files, mut secrets) = (Vec::new(), KnownSecrets::default());
    args.connect.properties()?.iter().for_each(|(key, value)| secrets.learn(key, value));
    for (number, path) in (1..).zip(&args.configs) {
        let mut read = || redact::properties(&fs::read(path)?, &mut secrets);
        let text = read().with_context(|| format!("--config {}", path.display()))?;
        files.push((format!("server-{number}.properties"), text));
    }
    for (number, path) in (1..).zip(&args.logs) {
        let text = tail(path).with_context(|| format!("--log {}", path.display()))?;
        files.push((format!("log-{number}.txt"), redact::log(&text, &secrets)));
    }
    Ok(files)
}

/// The end of a file, or the beginning of a pipe, in whole lines.
fn tail(path: &Path) -> Result<String> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    let skipped = file.metadata()?.len().saturating_sub(LOG_BYTES_MAX);
    if skipped > 0 {
        file.seek(SeekFrom::Start(skipped))?;
    }
    file.take(LOG_BYTES_MAX).read_to_end(&mut bytes)?;
    let text = config::decode_properties(&bytes);
    // The rest of a line could be a secret without the key that marks it.
    Ok(if skipped > 0 { text.split_once('\n').unwrap_or_default().1.to_owned() } else { text })
}

/// The host that runs the command.
fn host(now: Timestamp) -> String {
    let cpus = std::thread::available_parallelism().map_or(0, usize::from);
    let mut text = format!("millrace {}\n{now}\n{cpus} CPUs\n", env!("CARGO_PKG_VERSION"));
    for path in HOST_FILES {
        let content = fs::read_to_string(path).unwrap_or_else(|error| format!("{error}\n"));
        text += &format!("\n{path}:\n{content}");
    }
    text
}
