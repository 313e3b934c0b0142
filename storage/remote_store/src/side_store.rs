//! Runs the requests of all shards on side threads, each with its own executor and connections.
//!
//! A caller awaits a task's handle, which needs no executor of its kind. The callers bound the
//! requests in flight.

use std::fmt;
use std::io::ErrorKind;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use object_store::{
    GetOptions, GetRange, GetResult, GetResultPayload, ObjectStore as _, ObjectStoreExt, PutPayload,
};
use remote_log::{ObjectStore, Response, StoreError};
use runtime::seccomp::OptionalCall;
use tokio::runtime::{Builder, Handle};

use crate::backend::{Backend, OpenError, StoreOptions};
use crate::timeouts::{Progress, WriteSpeed};

/// The nice value of the threads: signing and copying uploads must not delay a shard.
const NICE: i32 = 10;
/// File operations and name lookups in progress per side thread.
const BLOCKING_THREADS_MAX: usize = 32;
/// The most memory that the declared size of a response reserves.
const RESERVED_BYTES_MAX: u64 = 16 << 20;

/// An object store on side threads.
pub struct SideStore {
    options: Arc<StoreOptions>,
    workers: Vec<(Handle, Arc<Backend>)>,
    next: AtomicUsize,
    write_speed: Arc<WriteSpeed>,
}

impl SideStore {
    /// Starts `threads` threads that live as long as the process. Call it before the shards start:
    /// a thread inherits the CPU affinity and the scheduling class of its creator.
    pub fn start(options: StoreOptions, threads: usize) -> Result<SideStore, OpenError> {
        let mut workers = Vec::new();
        for _ in 0..threads.max(1) {
            let backend = Arc::new(Backend::open(&options)?);
            let runtime = Builder::new_current_thread()
                .enable_all()
                .max_blocking_threads(BLOCKING_THREADS_MAX)
                .thread_name("remote-io")
                .build()?;
            workers.push((runtime.handle().clone(), backend));
            std::thread::Builder::new().name("remote".to_owned()).spawn(move || {
                if OptionalCall::SetPriority.is_allowed() {
                    let _ =
                        rustix::process::setpriority_process(Some(rustix::thread::gettid()), NICE);
                }
                runtime.block_on(std::future::pending::<()>());
            })?;
        }
        let (next, write_speed) = Default::default();
        Ok(SideStore { options: Arc::new(options), workers, next, write_speed })
    }

    /// Checks the options as [`SideStore::start`] does.
    pub fn check(options: &StoreOptions) -> Result<(), OpenError> {
        Backend::open(options).map(drop)
    }

    /// Waits for a response on a thread that is not a shard.
    pub fn wait<T>(&self, response: Response<T>) -> Result<T, StoreError> {
        self.workers[0].0.block_on(response)
    }

    /// Starts a request at once; it continues if the response is dropped.
    fn run<T, F>(&self, request: impl FnOnce(Arc<Backend>, Progress) -> F) -> Response<T>
    where
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        self.run_within(self.options.timeout, request, |_| ())
    }

    /// Fails the request after `limit` without progress, and calls `timed_out` with that limit.
    fn run_within<T, F>(
        &self,
        limit: Duration,
        request: impl FnOnce(Arc<Backend>, Progress) -> F,
        timed_out: impl FnOnce(Duration) + Send + 'static,
    ) -> Response<T>
    where
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        let nth = self.next.fetch_add(1, Ordering::Relaxed) % self.workers.len();
        let ((handle, backend), progress) = (&self.workers[nth], Progress::default());
        let (request, options) = (request(backend.clone(), progress.clone()), self.options.clone());
        let task = handle.spawn(async move {
            let Some(outcome) = progress.watch(limit, request).await else {
                timed_out(limit);
                return Err(StoreError::Failed(format!("timed out after {limit:?}")));
            };
            outcome.map_err(|error| store_error(&error, &options))
        });
        Box::pin(async { task.await.unwrap_or_else(|e| Err(StoreError::Failed(e.to_string()))) })
    }
}

/// Receives the body of a response. Every piece counts as progress.
async fn receive(object: GetResult, progress: &Progress) -> object_store::Result<Bytes> {
    progress.note();
    if !matches!(object.payload, GetResultPayload::Stream(_)) {
        return object.bytes().await;
    }
    let size = object.range.end - object.range.start;
    let mut bytes = Vec::with_capacity(size.min(RESERVED_BYTES_MAX) as usize);
    let mut pieces = object.into_stream();
    while let Some(piece) = pieces.try_next().await? {
        bytes.extend_from_slice(&piece);
        progress.note();
    }
    Ok(bytes.into())
}

fn store_error(error: &object_store::Error, options: &StoreOptions) -> StoreError {
    let text = options.describe(error);
    // A missing bucket has the same status as a missing object.
    let lacks_bucket = text.contains("NoSuchBucket") || text.contains("ContainerNotFound");
    match error {
        object_store::Error::NotFound { .. } if !lacks_bucket => StoreError::NotFound,
        _ => StoreError::Failed(text),
    }
}

impl fmt::Debug for SideStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.options.url)
    }
}

impl ObjectStore for SideStore {
    fn guards_objects(&self) -> bool {
        self.workers[0].1.directory.is_none()
    }

    fn put(&self, key: &str, chunks: Vec<Bytes>) -> Response<()> {
        let (key, payload) = (key.to_owned(), PutPayload::from_iter(chunks));
        let (bytes, speed) = (payload.content_length(), self.write_speed.clone());
        let timed_out = {
            let speed = speed.clone();
            move |limit| speed.note_timeout(bytes, limit)
        };
        let limit = speed.time_limit(bytes).max(self.options.timeout);
        let write = |backend: Arc<Backend>, _| async move {
            let began = Instant::now();
            backend.store.put(&backend.path(&key), payload).await?;
            speed.note_success(bytes, began.elapsed());
            Ok(())
        };
        self.run_within(limit, write, timed_out)
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Bytes> {
        let key = key.to_owned();
        self.run(|backend, progress| async move {
            let (path, start) = (backend.path(&key), range.as_ref().map(|range| range.start));
            let options = GetOptions { range: range.map(GetRange::Bounded), ..Default::default() };
            match (backend.store.get_opts(&path, options).await, start) {
                (Ok(object), _) => receive(object, &progress).await,
                // Stores reject a range that begins after the end of a truncated object.
                (Err(error @ object_store::Error::Generic { .. }), Some(start)) => {
                    match backend.store.head(&path).await {
                        Ok(object) if object.size <= start => Ok(Bytes::new()),
                        _ => Err(error),
                    }
                }
                (Err(error), _) => Err(error),
            }
        })
    }

    fn list(&self, dir: &str) -> Response<Vec<String>> {
        let dir = dir.to_owned();
        self.run(|backend, _| async move {
            let listed = backend.store.list_with_delimiter(Some(&backend.path(&dir))).await?;
            let objects = listed.objects.into_iter().map(|object| object.location);
            let paths = listed.common_prefixes.into_iter().chain(objects);
            Ok(paths.filter_map(|path| path.filename().map(str::to_owned)).collect())
        })
    }

    fn list_objects(&self, dir: &str) -> Response<Vec<(String, u64)>> {
        let dir = dir.to_owned();
        self.run(|backend, progress| async move {
            let (dir, mut objects) = (backend.path(&dir), Vec::new());
            let (mut listed, prefix) = (backend.store.list(Some(&dir)), format!("{dir}/"));
            while let Some(object) = listed.try_next().await? {
                let key: &str = object.location.as_ref();
                objects.extend(key.strip_prefix(&prefix).map(|key| (key.to_owned(), object.size)));
                progress.note();
            }
            Ok(objects)
        })
    }

    fn delete_dir(&self, dir: &str) -> Response<()> {
        let dir = dir.to_owned();
        self.run(|backend, progress| async move {
            if let Some(root) = &backend.directory {
                return remove_directory(root.join(dir)).await;
            }
            let objects = backend.store.list(Some(&backend.path(&dir)));
            let mut deleted = backend.store.delete_stream(objects.map_ok(|it| it.location).boxed());
            while let Some(outcome) = deleted.next().await {
                match outcome {
                    Ok(_) | Err(object_store::Error::NotFound { .. }) => progress.note(),
                    Err(error) => return Err(error),
                }
            }
            Ok(())
        })
    }
}

/// The local store's listing hides the temporary file of an interrupted write.
async fn remove_directory(dir: std::path::PathBuf) -> object_store::Result<()> {
    match tokio::task::spawn_blocking(|| std::fs::remove_dir_all(dir)).await? {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(object_store::Error::Generic { store: "file", source: error.into() })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_stores_lists_and_deletes_objects() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("file://{}/new", dir.path().display());
        let options = StoreOptions { url, timeout: Duration::from_secs(60), ..Default::default() };
        let store = SideStore::start(options, 1).unwrap();
        assert_eq!(store.wait(store.list("a")), Ok(Vec::new()));
        store.wait(store.put("a/b/c", vec!["12".into(), "345".into()])).unwrap();
        let get = |key, range| store.wait(store.get(key, range));
        assert_eq!(get("a/b/c", Some(1..4)), Ok("234".into()));
        assert_eq!(get("a/b/c", Some(3..9)), Ok("45".into()));
        assert_eq!(get("a/b/c", Some(7..9)), Ok("".into()));
        assert_eq!(get("a/b/d", None), Err(StoreError::NotFound));
        std::fs::write(dir.path().join("new/a/b/d#1"), "interrupted").unwrap();
        assert_eq!(store.wait(store.list("a")), Ok(vec!["b".to_owned()]));
        assert_eq!(store.wait(store.list_objects("a")), Ok(vec![("b/c".to_owned(), 5)]));
        store.wait(store.delete_dir("a/b")).unwrap();
        assert_eq!(store.wait(store.list_objects("a/b")), Ok(Vec::new()));
        assert_eq!(store.wait(store.list("a")), Ok(Vec::new()));
    }
}
