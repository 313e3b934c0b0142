//! Connects a node to the object store of tiered storage. Runs before the shards start.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;

use config::NodeConfig;
use context::NodeContext;
use remote_store::{SideStore, StoreOptions};

const SHARDS_PER_THREAD: usize = 2;
/// The directory of `millrace dev` that stands in for a bucket.
const DEV_DIRECTORY: &str = ".remote";

/// The store that the configuration names, if any.
pub(super) fn options(config: &NodeConfig) -> Option<StoreOptions> {
    let text = |name: &str| {
        let value = config.values.get(&format!("millrace.remote.{name}"));
        value.filter(|value| !value.is_empty()).map(str::to_owned)
    };
    Some(StoreOptions {
        url: text("url")?,
        endpoint: text("endpoint"),
        region: text("region"),
        access_key: text("access.key"),
        secret_key: text("secret.key"),
        options: text("options"),
        timeout: config.remote.request_timeout,
    })
}

/// Validates the settings without sending a request: a node must start while its store is down.
pub fn check(config: &NodeConfig) -> Result<(), String> {
    tiering::secrets_key(config).map_err(|error| format!("{}: {error}", config::SECRETS_KEY))?;
    let options = options(config).filter(|_| config.remote.is_enabled);
    options.map_or(Ok(()), |options| SideStore::check(&options).map_err(|e| e.to_string()))
}

/// Starts the store's threads, if tiered storage is on.
pub(super) fn start(node: &NodeContext) -> Result<Option<tiering::StoreClient>, String> {
    match (node.config.remote.is_enabled, options(&node.config)) {
        (true, Some(options)) => {
            let threads = node.metrics.shards.len().div_ceil(SHARDS_PER_THREAD);
            let store = SideStore::start(options, threads).map_err(|e| e.to_string())?;
            tracing::info!(url = ?store, "tiered storage is on");
            return Ok(Some(Arc::new(store)));
        }
        (false, None) => {}
        (true, None) | (false, Some(_)) => tracing::warn!(
            "tiered storage is off: it needs both remote.log.storage.system.enable=true and \
             millrace.remote.url"
        ),
    }
    Ok(None)
}

/// The settings with which `millrace dev` tiers into a directory below `data`, except those that
/// the user has `set`.
pub(super) fn dev_properties(data: &Path, set: &[String]) -> String {
    const SYSTEM: &str = "remote.log.storage.system.enable=";
    const URL: &str = "millrace.remote.url=";
    let value_of = |key: &str| set.iter().find_map(|pair| pair.strip_prefix(key));
    let mut text = match value_of(SYSTEM) {
        None => format!("{SYSTEM}true\n"),
        Some(value) if value.trim().eq_ignore_ascii_case("true") => String::new(),
        Some(_) => return String::new(),
    };
    if value_of(URL).is_none() {
        text += &format!("{URL}{}\n", file_url(&data.join(DEV_DIRECTORY)));
    }
    text
}

/// The URL of a directory that need not exist yet.
fn file_url(dir: &Path) -> String {
    let mut clean = std::path::PathBuf::new();
    for component in std::path::absolute(dir).as_deref().unwrap_or(dir).components() {
        clean.push(component);
        // Resolves `..`, which a key must not contain.
        clean = clean.canonicalize().unwrap_or(clean);
    }
    let segments = clean.as_os_str().as_bytes().split(|byte| *byte == b'/');
    format!("file://{}", Vec::from_iter(segments.map(encoding::percent::encode)).join("/"))
}
