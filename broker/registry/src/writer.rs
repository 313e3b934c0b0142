//! Commits changes: catch up, plan, append conditionally, and start over if another node was first.
//!
//! A node plans one change at a time. Its requests would otherwise only invalidate each other.
//! Every change waits for the running plan, so a plan must not use the schema worker.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use client::ErrorCode;
use http_server::Broker;
use metadata::FormatVersion;
use registry_log::{Change, Entry, Store, check_capacity};

use crate::error::ApiError;
use crate::follower::{Follower, REQUEST_TIMEOUT, RETRY_BACKOFF};
use crate::topic::{SchemasTopic, Snapshot, TopicError};

/// The pause after a lost race. It lets the winning batch commit.
const CONFLICT_BACKOFF: Duration = Duration::from_millis(1);

pub(crate) struct Writer {
    broker: Broker,
    follower: Arc<Follower>,
    topic: Mutex<SchemasTopic>,
    state_bytes_max: usize,
    /// The locks of the subjects that have a registration in progress.
    subjects: Mutex<BTreeMap<String, Weak<Mutex<()>>>>,
}

impl Writer {
    pub(crate) fn new(broker: &Broker, follower: &Arc<Follower>, state_bytes_max: usize) -> Writer {
        let (topic, subjects) = (Mutex::new(SchemasTopic::new(broker)), Mutex::default());
        Writer {
            broker: broker.clone(),
            follower: follower.clone(),
            topic,
            state_bytes_max,
            subjects,
        }
    }

    /// Keeps this node's registrations for one subject from invalidating each other's checks.
    pub(crate) fn subject_lock(&self, subject: &str) -> Arc<Mutex<()>> {
        let mut subjects = self.subjects.lock().unwrap_or_else(PoisonError::into_inner);
        subjects.retain(|_, lock| lock.strong_count() > 0);
        let lock = subjects.get(subject).and_then(Weak::upgrade).unwrap_or_default();
        subjects.insert(subject.to_owned(), Arc::downgrade(&lock));
        lock
    }

    /// Carries out the change that `plan` derives from the latest state.
    pub(crate) fn commit<T>(
        &self,
        plan: impl Fn(&Store) -> Result<Change<T>, ApiError>,
    ) -> Result<T, ApiError> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let mut topic = self.topic.lock().unwrap_or_else(PoisonError::into_inner);
        // The response to an append whose outcome is unknown.
        let mut unconfirmed = None;
        loop {
            let Snapshot { topic: id, store } = match self.follower.latest(deadline) {
                Err(ApiError::Unavailable { reason }) if unconfirmed.is_some() => {
                    return Err(ApiError::TimedOut { reason });
                }
                latest => latest?,
            };
            let Change { entries, response } = match plan(&store) {
                // That append has deleted it.
                Err(gone @ ApiError::State(_)) if gone.status() == 404 => {
                    return unconfirmed.ok_or(gone);
                }
                planned => planned?,
            };
            check_capacity(&store, &entries, self.state_bytes_max)?;
            if self.follower.is_detached {
                self.follower.apply(&entries);
                return Ok(response);
            }
            if entries.iter().any(Entry::uses_contexts)
                && self.broker.image().is_none_or(|it| it.format_version() < FormatVersion::V7)
            {
                return Err(ApiError::ContextsNotFinalized);
            }
            let appended = match id {
                _ if entries.is_empty() => return Ok(response),
                Some(id) => topic.append(id, &store, &entries),
                None => match topic.create() {
                    Ok(()) => continue,
                    failed => failed,
                },
            };
            let Err(error) = appended else {
                self.follower.trust_for(Duration::ZERO);
                return Ok(response);
            };
            let reason = error.to_string();
            std::thread::sleep(match (error.code(), error) {
                (_, TopicError::Misconfigured(_)) => return Err(ApiError::Unavailable { reason }),
                (Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge), _) => {
                    return Err(ApiError::TooLarge);
                }
                (Some(ErrorCode::OffsetOutOfRange), _) => CONFLICT_BACKOFF,
                _ => {
                    unconfirmed = Some(response);
                    RETRY_BACKOFF
                }
            });
            if Instant::now() + RETRY_BACKOFF >= deadline {
                return Err(ApiError::TimedOut { reason });
            }
        }
    }
}
