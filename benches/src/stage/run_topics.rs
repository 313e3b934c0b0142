//! The names of this run's topics. Their prefix is random, so that a run removes only its own
//! topics from brokers that it shares with others.

use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::sync::{LazyLock, Mutex, PoisonError};

use anyhow::{Context, Result};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::wire::Admin;

static PREFIX: LazyLock<String> =
    LazyLock::new(|| format!("bench-{:012x}-", RandomState::new().hash_one(0) >> 16));
/// The number of topics so far; locked while one is created.
static CREATED: Mutex<u32> = Mutex::new(0);

pub fn prefix() -> &'static str {
    &PREFIX
}

/// Calls `create` with a new name, which is not the beginning of another.
pub fn create(purpose: &str, create: impl FnOnce(&str) -> Result<()>) -> Result<String> {
    let mut created = CREATED.lock().unwrap_or_else(PoisonError::into_inner);
    *created += 1;
    let name = format!("{}{created}-{purpose}", prefix());
    create(&name).map(|()| name)
}

/// Deletes this run's topics.
pub fn remove(node: SocketAddr) -> Result<()> {
    let delete = |mut admin: Admin| {
        let mut topics = admin.topic_names()?;
        topics.retain(|topic| topic.starts_with(prefix()));
        if topics.is_empty() { Ok(()) } else { admin.delete_topics(&topics) }
    };
    let deleted = Admin::connect(node).and_then(delete);
    deleted.with_context(|| format!("failed to remove the topics {}* from {node}", prefix()))
}

/// Makes SIGINT and SIGTERM remove this run's topics from these clusters before the process exits.
pub fn remove_when_interrupted(nodes: Vec<SocketAddr>) -> Result<()> {
    let mut signals = Signals::new([SIGINT, SIGTERM])?;
    std::thread::spawn(move || {
        let Some(signal) = signals.forever().next() else { return };
        eprintln!("interrupted; removing the topics {}*", prefix());
        let _no_new_topics = CREATED.lock();
        for error in nodes.iter().filter_map(|node| remove(*node).err()) {
            eprintln!("{error:#}");
        }
        std::process::exit(128 + signal);
    });
    Ok(())
}
