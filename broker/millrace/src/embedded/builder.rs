//! The options of an embedded cluster.

use super::{Cluster, Error, settings};

/// Every node is a metadata voter.
pub(super) const NODES_MAX: usize = 7;

/// Describes a [`Cluster`]; see [`Cluster::builder`].
#[derive(Clone)]
#[must_use = "call `start`"]
pub struct Builder {
    nodes: usize,
    configs: Vec<(String, String)>,
}

impl Default for Builder {
    fn default() -> Builder {
        Builder { nodes: 1, configs: Vec::new() }
    }
}

impl Builder {
    /// The number of nodes, from 1 (the default) to 7. Their ids count from 1.
    pub fn nodes(mut self, count: usize) -> Builder {
        self.nodes = count;
        self
    }

    /// Sets a broker config on every node. The last value of a key counts.
    ///
    /// These defaults differ from those of `millrace start`:
    ///
    /// | key | default |
    /// |---|---|
    /// | `default.replication.factor`, and that of each internal topic | the node count, at most 3 |
    /// | `group.initial.rebalance.delay.ms` | 0 |
    /// | `millrace.shards` | 1 |
    /// | `millrace.memory.bytes` | 512 MiB |
    /// | `millrace.wal.file.bytes` | 2 MiB; a larger batch gets a file of its own |
    ///
    /// Clients use the listener `CLIENT`, and nodes the listener `CONTROLLER`. Both are plaintext
    /// unless `listener.security.protocol.map` says otherwise.
    ///
    /// [`Builder::start`] rejects unknown keys, and keys for a node's id, addresses, directories,
    /// logging or scheduling, or for a feature that embedded nodes lack.
    ///
    /// ```
    /// use millrace::embedded::Cluster;
    ///
    /// let builder = Cluster::builder().config("auto.create.topics.enable", "false");
    /// assert!(builder.config("log.dirs", "/var/lib/millrace").start().is_err());
    /// ```
    pub fn config(mut self, key: impl Into<String>, value: impl Into<String>) -> Builder {
        self.configs.push((key.into(), value.into()));
        self
    }

    /// Starts the nodes, and blocks until each serves and reports all of them to clients.
    ///
    /// The data is in a new directory below [`std::env::temp_dir`].
    ///
    /// # Errors
    /// The options are invalid, or a node cannot start. Nothing is left running.
    pub fn start(self) -> Result<Cluster, Error> {
        if !(1..=NODES_MAX).contains(&self.nodes) {
            return Err(Error::NodeCount { count: self.nodes });
        }
        let overrides = settings::overrides(&self.configs)?;
        if cfg!(panic = "abort") {
            let reason = "a node's failure would abort the program; use panic = \"unwind\"";
            return Err(Error::UnsupportedBuild { reason });
        }
        if runtime::shards::IS_GLOMMIO {
            let reason = "the feature `glommio` installs a signal handler; remove it";
            return Err(Error::UnsupportedBuild { reason });
        }
        Cluster::found(self.nodes, overrides)
    }
}

/// Omits the values, which may be passwords.
impl std::fmt::Debug for Builder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let keys = Vec::from_iter(self.configs.iter().map(|(key, _)| key));
        f.debug_struct("Builder").field("nodes", &self.nodes).field("configs", &keys).finish()
    }
}
