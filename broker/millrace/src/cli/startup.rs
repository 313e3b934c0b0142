//! The steps of a start that change nothing: reading the configuration, resolving the addresses and
//! loading the security settings.
//!
//! `start` and `check --config` both run them. A new check of the configuration belongs here, or
//! the two commands disagree about it. An embedded node runs them too. Runs before the shards start.

use std::collections::BTreeSet;
use std::env;
use std::ffi::OsString;
use std::sync::Arc;

use config::{CpuLatency, NodeConfig, Realtime, Warning, parse_properties};
use context::memory::HostMemory;
use context::{Descriptors, NodeContext, NodeSetup};
use runtime::shards;

use super::args::{ConfigSources, StartOptions};
use super::{check, config_file, environment, ignored_variables, logs, memory_plan};
use crate::node::BootError;

const STANDALONE: &str = "millrace.quorum.standalone=true";
const LOG_FORMAT_VARIABLES: [&str; 2] =
    ["KAFKA_MILLRACE_LOG_FORMAT", "KAFKA_CFG_MILLRACE_LOG_FORMAT"];

/// The file's text, with the settings of the environment and of `--set` in order of precedence.
pub(super) fn read_sources(
    sources: &ConfigSources,
) -> Result<(String, environment::Settings), String> {
    let text = sources.config.as_deref().map(config_file::read).unwrap_or(Ok(String::new()));
    let format = LOG_FORMAT_VARIABLES.iter().find_map(|name| env::var(name).ok());
    let format = format.filter(|_| sources.env);
    let format = Vec::from_iter(format.map(|format| format!("millrace.log.format={format}")));
    logs::expect_format(text.as_deref().unwrap_or_default(), &[&format, &sources.set[..]].concat());
    let text = text?;
    let mut settings = environment::Settings::default();
    if sources.env {
        // The loader reports syntax errors.
        let texts = sources.set.iter().chain([&text]);
        let properties = texts.flat_map(|text| parse_properties(text).unwrap_or_default());
        let set_elsewhere: BTreeSet<String> = properties.map(|property| property.key).collect();
        let lossy = |text: OsString| text.to_string_lossy().into_owned();
        let variables = env::vars_os().map(|(name, value)| (lossy(name), lossy(value)));
        settings = environment::settings(&variables.collect(), &set_elsewhere)?;
    }
    settings.overrides.extend_from_slice(&sources.set);
    Ok((text, settings))
}

/// The configuration that `start` runs with, and the warnings about it.
pub(super) fn configure(options: &StartOptions) -> Result<(NodeConfig, Vec<String>), String> {
    let (text, mut settings) = read_sources(&options.sources)?;
    settings.overrides.extend(options.standalone.then(|| STANDALONE.to_owned()));
    let (config, of_keys) = load(&text, &settings.overrides, options.strict)?;

    // After the loader, whose error for a misspelled key names the right one.
    let overrides = settings.overrides.iter().map(String::as_str);
    let sources = Vec::from_iter(std::iter::once(text.as_str()).chain(overrides));
    ignored_variables::check(&settings.ignored, &sources)?;

    let mut warnings = settings.warnings;
    warnings.extend(of_keys.iter().map(Warning::to_string));
    Ok((config, warnings))
}

/// The configuration of a node that is about to start on its data directory.
pub(crate) fn load(
    text: &str,
    overrides: &[String],
    strict: bool,
) -> Result<(NodeConfig, Vec<Warning>), String> {
    let (config, warnings) = config_file::load(text, overrides, strict)?;
    super::optional::check_config(&config)?;
    // A node bootstrapped with `--standalone` stays clustered, or its peers could not reach it.
    if !config.quorum.is_clustered() && context::data_dir::is_clustered(&config.data_dir) {
        return config_file::load(text, &[overrides, &[STANDALONE.to_owned()]].concat(), strict);
    }
    Ok((config, warnings))
}

/// A node that has bound no socket and written no file yet.
pub(crate) struct Prepared {
    pub context: Arc<NodeContext>,
    pub options: shards::Options,
}

/// Resolves the listeners and reads the key stores, keytabs and JAAS modules.
pub(super) fn prepare(
    config: NodeConfig,
    adjust: impl FnOnce(&mut NodeSetup),
) -> Result<Prepared, String> {
    // The shards raise the soft limit to the hard one, so the hard one counts. Below the minimum,
    // startup fails with its own error, so no warning is needed.
    let limit = check::limit("Max open files").map(|(_, hard)| hard);
    let limit = limit.filter(|limit| *limit >= shards::Options::default().descriptors_min);
    prepare_within(config, adjust, limit)
}

/// Like [`prepare`], for a node that may open `descriptors_max` descriptors.
pub(crate) fn prepare_within(
    config: NodeConfig,
    adjust: impl FnOnce(&mut NodeSetup),
    descriptors_max: Option<u64>,
) -> Result<Prepared, String> {
    let host = HostMemory::detect();
    let options = shard_options(&config, host);
    let mut setup = NodeSetup::load(&config, options.count).map_err(|e| e.to_string())?;
    let limit = descriptors_max.map(|limit| usize::try_from(limit).unwrap_or(usize::MAX));
    setup.descriptors = limit.map(|limit| Descriptors::share(limit, options.count, &config));
    adjust(&mut setup);
    let context = NodeContext::new(config, setup);
    // The memory budget may have lowered the limit on connections.
    let config = &context.config;
    if let Some(shortage) = limit.and_then(|it| Descriptors::shortage(it, options.count, config)) {
        tracing::warn!("{shortage}");
    }
    memory_plan::log_warnings(&context, host);
    Ok(Prepared { context, options })
}

pub(super) fn shard_options(config: &NodeConfig, host: HostMemory) -> shards::Options {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let automatic = memory_plan::automatic_shards(cpus, host.budget(config).0);
    shards::Options {
        count: if config.shards == 0 { automatic } else { config.shards },
        io_backend: io_backend(config),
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
    }
}

/// Runs `work` on the data directories of a stopped node. File operations need a shard.
#[allow(clippy::disallowed_methods, reason = "the main thread waits for the result")]
pub(super) fn on_one_shard<
    T: Send + 'static,
    Fut: Future<Output = Result<T, BootError>> + 'static,
>(
    config: &NodeConfig,
    work: impl Fn(NodeConfig) -> Fut + Copy + Send + Sync + 'static,
) -> Result<T, String> {
    let (io_backend, name) = (io_backend(config), "inspect".into());
    let options = shards::Options { io_backend, count: 1, name, ..Default::default() };
    let (config, (sender, result)) = (config.clone(), std::sync::mpsc::channel());
    let main = move |_: shards::Context<()>| {
        let (work, sender) = (work(config.clone()), sender.clone());
        async move { drop(sender.send(work.await.map_err(|error| error.to_string()))) }
    };
    shards::run(options, main).map_err(|error| error.to_string())?;
    result.try_recv().unwrap_or_else(|_| Err("the directory could not be read".to_owned()))
}

fn io_backend(config: &NodeConfig) -> shards::IoBackend {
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
