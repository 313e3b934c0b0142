//! `millrace check --config`: reports what `start` would do with the same options.
//!
//! Runs the steps of `startup.rs`, starts and stops idle shards, and reads the data directory's
//! identity. It creates neither the directory nor the audit log, and may run beside the node.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a command in the process's main thread; its shards serve nothing"
)]

use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use config::{AuditConfig, NodeConfig};
use context::{Addresses, ListenError};
use runtime::shards;
use tracing::Level;

use super::args::StartOptions;
use super::check::{self, Finding, advice, fatal, good};
use super::startup::{self, Prepared};
use super::{config_file, file_access, free_ports, logs, optional, run_node};
use crate::node;

/// A finding is fatal if `start` would fail, and advice if it would log a warning.
pub(super) fn inspect(options: &StartOptions) -> Vec<Finding> {
    let (config, mut warnings) = match startup::configure(options) {
        Ok(configured) => configured,
        Err(message) => return vec![fatal("configuration", message)],
    };
    warnings.extend(config_file::temporary_directory_warning(&config.data_dir));
    let (log_format, log_level) = (config.log_format, config.log_level.clone());
    let (prepared, logged) = with_logged_warnings(|| startup::prepare(config, |_| {}));
    let mut findings: Vec<Finding> =
        warnings.into_iter().chain(logged).map(|text| advice("configuration", text)).collect();
    match prepared {
        Ok(prepared) => findings.extend(inspect_prepared(prepared)),
        Err(message) => findings.push(fatal("configuration", message)),
    }
    // This comes last, so that the shards above log nothing.
    findings.extend(logs::install(log_format, &log_level).err().map(|text| fatal("logs", text)));
    findings
}

fn inspect_prepared(Prepared { context, options }: Prepared) -> Vec<Finding> {
    let config = &context.config;
    let summary = format!(
        "node {} with {} shard(s) and its data in {}",
        config.node_id,
        options.count,
        config.data_dir.display()
    );
    let mut findings = vec![good("node", summary), super::memory_plan::node_finding(&context)];
    let (data, is_running) = data_findings(config);
    findings.extend(data);
    findings.extend(audit_log(&config.access.audit, &config.data_dir));
    findings.push(listeners(context.setup.addresses.clone(), &config.data_dir, is_running));
    findings.extend(
        optional::check_ports(&context, is_running).err().map(|text| fatal("listeners", text)),
    );
    findings.extend(super::check_cpus::inspect(&options));
    if config.is_tuned_for_latency {
        findings.extend(super::check_latency::inspect(Path::new("/"), Some(&options)));
    }
    // An unusable directory would be reported a second time.
    if findings.iter().all(|finding| finding.level != check::Level::Fatal) {
        // The WAL of a running node changes while it is read.
        let unsupported = || if is_running { None } else { optional::check_data(config).err() };
        findings
            .extend(trial_start(config, options).or_else(|| Some(fatal("data", unsupported()?))));
    }
    findings
}

/// The findings about the data directories, and whether a node is running on them.
fn data_findings(config: &NodeConfig) -> (Vec<Finding>, bool) {
    // A node with several drives starts on one that it may use.
    let mut dirs = [&config.data_dir].into_iter().chain(&config.drives.dirs);
    let dir = dirs.find(|dir| file_access::check(dir).is_ok()).unwrap_or(&config.data_dir);
    let is_running = is_locked(dir);
    let finding = match (file_access::check_node(config), &is_running) {
        (Err(message), _) => fatal("data", message),
        (_, Ok(true)) => {
            advice("data", "a node is running on this directory; stop it before a start")
        }
        (_, Ok(false)) => writable_finding(dir),
        (_, Err(error)) => fatal("data", run_node::unusable_directory(dir, error)),
    };
    let mut findings = vec![finding];
    if findings[0].level != check::Level::Fatal {
        let warning = |dir| file_access::check(dir).err().or_else(|| file_access::warning(dir));
        let warnings = config.drives.dirs.iter().map(|dir| dir.as_path()).filter_map(warning);
        findings.extend(warnings.map(|text| advice("data", text)));
    }
    (findings, is_running.unwrap_or(false))
}

/// Whether a process holds the lock of the data directory.
fn is_locked(dir: &Path) -> io::Result<bool> {
    match File::options().write(true).open(dir.join(run_node::LOCK_FILE)) {
        Ok(file) => Ok(matches!(file.try_lock(), Err(TryLockError::WouldBlock))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

fn writable_finding(dir: &Path) -> Finding {
    match check::probe_write(&check::existing_parent(dir)) {
        Ok(()) => good("data", format!("{} can be written to", dir.display())),
        Err(error) => fatal("data", run_node::unusable_directory(dir, &error)),
    }
}

fn audit_log(config: &AuditConfig, data_dir: &Path) -> Option<Finding> {
    let path = config.path.as_ref()?;
    let probe = || match File::options().append(true).open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let path = std::path::absolute(path)?;
            let dir = path.parent().unwrap_or(&path);
            if is_created_at_start(dir, data_dir) { Ok(()) } else { check::probe_write(dir) }
        }
        opened => opened.map(drop),
    };
    probe().err().map(|error| fatal("audit log", super::audit_log::cannot_open(path, &error)))
}

/// A start creates the data directory and its ancestors first.
fn is_created_at_start(dir: &Path, data_dir: &Path) -> bool {
    !dir.exists() && std::path::absolute(data_dir).is_ok_and(|data| data.starts_with(dir))
}

fn listeners(mut addresses: Addresses, data_dir: &Path, is_running: bool) -> Finding {
    let ports = addresses.all().map(|listener| listener.address.to_string());
    let paths = addresses.sockets.iter().map(|socket| socket.path.display().to_string());
    let all: Vec<String> = ports.chain(paths).collect();
    let is_created = |dir: &Path| is_created_at_start(dir, data_dir);
    addresses.sockets.retain(|socket| !socket.path.parent().is_some_and(is_created));
    let outcome = match is_running {
        false => free_ports::wait_until_free(&addresses),
        true => check_beside_node(&addresses),
    };
    match outcome {
        Ok(()) => good("listeners", all.join(", ")),
        Err(error) => fatal("listeners", error.to_string()),
    }
}

/// The addresses that are in use are taken to be the running node's.
fn check_beside_node(addresses: &Addresses) -> Result<(), ListenError> {
    let failure = |free: io::Result<()>| free.err().filter(|e| e.kind() != ErrorKind::AddrInUse);
    for listener in addresses.all() {
        let (listener, address) = (listener.name.clone(), listener.address);
        if let Some(source) = failure(runtime::net::check_free(address)) {
            return Err(ListenError::Bind { listener, address, source });
        }
    }
    for socket in &addresses.sockets {
        if let Some(source) = failure(runtime::net::UnixListener::check_free(&socket.path)) {
            return Err(ListenError::of_socket(socket, source));
        }
    }
    Ok(())
}

/// Starts the shards with the node's options; the first one checks the data directory.
fn trial_start(config: &NodeConfig, options: shards::Options) -> Option<Finding> {
    let rejection = Arc::<OnceLock<String>>::default();
    let (config, reported) = (Arc::new(config.clone()), rejection.clone());
    let main = move |shard: shards::Context<()>| {
        let (config, reported) = (config.clone(), reported.clone());
        async move {
            if shard.id.index() == 0
                && let Err(error) = node::check_data_dir(&config).await
            {
                let _ = reported.set(error.to_string());
            }
        }
    };
    match shards::run(options, main) {
        Ok(()) => rejection.get().map(|message| fatal("data", message.as_str())),
        Err(error) => Some(fatal("shards", error.to_string())),
    }
}

/// Runs `step`, and returns the warnings that it logs on this thread.
fn with_logged_warnings<T>(step: impl FnOnce() -> T) -> (T, Vec<String>) {
    let lines = LoggedLines::default();
    let writer = lines.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(Level::WARN)
        .without_time()
        .with_level(false)
        .with_target(false)
        .with_ansi(false)
        .with_writer(move || writer.clone())
        .finish();
    let result = tracing::subscriber::with_default(subscriber, step);
    let lines = lines.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
    (result, lines)
}

/// The subscriber writes each event with one call.
#[derive(Clone, Default)]
struct LoggedLines(Arc<Mutex<Vec<String>>>);

impl Write for LoggedLines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line).trim().to_owned();
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(text);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
