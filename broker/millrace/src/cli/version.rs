//! The release and commit of this build.

use std::sync::OnceLock;

use runtime::shards::EXECUTOR;

pub const RELEASE: &str = env!("CARGO_PKG_VERSION");
/// Set by `main`. As a constant, it would rebuild this library after every commit.
pub static COMMIT: OnceLock<&'static str> = OnceLock::new();

pub fn commit() -> &'static str {
    COMMIT.get().unwrap_or(&"unknown")
}

/// The text that `--version` prints after the program's name.
pub fn line() -> &'static str {
    static LINE: OnceLock<String> = OnceLock::new();
    LINE.get_or_init(|| format!("{RELEASE} (executor: {EXECUTOR}) commit {}", commit()))
}
