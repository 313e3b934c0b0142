//! The settings of a node's drives.

use std::path::{Path, PathBuf};

use crate::broker_values::BrokerValues;
use crate::error::InvalidConfig;

pub(crate) const CORDONED: &str = "cordoned.log.dirs";

/// The settings of a node's drives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrivesConfig {
    /// `log.dirs`, or else `log.dir`, without duplicates.
    pub dirs: Vec<PathBuf>,
    /// The directories that get no new replicas; `*` stands for all.
    pub cordoned: Vec<String>,
    /// On how many drives each WAL is kept.
    pub wal_copies: usize,
    /// Whether partitions whose every replica is lost continue without their records.
    pub discards_lost: bool,
    /// The limit of all moves between this node's drives together.
    pub move_bytes_per_second: u64,
}

impl DrivesConfig {
    pub(crate) fn of(values: &BrokerValues) -> DrivesConfig {
        let name = if values.set_value("log.dirs").is_some() { "log.dirs" } else { "log.dir" };
        let mut dirs = Vec::new();
        for dir in values.list(name).into_iter().filter(|dir| !dir.is_empty()).map(PathBuf::from) {
            if !dirs.contains(&dir) {
                dirs.push(dir);
            }
        }
        let number = |name| values.integer(name).map_or(1, |it| it.max(1) as u64);
        DrivesConfig {
            dirs,
            cordoned: values.list(CORDONED),
            wal_copies: number("millrace.wal.copies") as usize,
            discards_lost: values.boolean("millrace.log.dirs.discard.lost"),
            move_bytes_per_second: number("replica.alter.log.dirs.io.max.bytes.per.second"),
        }
    }

    /// Checks a new value of `cordoned.log.dirs`. A stored one may name a removed directory.
    pub(crate) fn check_cordoned(&self) -> Result<(), InvalidConfig> {
        let is_listed = |entry: &&String| self.dirs.iter().any(|dir| dir == Path::new(entry));
        match self.cordoned.iter().find(|entry| !entry.is_empty() && !is_listed(entry)) {
            Some(unknown) if self.cordoned != ["*"] => Err(InvalidConfig::Rule(format!(
                "{CORDONED} must be * or a list of directories of log.dirs, but names {unknown}"
            ))),
            _ => Ok(()),
        }
    }
}
