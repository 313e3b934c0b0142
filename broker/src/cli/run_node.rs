//! `millrace dev` and `millrace start`: configuration, limits, lock, shards, exit code.
#![allow(
    clippy::disallowed_methods,
    reason = "runs before and after the shards, in the process's main thread"
)]

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use config::{CpuLatency, NodeConfig, Realtime, Warning};
use context::{Addresses, Descriptors, NodeContext};
use runtime::shards;
use rustix::process::{Signal, set_parent_process_death_signal};

use super::args::{DevArgs, StartArgs};
use super::dev_security::{self, DevSecurity};
use super::{check, config_file, free_ports, logs};
use crate::node;

const STANDALONE: &str = "millrace.quorum.standalone=true";

/// A development broker takes no priority over other programs and changes nothing host-wide.
pub(super) const ORDINARY: &str = "millrace.shards.realtime.priority=0\nmillrace.cpu.latency.us=-2";

/// Whether this is the data directory of a node.
pub(super) fn holds_one_node(dir: &Path) -> bool {
    dir.join("meta.properties").exists()
}

/// Rejects a development data directory that holds unrelated files. Subdirectories are checked
/// later, by the node.
pub(super) fn reject_unrelated_files(dir: &Path) -> Result<(), String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let is_visible = |entry: &fs::DirEntry| !entry.file_name().to_string_lossy().starts_with('.');
    let is_file = |entry: &fs::DirEntry| entry.file_type().is_ok_and(|kind| kind.is_file());
    match entries.into_iter().any(|entry| is_visible(&entry) && is_file(&entry)) {
        true if !holds_one_node(dir) => Err(format!(
            "{} has files that do not belong to Millrace; choose an empty directory with --data",
            dir.display()
        )),
        _ => Ok(()),
    }
}

/// Runs a development broker until it is stopped; returns the exit code.
pub fn dev(args: DevArgs) -> i32 {
    let (dir, temporary) = match args.data {
        Some(dir) => match reject_unrelated_files(&dir) {
            Ok(()) => (dir, false),
            Err(message) => return report_failure(&message),
        },
        None => (std::env::temp_dir().join(format!("millrace-dev-{}", std::process::id())), true),
    };
    let security = match args.secure.then(|| DevSecurity::prepare(&dir, args.port)).transpose() {
        Ok(security) => security,
        Err(message) => return report_failure(&message),
    };
    let listener = if args.secure { dev_security::LISTENER } else { "PLAINTEXT" };
    let mut text = format!(
        "node.id=1\nprocess.roles=broker,controller\n\
         listeners={listener}://127.0.0.1:{port}\n\
         advertised.listeners={listener}://127.0.0.1:{port}\n\
         controller.listener.names=CONTROLLER\n\
         offsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1\n\
         transaction.state.log.min.isr=1\nshare.coordinator.state.topic.replication.factor=1\n\
         share.coordinator.state.topic.min.isr=1\nmillrace.log.level=warn\n{ORDINARY}\n",
        port = args.port
    );
    text.push_str(&format!("log.dirs={}\n", escape(&dir)));
    text.extend(security.map(|security| security.node_properties()));
    if let Some(shards) = args.shards {
        text.push_str(&format!("millrace.shards={shards}\n"));
    }
    // The lines above are not the user's, so only `--set` is warned about.
    let is_set = |key: &String| args.set.iter().any(|pair| pair.contains(key.as_str()));
    let warn = |config: &NodeConfig, warnings: Vec<Warning>| {
        let generated = |key: &String| config.values.set_value(key).is_some() && !is_set(key);
        let warnings = warnings.into_iter().filter(|w| !w.keys.iter().all(generated));
        warnings.for_each(|warning| tracing::warn!("{warning}"));
    };
    let code = run_text(&text, &args.set, args.strict, warn);
    // If the node failed after it became ready, its data is kept for inspection.
    if temporary && (code == 0 || !WAS_READY.load(Ordering::Relaxed)) {
        let _ = fs::remove_dir_all(&dir);
    }
    code
}

/// Runs a broker from a file until it is stopped; returns the exit code.
pub fn start(mut args: StartArgs) -> i32 {
    if args.with_parent
        && let Err(e) = set_parent_process_death_signal(Some(Signal::TERM))
    {
        return report_failure(&format!("failed to set the parent death signal: {e}"));
    }
    if args.standalone {
        args.set.push(STANDALONE.to_owned());
    }
    let warn = |config: &NodeConfig, warnings: Vec<Warning>| {
        warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        for warning in super::data_directory::unused_data_warnings(config) {
            tracing::warn!("{warning}");
        }
        // The nodes of `millrace dev` are temporary on purpose.
        if !args.with_parent
            && let Some(warning) = config_file::temporary_directory_warning(&config.data_dir)
        {
            tracing::warn!("{warning}");
        }
    };
    match config_file::read(&args.config) {
        Ok(text) => run_text(&text, &args.set, args.strict, warn),
        Err(message) => report_failure(&message),
    }
}

pub(super) fn report_failure(message: &str) -> i32 {
    logs::print_message(message);
    1
}

/// A path as a value in properties syntax.
pub(super) fn escape(path: &Path) -> String {
    path.display().to_string().replace('\\', "\\\\")
}

/// Reads a configuration file and applies the `--set` overrides.
pub(super) fn read_config(file: &Path, set: &[String]) -> Result<NodeConfig, String> {
    config_file::load(&config_file::read(file)?, set, false).map(|(config, _)| config)
}

/// `warn` is called once logging is set up.
fn run_text(
    text: &str,
    set: &[String],
    strict: bool,
    warn: impl FnOnce(&NodeConfig, Vec<Warning>),
) -> i32 {
    let parsed = match config_file::load(text, set, strict) {
        // A node bootstrapped with `--standalone` stays clustered, or its peers could not reach it.
        Ok((config, _))
            if !config.quorum.is_clustered()
                && context::data_dir::is_clustered(&config.data_dir) =>
        {
            config_file::load(text, &[set, &[STANDALONE.to_owned()]].concat(), strict)
        }
        parsed => parsed,
    };
    let (config, warnings) = match parsed {
        Ok(parsed) => parsed,
        Err(message) => return report_failure(&message),
    };
    if let Err(e) = logs::install(config.log_format, &config.log_level) {
        return report_failure(&e);
    }
    warn(&config, warnings);
    match run(config) {
        Ok(()) => 0,
        Err(message) => report_failure(&message),
    }
}

fn run(config: NodeConfig) -> Result<(), String> {
    let _lock = lock(&config.data_dir)?;
    super::audit_log::install(&config.access.audit)?;
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let shards = if config.shards == 0 { cpus } else { config.shards };
    let options = shards::Options {
        count: shards,
        io_backend: io_backend(&config),
        pin: match config.pin_shards {
            None => shards::Pinning::IfCpusFilled,
            Some(true) => shards::Pinning::Always,
            Some(false) => shards::Pinning::Never,
        },
        spin: config.spin,
        cpu_latency: cpu_latency(config.cpu_latency),
        realtime: realtime(config.realtime),
        name: "shard".into(),
        ..Default::default()
    };
    let addresses = Addresses::resolve_blocking(&config).map_err(|e| e.to_string())?;
    free_ports::wait_until_free(&addresses).map_err(|e| e.to_string())?;
    let context = NodeContext::new(config, shards, announce);
    context.load_authentication().map_err(|e| e.to_string())?;
    share_descriptors(&context, &options);
    if let Some(metrics) = &context.addresses.get_or_init(|| addresses).metrics {
        http_server::serve_node(metrics.address, context.clone())?;
    }
    let shared = context.clone();
    shards::run(options, move |shard| node::shard_main(shard, shared.clone()))
        .map_err(|e| e.to_string())?;
    match context.failure.get() {
        Some(reason) => Err(reason.clone()),
        None => Ok(()),
    }
}

pub(super) fn io_backend(config: &NodeConfig) -> shards::IoBackend {
    shards::IoBackend::from_name(&config.io_backend).expect("the key's validator has these names")
}

fn cpu_latency(configured: CpuLatency) -> shards::CpuLatency {
    match configured {
        CpuLatency::OfHost => shards::CpuLatency::OfHost,
        CpuLatency::WhileWriting => shards::CpuLatency::WhileWriting,
        CpuLatency::AtMost(latency) => shards::CpuLatency::AtMost(latency),
    }
}

fn realtime(configured: Realtime) -> shards::Realtime {
    match configured {
        Realtime::Never => shards::Realtime::Never,
        Realtime::IfGranted => shards::Realtime::IfGranted,
        Realtime::Priority(priority) => shards::Realtime::Priority(priority),
    }
}

/// The shards raise the soft limit to the hard one, so the hard one counts.
fn share_descriptors(context: &NodeContext, options: &shards::Options) {
    // Below the minimum, startup fails with its own error, so no warning is needed.
    let limit = check::limit("Max open files").map(|(_, hard)| hard);
    let Some(limit) = limit.filter(|limit| *limit >= options.descriptors_min) else { return };
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let descriptors = Descriptors::share(limit, options.count);
    let wanted = context.config.limits.connections_max;
    if let Some(shortage) = Descriptors::shortage(limit, options.count, wanted) {
        tracing::warn!("{shortage}");
    }
    context.limit_descriptors(descriptors);
}

/// Whether this process has ever served.
static WAS_READY: AtomicBool = AtomicBool::new(false);

/// Prints the ready line with the addresses to connect to.
fn announce(context: &NodeContext) {
    WAS_READY.store(true, Ordering::Relaxed);
    let bound = context.bound.get().map(Vec::as_slice).unwrap_or_default();
    let reachable = |address: &SocketAddr| match address.ip().is_unspecified() {
        true => format!("localhost:{}", address.port()),
        false => address.to_string(),
    };
    let addresses: Vec<String> = bound.iter().map(|(_, address)| reachable(address)).collect();
    let line = format!(
        "millrace is ready: bootstrap.servers={} data={} shards={}\n",
        addresses.join(","),
        context.config.data_dir.display(),
        context.metrics.shards.len(),
    );
    logs::print_output(line);
}

/// Locks the data directory. The lock is released when the process exits.
pub(super) fn lock(dir: &Path) -> Result<fs::File, String> {
    let path: PathBuf = dir.join(".lock");
    let cannot = |e: std::io::Error| {
        format!("cannot use {}: {e}; check that it is a writable directory", dir.display())
    };
    fs::create_dir_all(dir).map_err(cannot)?;
    let file = fs::File::options().create(true).truncate(false).write(true).open(&path);
    let file = file.map_err(cannot)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(_) => Err(format!(
            "{} is in use by another process; stop it or choose another directory",
            dir.display()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_development_broker_rejects_a_directory_with_unrelated_files() {
        let dir = tempfile::tempdir().unwrap();
        assert!(reject_unrelated_files(&dir.path().join("new")).is_ok(), "it will be created");
        fs::create_dir(dir.path().join("lost+found")).unwrap();
        assert!(reject_unrelated_files(dir.path()).is_ok());
        fs::write(dir.path().join("letter.txt"), "").unwrap();
        assert!(reject_unrelated_files(dir.path()).is_err());
        fs::write(dir.path().join("meta.properties"), "").unwrap();
        assert!(reject_unrelated_files(dir.path()).is_ok(), "it is a node's directory");
    }
}
