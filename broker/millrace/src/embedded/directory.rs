//! The temporary directory of a cluster, which only its user can read.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use super::Error;

/// Removed on drop.
pub(super) struct Directory(String);

impl Directory {
    /// Creates a directory below `parent`. It never adopts one that exists.
    pub fn create(parent: &Path) -> Result<Directory, Error> {
        let create = || -> io::Result<Directory> {
            // The program may change its working directory.
            let parent = std::path::absolute(parent)?;
            let Some(parent) = parent.to_str().filter(|text| !text.contains(',')) else {
                return Err(io::Error::other("log.dirs needs a UTF-8 path without commas"));
            };
            let unique = u128::from_be_bytes(runtime::random::uuid_bytes());
            let path = format!("{parent}/millrace-embedded-{unique:032x}");
            DirBuilder::new().mode(0o700).create(&path)?;
            Ok(Directory(path))
        };
        let action = || format!("create a directory in {} (TMPDIR)", parent.display());
        create().map_err(|source| Error::io(action(), source))
    }

    /// The data directory of a node, which the node creates.
    pub fn of_node(&self, id: i32) -> String {
        format!("{}/node-{id}", self.0)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            tracing::warn!(%error, path = self.0, "failed to remove an embedded cluster's data");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parent_that_is_missing_or_would_be_read_as_a_list_is_rejected() {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join("a,b")).unwrap();
        for (name, expected) in [("a,b", "without commas"), ("missing", "No such file")] {
            let error = Directory::create(&home.path().join(name)).err().unwrap().to_string();
            assert!(error.contains(name) && error.contains(expected), "{error}");
        }
    }
}
