//! `millrace dev` and `millrace start`: configuration, limits, lock, shards, exit code.
#![allow(
    clippy::disallowed_methods,
    reason = "runs before and after the shards, in the process's main thread"
)]

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use config::NodeConfig;
use context::NodeContext;
use context::drives::{DriveLocks, LockError};
use runtime::shards;
use rustix::process::{Signal, set_parent_process_death_signal};

use super::args::{DevArgs, StartArgs};
use super::dev_security::{self, DevSecurity};
use super::startup::{self, Prepared};
use super::{config_file, free_ports, logs, optional, service_manager};
use crate::node;
pub(super) use crate::node::LOCK_FILE;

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
    logs::expect_format("", &args.set);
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
    text.push_str(&optional::dev_properties(&dir, args.port != 0, &args.set));
    text.extend(security.map(|security| security.node_properties()));
    if let Some(shards) = args.shards {
        text.push_str(&format!("millrace.shards={shards}\n"));
    }
    // The lines above are not the user's, so only `--set` is warned about.
    let is_set = |key: &String| args.set.iter().any(|pair| pair.contains(key.as_str()));
    let loaded = startup::load(&text, &args.set, args.strict).map(|(config, warnings)| {
        let generated = |key: &String| config.values.set_value(key).is_some() && !is_set(key);
        let warnings = warnings.iter().filter(|w| !w.keys.iter().all(generated));
        let warnings = warnings.map(ToString::to_string).collect();
        (config, warnings)
    });
    let code = run_loaded(loaded);
    // If the node failed after it became ready, its data is kept for inspection.
    if temporary && (code == 0 || !WAS_READY.load(Ordering::Relaxed)) {
        let _ = fs::remove_dir_all(&dir);
    }
    code
}

/// Runs a configured broker until it is stopped; returns the exit code.
pub fn start(args: StartArgs) -> i32 {
    if args.with_parent
        && let Err(e) = set_parent_process_death_signal(Some(Signal::TERM))
    {
        return report_failure(&format!("failed to set the parent death signal: {e}"));
    }
    run_loaded(startup::configure(&args.options).map(|(config, mut warnings)| {
        // The nodes of `millrace dev` are temporary on purpose.
        if !args.with_parent {
            warnings.extend(config_file::temporary_directory_warning(&config.data_dir));
        }
        (config, warnings)
    }))
}

pub(super) fn report_failure(message: &str) -> i32 {
    logs::print_message(message);
    1
}

/// A path as a value in properties syntax.
pub(super) fn escape(path: &Path) -> String {
    path.display().to_string().replace('\\', "\\\\")
}

/// Logs the warnings once logging is set up, and runs the node.
fn run_loaded(loaded: Result<(NodeConfig, Vec<String>), String>) -> i32 {
    let (config, warnings) = match loaded {
        Ok(parsed) => parsed,
        Err(message) => return report_failure(&message),
    };

    // Logging starts the first thread.
    runtime::shards::reserve_descriptors();
    if let Err(e) = logs::install(config.log_format, &config.log_level) {
        return report_failure(&e);
    }
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let barred = metadata::expulsion_message(metadata::NodeId(config.node_id));
    match run(config) {
        Ok(()) => 0,
        Err(message) if message.ends_with(&barred) && service_manager::is_present() => {
            logs::print_message(&message);
            service_manager::EXIT_NO_RESTART
        }
        Err(message) => report_failure(&message),
    }
}

fn run(mut config: NodeConfig) -> Result<(), String> {
    super::file_access::check_node(&config)?;
    let locks = lock_all(&mut config)?;
    optional::check_data(&config)?;
    super::audit_log::install(&config.access.audit)?;
    let Prepared { context, mut options } = startup::prepare(config, |setup| {
        setup.on_ready = announce;
        logs::attach(setup);
    })?;
    context.drives.keep_locks(locks);
    logs::log_start(&context);
    let cpus = options.cpu_plan();
    cpus.confine_side_threads();
    options.cpus = Some(cpus);
    let addresses = &context.setup.addresses;
    if context.memory.is_tight() {
        runtime::memory::prefer_small_footprint();
    }
    free_ports::wait_until_free(addresses).map_err(|e| e.to_string())?;
    let _ = context.metrics_page.set(Box::new(http_server::NativePage::starting_now()));
    if let Some(metrics) = &addresses.metrics {
        http_server::serve_node(metrics.address, context.clone())?;
    }
    let extras = node::Extras { store: optional::start(&context)?, hook: None };
    let shared = context.clone();
    shards::run(options, move |shard| {
        optional::attach(&shard.mailbox);
        node::shard_main(shard, shared.clone(), extras.clone())
    })
    .map_err(|e| e.to_string())?;
    match context.failure.get() {
        Some(reason) => Err(reason.clone()),
        None => Ok(()),
    }
}

/// Whether this process has ever served.
static WAS_READY: AtomicBool = AtomicBool::new(false);

/// Prints the ready line with the addresses to connect to.
fn announce(context: &NodeContext) {
    WAS_READY.store(true, Ordering::Relaxed);
    if cfg!(debug_assertions) {
        tracing::warn!(
            "this debug build is not for measurements or production; for those, run \
             `cargo install --locked --path broker/millrace`"
        );
    }
    let bound = context.bound.get().map(Vec::as_slice).unwrap_or_default();
    let reachable = |address: &SocketAddr| match address.ip().is_unspecified() {
        true => format!("localhost:{}", address.port()),
        false => address.to_string(),
    };
    let mut addresses: Vec<String> = bound.iter().map(|(_, address)| reachable(address)).collect();
    // Kafka's clients reject a list with a path in it.
    if addresses.is_empty() {
        let sockets = context.config.socket_listeners.iter();
        addresses.extend(sockets.map(|socket| format!("unix:{}", socket.path.display())));
    }
    let line = format!(
        "millrace is ready: bootstrap.servers={} data={} shards={}\n",
        addresses.join(","),
        context.config.data_dir.display(),
        context.metrics.shards.len(),
    );
    service_manager::notify_ready(format!("serving on {}", addresses.join(",")));
    logs::print_output(line + optional::address_line());
}

pub(super) fn unusable_directory(dir: &Path, error: &std::io::Error) -> String {
    format!("cannot use {}: {error}; check that it is a writable directory", dir.display())
}

/// Locks every directory that exists. A node with several drives tolerates those that cannot be
/// written, and then points `config.data_dir` at one that can.
fn lock_all(config: &mut NodeConfig) -> Result<DriveLocks, String> {
    let has_manifest = |dir: &PathBuf| context::drives::Manifest::path(dir).exists();
    let is_several = config.drives.dirs.iter().any(has_manifest);
    let locks = if is_several { DriveLocks::default() } else { lock(&config.data_dir)? };
    let mut writable = Vec::new();
    for dir in &config.drives.dirs {
        match locks.lock(dir) {
            Ok(()) => writable.extend(has_manifest(dir).then(|| dir.clone())),
            Err(error @ LockError::InUse { .. }) => return Err(error.to_string()),
            Err(LockError::Io(_)) => {}
        }
    }
    if let Some(first) = writable.first().filter(|_| !writable.contains(&config.data_dir)) {
        config.data_dir = first.clone();
    }
    Ok(locks)
}

/// Creates the data directory if it is absent, and locks it.
pub(super) fn lock(dir: &Path) -> Result<DriveLocks, String> {
    let locks = DriveLocks::default();
    match fs::create_dir_all(dir).map_err(LockError::Io).and_then(|()| locks.lock(dir)) {
        Ok(()) => Ok(locks),
        Err(error @ LockError::InUse { .. }) => Err(error.to_string()),
        Err(LockError::Io(error)) => Err(super::file_access::check(dir)
            .err()
            .unwrap_or_else(|| unusable_directory(dir, &error))),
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
