//! Caches installed clients between runs: one folder per client and hash of its sources.
//!
//! The root is `$XDG_CACHE_HOME/millrace-compat` (default `~/.cache`). A folder is valid only if it
//! has a `.complete` file, so an interrupted installation is repeated. A changed manifest or
//! program gets a new folder, and the client's older folders are removed. Concurrent runs wait for
//! each other's installations.

use anyhow::{Context, Result};
use std::fs;
use std::hash::{DefaultHasher, Hasher};
use std::path::{Path, PathBuf};

pub struct Cache {
    root: PathBuf,
}

impl Cache {
    pub fn open() -> Result<Self> {
        let base = match std::env::var_os("XDG_CACHE_HOME") {
            Some(dir) if !dir.is_empty() => PathBuf::from(dir),
            _ => PathBuf::from(std::env::var_os("HOME").context("HOME is not set")?).join(".cache"),
        };
        Ok(Self { root: base.join("millrace-compat") })
    }

    /// The folder of `name` built from `sources` (files or folders); `install` fills it on a miss.
    pub fn folder(
        &self,
        name: &str,
        sources: &[PathBuf],
        install: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<PathBuf> {
        let mut hasher = DefaultHasher::new();
        for source in sources {
            hash(source, &mut hasher)?;
        }
        let folder = self.root.join(format!("{name}-{:016x}", hasher.finish()));
        let complete = folder.join(".complete");
        if complete.exists() {
            return Ok(folder);
        }
        fs::create_dir_all(&self.root)
            .with_context(|| format!("cannot create {}", self.root.display()))?;
        let lock_file = fs::File::create(self.root.join(format!("{name}.lock")))?;
        lock_file.lock()?;
        if complete.exists() {
            return Ok(folder);
        }
        self.remove_all_of(name)?;
        fs::create_dir_all(&folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
        eprintln!("installing {name} into {}", folder.display());
        install(&folder).with_context(|| format!("cannot install {name}"))?;
        fs::write(complete, "")?;
        Ok(folder)
    }

    fn remove_all_of(&self, name: &str) -> Result<()> {
        for entry in fs::read_dir(&self.root).into_iter().flatten() {
            let entry = entry?;
            let old = entry.file_name().to_string_lossy().into_owned();
            let (prefix, hash) = old.rsplit_once('-').unwrap_or((&old, ""));
            if prefix == name && hash.len() == 16 {
                fs::remove_dir_all(entry.path())?;
            }
        }
        Ok(())
    }
}

fn hash(path: &Path, hasher: &mut DefaultHasher) -> Result<()> {
    if path.is_dir() {
        let mut names: Vec<PathBuf> = fs::read_dir(path)?
            .map(|entry| entry.map(|entry| entry.path()))
            .collect::<Result<_, _>>()?;
        names.sort();
        return names.iter().try_for_each(|name| hash(name, hasher));
    }
    hasher.write(path.file_name().unwrap_or_default().as_encoded_bytes());
    hasher.write(&fs::read(path).with_context(|| format!("cannot read {}", path.display()))?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Barrier;

    #[test]
    fn concurrent_installations_of_one_client_wait_for_each_other() {
        let dir = tempfile::tempdir().unwrap();
        let cache = Cache { root: dir.path().join("new") };
        let source = dir.path().join("manifest");
        fs::write(&source, "a").unwrap();
        let together = Barrier::new(4);
        let run = || {
            together.wait();
            let folder = cache.folder("client", std::slice::from_ref(&source), |folder| {
                fs::create_dir(folder.join("unpacked"))?;
                std::thread::yield_now();
                Ok(fs::write(folder.join("unpacked/program"), "")?)
            });
            folder.unwrap().join("unpacked/program").exists()
        };
        std::thread::scope(|scope| {
            let runs: Vec<_> = (0..4).map(|_| scope.spawn(run)).collect();
            assert!(runs.into_iter().all(|run| run.join().unwrap()));
        });
    }
}
