//! Asks a surviving node on this host for a recovery, through files in its data
//! directory. `broker/recovery/src/quorum/requests.rs` serves them, and says why.

use std::fs::{self, File, Permissions};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use client::{Recovery, RecoveryFlags};
use serde_json::{Value, json};

use super::plan::cell;

const REQUEST_FILE: &str = ".millrace/recovery-request";
const RESPONSE_FILE: &str = ".millrace/recovery-response";
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A node that may have lost others takes a request within a second, unless it serves another.
const PICKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// Outlasts the rebuild, and the start of the survivors after it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);

/// What the command asks of a node, as a client or through a file.
pub struct Request {
    pub recovery: Recovery,
    pub flags: RecoveryFlags,
}

/// The data directory of a running node.
pub struct Survivor {
    pub dir: PathBuf,
}

impl Survivor {
    /// The `given` directory, or else one that the plan names, if it is that of a survivor.
    pub fn find(quorum: &Value, given: Option<&Path>) -> Result<Self> {
        let survives = |dir: &&Path| {
            let has = |key, id| identity(dir, key) == Some(cell(id));
            let mut survivors = quorum["survivors"].as_array().into_iter().flatten();
            has("cluster.id", &quorum["cluster_id"]) && survivors.any(|id| has("node.id", id))
        };
        let named = quorum["data_dirs"].as_object().into_iter().flat_map(|dirs| dirs.values());
        let named = named.filter_map(Value::as_str).map(Path::new).filter(|_| given.is_none());
        let Some(dir) = given.into_iter().chain(named).find(survives) else {
            bail!(
                "nothing was changed: a rebuild of the metadata quorum needs write access to the \
                 data directory of one of nodes {}; run this command on that node's host as its \
                 user, and name the directory with --data-dir",
                cell(&quorum["survivors"])
            );
        };
        Ok(Survivor { dir: dir.to_owned() })
    }

    /// The plan, and the token that executes it.
    pub fn plan(&self, request: &Request) -> Result<Option<(Value, Value)>> {
        let Some(mut plan) = self.ask(request, &Value::Null)? else { return Ok(None) };
        let mut take = |key: &str| plan.as_object_mut().and_then(|fields| fields.remove(key));
        ensure!(
            take("recovers_partitions").is_some(),
            "nothing was changed: the node of {} runs an earlier release than this command; restart \
             it with this release",
            self.dir.display()
        );
        let token = take("token").context("the plan has no token")?;
        Ok(Some((plan, token)))
    }

    /// With a token, executes that plan. Returns `None` if the node does not take the request.
    pub fn ask(
        &self,
        Request { recovery, flags }: &Request,
        token: &Value,
    ) -> Result<Option<Value>> {
        let (id, dir) = (RandomState::new().hash_one(()), self.dir.display());
        let [request, response] = [REQUEST_FILE, RESPONSE_FILE].map(|it| self.dir.join(it));
        let body = json!({
            "id": id,
            "token": token,
            "lost_nodes": recovery.lost_nodes,
            "recreates_empty": recovery.recreates_empty,
            "is_without_store": flags.is_without_store,
            "is_progress": flags.is_progress,
        });
        let _lock = lock(&request).and_then(|lock| write(&request, id, &body).map(|()| lock)).with_context(|| {
            format!("cannot write to the data directory {dir}; run this command as root, or as its node's user")
        })?;
        let began = Instant::now();
        loop {
            sleep(POLL_INTERVAL);
            let bytes = fs::read(&response).unwrap_or_default();
            if let Ok(Value::Object(mut fields)) = serde_json::from_slice(&bytes)
                && fields.remove("id") == Some(id.into())
            {
                let _ = fs::remove_file(&response);
                match fields.get("error") {
                    Some(error) => bail!("{}", cell(error)),
                    None => return Ok(Some(fields.into())),
                }
            }
            if began.elapsed() >= PICKUP_TIMEOUT && fs::remove_file(&request).is_ok() {
                return Ok(None);
            }
            ensure!(
                began.elapsed() < RESPONSE_TIMEOUT,
                "the node of {dir} did not respond; check its log, and repeat the command"
            );
        }
    }
}

/// A value of the directory's `meta.properties`.
pub fn identity(dir: &Path, key: &str) -> Option<String> {
    let text = fs::read_to_string(dir.join("meta.properties")).ok()?;
    text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('=')).map(str::to_owned)
}

/// Waits until no other command uses the files of the request and the response.
fn lock(request: &Path) -> io::Result<File> {
    let dir = File::open(request.with_file_name(""))?;
    dir.lock().map(|()| dir)
}

/// Writes the whole file at once. The node must be able to read it even if root has written it.
fn write(path: &Path, id: u64, body: &Value) -> io::Result<()> {
    let temporary = path.with_extension(id.to_string());
    let mut file = File::create_new(&temporary)?;
    file.set_permissions(Permissions::from_mode(0o644))?;
    file.write_all(body.to_string().as_bytes())?;
    fs::rename(temporary, path)
}
