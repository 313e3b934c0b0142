//! The cluster's folder. The hosts' files are its only state, so an operator may edit them.
//!
//! Invariants: only the owner can read a file, whatever the umask; a folder appears complete or
//! not at all; and no content is ever lost.

use super::host::Host;
use super::node_file::{Node, NodeFile};
use anyhow::{Context, Result, bail, ensure};
use provisioning::random_text;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

const HOSTS: &str = "hosts";
const REMOVED: &str = "removed";
pub const CA_CERTIFICATE: &str = "ca.pem";
pub const CA_KEY: &str = "ca.key";
pub const CONFIG: &str = "server.properties";
pub const KEY_STORE: &str = "node.pem";

/// Relative paths with their content.
pub type Files = Vec<(PathBuf, String)>;

/// An existing folder, locked so that two commands cannot assign the same node id.
pub struct Folder {
    pub path: PathBuf,
    /// Sorted by node id, and not empty.
    pub nodes: Vec<NodeFile>,
    _lock: File,
}

impl Folder {
    pub fn open(path: &Path) -> Result<Folder> {
        let unknown = || {
            format!(
                "{} has no hosts; name the cluster's folder with --dir or --from",
                path.display()
            )
        };
        let lock = File::open(path).with_context(unknown)?;
        lock.lock().with_context(|| format!("cannot lock {}", path.display()))?;
        let mut nodes = Vec::new();
        for entry in fs::read_dir(path.join(HOSTS)).with_context(unknown)? {
            let entry = entry?;
            let host = entry.file_name().to_str().and_then(Host::of_folder);
            let Some(host) = host.filter(|_| entry.path().is_dir()) else { continue };
            let file = entry.path().join(CONFIG);
            let parsed = NodeFile::parse(host, &read(&file)?);
            nodes.push(parsed.with_context(|| file.display().to_string())?);
        }
        ensure!(!nodes.is_empty(), unknown());
        nodes.sort_by_key(|file| file.node.id);
        Ok(Folder { path: path.to_owned(), nodes, _lock: lock })
    }

    pub fn has(&self, host: &Host) -> bool {
        self.nodes.iter().any(|file| file.node.host == *host)
    }

    pub fn require(&self, hosts: &[Host]) -> Result<()> {
        match hosts.iter().find(|host| !self.has(host)) {
            Some(host) => bail!("{host} has no folder in {}", self.path.join(HOSTS).display()),
            None => Ok(()),
        }
    }

    /// The host whose settings new hosts get.
    pub fn newest(&self) -> &NodeFile {
        &self.nodes[self.nodes.len() - 1]
    }

    /// An id that no host has or had.
    pub fn next_id(&self) -> u32 {
        let removed = fs::read_dir(self.path.join(REMOVED)).into_iter().flatten().flatten();
        let ids = removed.filter_map(|it| it.file_name().to_str()?.parse().ok());
        ids.fold(self.newest().node.id, u32::max).saturating_add(1)
    }

    /// Moves a host's folder to `removed/ID/`.
    pub fn set_aside(&self, node: &Node) -> Result<()> {
        let parent = self.path.join(REMOVED).join(node.id.to_string());
        let (from, name) = (self.path.join(of_host(&node.host)), node.host.folder_name());
        // The host may have been removed before, with the same id.
        let numbered = (2..u32::MAX).map(|it| format!("{name}.{it}"));
        let mut paths = [name.clone()].into_iter().chain(numbered).map(|it| parent.join(it));
        let to = paths.find(|it| !it.exists()).context("removed/ is full")?;
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&parent);
        let moved = created.and_then(|()| fs::rename(&from, &to));
        moved.with_context(|| format!("cannot move {} to {}", from.display(), to.display()))
    }

    /// Replaces the key stores of hosts, after saving the old ones below `replaced/`.
    pub fn replace_key_stores(&self, stores: &[(&Host, &str)]) -> Result<()> {
        let path = |host: &Host| self.path.join(of_host(host)).join(KEY_STORE);
        let mut old = Files::new();
        for (host, _) in stores {
            old.push((Path::new(&host.folder_name()).join(KEY_STORE), read(&path(host))?));
        }
        let mut numbered = (1..u32::MAX).map(|it| self.path.join(format!("replaced/{it}")));
        create(&numbered.find(|it| !it.exists()).context("replaced/ is full")?, &old)?;
        for (host, pem) in stores {
            replace(&path(host), pem)?;
        }
        Ok(())
    }
}

/// A host's folder, relative to the cluster's.
pub fn of_host(host: &Host) -> PathBuf {
    Path::new(HOSTS).join(host.folder_name())
}

pub fn read(path: &Path) -> Result<String> {
    let bytes = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(config::decode_properties(&bytes))
}

/// Creates a folder with these files. The rename fails if `path` has any content.
pub fn create(path: &Path, files: &[(PathBuf, String)]) -> Result<()> {
    publish(path, |temporary| {
        for (name, text) in files {
            write_file(&temporary.join(name), text)?;
            for dir in name.ancestors().skip(1) {
                File::open(temporary.join(dir))?.sync_all()?;
            }
        }
        Ok(())
    })
}

/// Replaces a file in one step.
pub fn replace(path: &Path, text: &str) -> Result<()> {
    publish(path, |temporary| write_file(temporary, text))
}

/// Lets `write` create a file or folder under a hidden name, and then renames that to `path`.
fn publish(path: &Path, write: impl FnOnce(&Path) -> io::Result<()>) -> Result<()> {
    let absolute = std::path::absolute(path)?;
    let parent = absolute.parent().unwrap_or(&absolute);
    let temporary = parent.join(format!(".unfinished-{}", random_text()));
    let published = write(&temporary)
        .and_then(|()| fs::rename(&temporary, path))
        .and_then(|()| File::open(parent)?.sync_all());
    if published.is_err() {
        let _ = fs::remove_dir_all(&temporary).or_else(|_| fs::remove_file(&temporary));
    }
    published.with_context(|| format!("cannot write {}", path.display()))
}

fn write_file(path: &Path, text: &str) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(path))?;
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}
