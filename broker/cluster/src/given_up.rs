//! The data directories that this node has given up, so that the metadata quorum can be rebuilt.
//!
//! No metadata can record their expulsion before the quorum is back. Without this promise, lost
//! voters that return during a rebuild could continue the old log with some of the survivors.
//!
//! Lives on: every shard. The metadata shard stores the list on every drive.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use context::data_dir::PRIVATE;
use context::{Router, ShardContext, Sharded};
use metadata::{NodeId, TopicId};
use runtime::fs;
use runtime::sync::Semaphore;

use crate::messages::{decode, encode};
use crate::peers::Peers;

const FILE: &str = "given-up";

/// Nodes, each with its `directory.id`.
pub type Directories = BTreeSet<(NodeId, TopicId)>;

/// The directories that this node rejects as expelled, whatever its metadata says.
pub struct GivenUp {
    shard: ShardContext,
    peers: Rc<Peers>,
    directories: RefCell<Directories>,
    storing: Semaphore,
}

impl GivenUp {
    pub(crate) fn new(shard: &ShardContext, peers: &Rc<Peers>) -> Rc<GivenUp> {
        shard.router.register(context::part!(GivenUp: shard, peers;
            directories: RefCell::default(), storing: Semaphore::new(1)))
    }

    /// Whether this directory of a node is given up.
    pub fn contains(&self, node: NodeId, directory: TopicId) -> bool {
        self.directories.borrow().contains(&(node, directory))
    }

    /// Reads the list; on the metadata shard, before the metadata group starts.
    ///
    /// # Errors
    /// A message that names a file, if no drive has a readable one.
    pub async fn load(self: &Rc<Self>) -> Result<(), String> {
        let (mut has_copy, mut failure) = (false, None);
        for path in self.paths() {
            // A drive that fails here goes offline by itself, and the others have the list too.
            if !fs::exists(&path).await.unwrap_or(false) {
                continue;
            }
            let bytes = fs::read(&path).await.map_err(|error| error.to_string());
            match bytes.and_then(|bytes| decode(&bytes).map_err(|error| error.0)) {
                Ok(stored) => {
                    self.reject(stored).await;
                    has_copy = true;
                }
                Err(error) => {
                    tracing::warn!(path = %path.display(), %error, "cannot read a list of given-up nodes");
                    failure = Some(format!("cannot read {}: {error}", path.display()));
                }
            }
        }
        failure.filter(|_| !has_copy).map_or(Ok(()), Err)
    }

    /// Durably adds to the list; on the metadata shard.
    ///
    /// # Errors
    /// A write has failed.
    pub async fn add(self: &Rc<Self>, mut directories: Directories) -> io::Result<()> {
        let _lock = self.storing.acquire(1).await;
        directories.extend(self.directories.borrow().iter());
        for path in self.paths() {
            fs::write_atomic(path, &encode(&directories)).await?;
        }
        self.reject(directories).await;
        Ok(())
    }

    fn paths(&self) -> Vec<PathBuf> {
        let drives = self.shard.node.drives.online();
        drives.iter().map(|drive| drive.path.join(PRIVATE).join(FILE)).collect()
    }

    /// All shards reject before any disconnects, because each accepts connections for the others.
    async fn reject(self: &Rc<Self>, directories: Directories) {
        for to in self.shards() {
            let added = directories.clone();
            self.on(to, |there| async move { there.directories.borrow_mut().extend(added) }).await;
        }
        for to in self.shards() {
            self.on(to, |there| async move { there.disconnect() }).await;
        }
    }

    fn disconnect(&self) {
        let Some(connections) = self.peers.connections() else { return };
        for (node, directory) in self.directories.borrow().iter() {
            let known = connections.node_state(node.0).and_then(|it| it.address.directory);
            // Another directory may have taken the id since.
            if known.is_none_or(|known| known == directory.0) {
                connections.remove_node(node.0);
            }
        }
    }
}

impl Sharded for GivenUp {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}
