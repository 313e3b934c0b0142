//! Apache Kafka's message schemas: the JSON files in its `kafka-clients` jar.
//!
//! Maven unpacks them once into `$XDG_CACHE_HOME/millrace-xtask` (default `~/.cache`).

use crate::{host, step};
use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

pub const KAFKA_VERSION: &str = "4.4.0";
const UNPACK: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:unpack";
const FOLDER_IN_JAR: &str = "common/message";

/// Every schema by its name, such as `FetchRequest`.
pub type Schemas = BTreeMap<String, Value>;

/// Whether [`load`] can succeed on this host.
pub fn are_available() -> Result<bool> {
    Ok(cache()?.exists() || host::on_path("mvn"))
}

pub fn load() -> Result<Schemas> {
    let cache = cache()?;
    if !cache.exists() {
        download(&cache)?;
    }
    let mut schemas = Schemas::new();
    for entry in fs::read_dir(&cache)? {
        let path = entry?.path();
        let schema = parse(&fs::read_to_string(&path)?);
        let schema = schema.with_context(|| format!("cannot parse {}", path.display()))?;
        schemas.insert(text(&schema, "name")?.to_owned(), schema);
    }
    Ok(schemas)
}

/// Parses JSON with the comment lines that Kafka's schemas have.
pub fn parse(json: &str) -> Result<Value> {
    let lines: Vec<&str> = json.lines().filter(|line| !line.trim().starts_with("//")).collect();
    Ok(serde_json::from_str(&lines.join("\n"))?)
}

/// A string attribute of a message or field.
pub fn text<'a>(of: &'a Value, attribute: &str) -> Result<&'a str> {
    of[attribute].as_str().with_context(|| format!("{} has no `{attribute}`", of["name"]))
}

/// A version attribute: `3`, `1-4`, `2+` or `none`. A missing attribute is `none`.
pub fn versions(of: &Value, attribute: &str) -> Result<RangeInclusive<i16>> {
    let range = of[attribute].as_str().unwrap_or("none");
    let (first, last) = match (range.strip_suffix('+'), range.split_once('-')) {
        _ if range == "none" => (1, 0),
        (Some(first), _) => (first.parse()?, i16::MAX),
        (_, Some((first, last))) => (first.parse()?, last.parse()?),
        _ => (range.parse()?, range.parse()?),
    };
    Ok(first..=last)
}

fn cache() -> Result<PathBuf> {
    let base = match std::env::var_os("XDG_CACHE_HOME") {
        Some(dir) if !dir.is_empty() => PathBuf::from(dir),
        _ => PathBuf::from(std::env::var_os("HOME").context("HOME is not set")?).join(".cache"),
    };
    Ok(base.join(format!("millrace-xtask/kafka-{KAFKA_VERSION}-schemas")))
}

/// Unpacks next to `cache` and renames, so that an interrupted download is repeated.
fn download(cache: &Path) -> Result<()> {
    if !host::on_path("mvn") {
        bail!("mvn is missing (it downloads Kafka's message schemas): see maven.apache.org");
    }
    let scratch = cache.with_file_name(format!("download-{}", std::process::id()));
    fs::create_dir_all(&scratch)?;
    let mut maven = step::command("mvn");
    maven.current_dir(&scratch).args(["-q", "-B", UNPACK]);
    maven.arg(format!("-Dartifact=org.apache.kafka:kafka-clients:{KAFKA_VERSION}"));
    maven.arg(format!("-Dmdep.unpack.includes={FOLDER_IN_JAR}/*.json"));
    maven.arg(format!("-DoutputDirectory={}", scratch.display()));
    maven.arg(format!("-Dproject.basedir={}", scratch.display()));
    let unpacked = step::must(&mut maven).map(|()| fs::rename(scratch.join(FOLDER_IN_JAR), cache));
    fs::remove_dir_all(&scratch)?;
    // The rename fails if a concurrent run has filled the cache first.
    let renamed = unpacked?;
    ensure!(cache.exists(), "cannot create {}: {renamed:?}", cache.display());
    Ok(())
}
