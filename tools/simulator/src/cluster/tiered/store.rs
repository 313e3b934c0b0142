//! An object store in memory that delays, fails, loses responses, applies writes long after it
//! reported them as failed, and corrupts what it returns.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use remote_log::{ObjectStore, Response, StoreError};
use runtime::random::below;
use runtime::time::sleep;

use super::slow_connection::NarrowLink;

/// How the store behaves at the moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Weather {
    #[default]
    Healthy,
    /// Some requests fail in each of the possible ways.
    Flaky,
    /// Requests take seconds.
    Slow,
    /// No request arrives.
    Down,
    /// Some reads return a flipped bit.
    Corrupting,
}

/// The shared bucket of a run.
#[derive(Clone, Debug, Default)]
pub struct Store(Arc<Mutex<State>>);

#[derive(Debug, Default)]
pub struct State {
    pub objects: BTreeMap<String, Bytes>,
    pub weather: Weather,
    /// Every write fails.
    pub is_full: bool,
    /// Every deletion of an upload fails.
    pub keeps_uploads: bool,
    /// Every read of the object with this key fails.
    pub unreadable: Option<String>,
    /// Requests reach an empty mount point.
    pub is_unmounted: bool,
    /// The store is unmounted when a node next lists the claims.
    pub unmounts_at_claims: bool,
    /// Writes that were reported as failed and are still on their way.
    pub late: Vec<(String, Bytes)>,
    /// The objects at some time during the faults, for a restore.
    pub earlier: BTreeMap<String, Bytes>,
    /// What the writes of parts have to pass first.
    pub link: Option<NarrowLink>,
    /// The objects that requests have deleted or replaced, until they are checked.
    pub destroyed: Vec<(String, Bytes)>,
}

impl State {
    /// The names directly in a directory.
    pub fn list(&self, dir: &str) -> Vec<String> {
        let prefix = format!("{dir}/");
        let below = self.objects.range(prefix.clone()..).map_while(|it| it.0.strip_prefix(&prefix));
        let mut names: Vec<_> = below.filter_map(|rest| rest.split('/').next()).collect();
        names.dedup();
        names.into_iter().map(str::to_owned).collect()
    }

    /// The keys below a directory, relative to it, with the sizes of their objects.
    pub fn list_objects(&self, dir: &str) -> Vec<(String, u64)> {
        let prefix = format!("{dir}/");
        let object = |(key, bytes): (&String, &Bytes)| {
            Some((key.strip_prefix(&prefix)?.to_owned(), bytes.len() as u64))
        };
        self.objects.range(prefix.clone()..).map_while(object).collect()
    }
}

fn failed<T>(reason: &str) -> Result<T, StoreError> {
    Err(StoreError::Failed(reason.to_owned()))
}

impl Store {
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("the simulation has one thread")
    }

    /// Runs `effect` between the two legs of a request; a node that crashes may see neither.
    fn request<T: 'static>(
        &self,
        effect: impl FnOnce(&mut State) -> Result<T, StoreError> + 'static,
    ) -> Response<T> {
        let store = self.clone();
        Box::pin(async move {
            let weather = store.state().weather;
            let delay_ms_max = match weather {
                Weather::Slow | Weather::Down => 3_000,
                _ => 10,
            };
            let fails = || weather == Weather::Flaky && below(8) == 0;
            sleep(Duration::from_millis(below(delay_ms_max))).await;
            if weather == Weather::Down || fails() {
                return failed("the request was lost");
            }
            let is_unmounted = store.state().is_unmounted;
            let outcome = match is_unmounted {
                true => effect(&mut State::default()),
                false => effect(&mut store.state()),
            };
            sleep(Duration::from_millis(below(10))).await;
            if fails() { failed("the response was lost") } else { outcome }
        })
    }
}

impl ObjectStore for Store {
    fn put(&self, key: &str, chunks: Vec<Bytes>) -> Response<()> {
        let (key, bytes) = (key.to_owned(), Bytes::from(chunks.concat()));
        let link = self.state().link.clone().filter(|_| key.ends_with(".log"));
        let size = bytes.len();
        let request = self.request(move |state| {
            if state.is_full {
                return failed("the store is full");
            }
            if state.weather == Weather::Flaky && below(10) == 0 {
                state.late.push((key, bytes));
                return failed("the request timed out");
            }
            let replaced = state.objects.insert(key.clone(), bytes);
            state.destroyed.extend(replaced.map(|bytes| (key, bytes)));
            Ok(())
        });
        let Some(link) = link else { return request };
        Box::pin(async move {
            if link.carry(size).await { request.await } else { failed("the request timed out") }
        })
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Bytes> {
        let key = key.to_owned();
        self.request(move |state| {
            if state.unreadable.as_ref() == Some(&key) {
                return failed("the object cannot be read");
            }
            let object = state.objects.get(&key).ok_or(StoreError::NotFound)?;
            let within = |position: u64| object.len().min(position as usize);
            let range = range.unwrap_or(0..u64::MAX);
            let mut bytes = object[within(range.start)..within(range.end)].to_vec();
            if state.weather == Weather::Corrupting && !bytes.is_empty() && below(3) == 0 {
                let at = below(bytes.len() as u64) as usize;
                bytes[at] ^= 1 << below(8);
            }
            Ok(bytes.into())
        })
    }

    fn list(&self, dir: &str) -> Response<Vec<String>> {
        if dir.ends_with("/owners") && self.state().unmounts_at_claims {
            let mut state = self.state();
            state.unmounts_at_claims = false;
            state.is_unmounted = true;
        }

        let dir = dir.to_owned();
        self.request(move |state| Ok(state.list(&dir)))
    }

    fn list_objects(&self, dir: &str) -> Response<Vec<(String, u64)>> {
        let dir = dir.to_owned();
        self.request(move |state| Ok(state.list_objects(&dir)))
    }

    fn delete_dir(&self, dir: &str) -> Response<()> {
        let prefix = format!("{dir}/");
        self.request(move |state| {
            if state.keeps_uploads && prefix.contains("/segments/") {
                return failed("the deletion is denied");
            }
            let is_partial = state.weather == Weather::Flaky && below(8) == 0;
            let is_spared = || is_partial && below(2) == 0;
            let deleted =
                state.objects.extract_if(.., |key, _| key.starts_with(&prefix) && !is_spared());
            state.destroyed.extend(deleted);
            if is_partial { failed("some objects were not deleted") } else { Ok(()) }
        })
    }
}
