//! Integration tests of `tls`, with the stores that `stores/make.sh` generates.
#![allow(clippy::disallowed_methods, reason = "tests read their stores")]

mod chains;
mod handshakes;
mod loading;

use tls::{Context, Setting, SettingError, Settings};

fn path(name: &str) -> String {
    format!("{}/tests/stores/{name}", env!("CARGO_MANIFEST_DIR"))
}

fn text(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap()
}

/// Loads `ssl.<key>` settings. The value of a `location` key is a file of `stores/`.
fn load(settings: &[(&str, &str)]) -> Result<Context, SettingError> {
    let lookup = |key: &str| {
        let (name, value) = settings.iter().find(|(name, _)| key == format!("ssl.{name}"))?;
        let value = if name.ends_with("location") { path(value) } else { (*value).to_owned() };
        Some(Setting { key: key.to_owned(), value })
    };
    Settings::collect(lookup).load()
}
