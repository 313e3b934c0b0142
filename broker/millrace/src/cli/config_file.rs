//! Reads a node's configuration: the file, `--set`, and the environment and files that its config
//! providers name. Runs in the main thread, before the shards start.
#![allow(clippy::disallowed_methods, reason = "runs in the main thread, before the shards start")]

use std::path::Path;
use std::{env, fs, io};

use config::{Loader, NodeConfig, ProviderSource, Warning};

use super::data_directory;

/// Directories that the system empties at a reboot, or when their files are old.
const TEMPORARY: [&str; 4] = ["/tmp", "/var/tmp", "/dev/shm", "/run"];

struct Process;

impl ProviderSource for Process {
    fn variable(&self, name: &str) -> Option<String> {
        env::var_os(name).map(|value| value.to_string_lossy().into_owned())
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        fs::read(path)
    }
}

/// The text of a properties file.
pub(super) fn read(file: &Path) -> Result<String, String> {
    let bytes = fs::read(file).map_err(|e| format!("cannot read {}: {e}", file.display()))?;
    Ok(config::decode_properties(&bytes))
}

/// The configuration that `text` and the overrides describe.
pub(super) fn load(
    text: &str,
    overrides: &[String],
    strict: bool,
) -> Result<(NodeConfig, Vec<Warning>), String> {
    let loaded = Loader { overrides, strict, source: &Process }.load(text);
    let (mut config, warnings) = loaded.map_err(|error| error.to_string())?;
    data_directory::select(&mut config)?;
    check_literal_directory(&config)?;
    Ok((config, warnings))
}

/// A release without config providers used a placeholder as a directory name. Starting in the
/// resolved directory would leave that data behind.
fn check_literal_directory(config: &NodeConfig) -> Result<(), String> {
    let values = &config.values;
    let name = if values.set_value("log.dirs").is_some() { "log.dirs" } else { "log.dir" };
    let literal = values.placeholder(name).and_then(|list| list.split(',').next());
    let has_data = |dir: &Path| dir.join("meta.properties").exists();
    match literal.map(str::trim) {
        Some(literal) if has_data(Path::new(literal)) && !has_data(&config.data_dir) => {
            Err(format!(
                "this node's data is in a directory that is literally named {literal}; move it to \
                 {}, which is what {name} resolves to",
                config.data_dir.display()
            ))
        }
        _ => Ok(()),
    }
}

/// A warning if the system may delete the contents of `data_dir`.
pub(super) fn temporary_directory_warning(data_dir: &Path) -> Option<String> {
    // Symbolic links count, and the directory may not exist yet.
    let absolute = std::path::absolute(data_dir).ok()?;
    let real = absolute.ancestors().find_map(|dir| dir.canonicalize().ok())?;
    let is_temporary = TEMPORARY.iter().any(|dir| real.starts_with(dir))
        || env::temp_dir().canonicalize().is_ok_and(|dir| real.starts_with(dir));
    is_temporary.then(|| {
        format!(
            "the data directory {} is in a temporary directory, which the system may empty; to \
             keep the data, stop the node, move the directory and set log.dirs to its new path",
            data_dir.display()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_data_in_a_temporary_directory_is_warned_about() {
        for dir in ["/tmp/kafka-logs", "/var/tmp/not/yet/there", "/var/../tmp/x"] {
            assert!(temporary_directory_warning(Path::new(dir)).is_some(), "{dir}");
        }
        for dir in ["/var/lib/millrace", "/tmpdata", "/mnt/tmp"] {
            assert_eq!(temporary_directory_warning(Path::new(dir)), None, "{dir}");
        }
    }
}
