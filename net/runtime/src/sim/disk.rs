//! A simulated disk: a tree of directories and files, and their durable state.
//!
//! Each directory has the entries that running code sees and the entries on stable storage. A
//! change of entries is one atomic operation on one or two directories. It waits in `pending`, in
//! order, until a directory sync covers it or a power cut keeps or drops it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use super::bit_flip::BitFlip;
use super::disk_faults::{DiskFaults, DiskOperation, FaultRule, matches};
use super::drives::Drive;
use super::file_data::FileData;
use super::node::Crash;
use super::observer::DiskObserver;
use super::rng::Rng;
use super::unsynced::Unsynced;

/// At or above this capacity, disk usage is not checked.
pub(super) const UNLIMITED: u64 = 1 << 40;

/// A file or a directory.
pub(super) enum Inode {
    File(RefCell<FileData>),
    Directory(RefCell<Directory>),
}

#[derive(Default)]
pub(super) struct Directory {
    pub names: BTreeMap<String, Rc<Inode>>,
    stable: BTreeMap<String, Rc<Inode>>,
}

/// Sets or removes one entry of one directory.
struct Change {
    directory: Rc<Inode>,
    name: String,
    inode: Option<Rc<Inode>>,
}

/// The directory changes of one operation that are not durable yet.
struct Pending {
    /// The operation's sequence number on this disk.
    number: u64,
    changes: Vec<Change>,
}

/// A node's disk, which tests can inspect and corrupt.
pub struct Disk {
    root: Rc<Inode>,
    pending: Vec<Pending>,
    changes: u64,
    faults: DiskFaults,
    rules: Vec<FaultRule>,
    operations: u64,
    /// The pattern of the paths whose syncs are counted, and their number.
    counted_syncs: Option<(&'static str, u64)>,
    pub(super) has_failed_zeros: bool,
    crash_at: Option<(u64, Crash)>,
    pub(super) observer: Option<Rc<dyn DiskObserver>>,
    pub(super) drives: BTreeMap<PathBuf, Rc<Drive>>,
}

impl Disk {
    pub(super) fn new(faults: DiskFaults) -> Disk {
        Disk {
            root: Rc::new(Inode::Directory(RefCell::default())),
            pending: Vec::new(),
            changes: 0,
            faults,
            rules: Vec::new(),
            operations: 0,
            counted_syncs: None,
            has_failed_zeros: false,
            crash_at: None,
            observer: None,
            drives: BTreeMap::new(),
        }
    }

    /// How the disk behaves.
    pub fn faults(&self) -> &DiskFaults {
        &self.faults
    }

    /// Changes how the disk behaves from now on.
    pub fn faults_mut(&mut self) -> &mut DiskFaults {
        &mut self.faults
    }

    /// Adds a rule.
    pub fn fail(&mut self, rule: FaultRule) {
        self.rules.push(rule);
    }

    /// The number of rules that have not been used up.
    pub fn rules(&self) -> usize {
        self.rules.len()
    }

    /// Removes the remaining rules and any scheduled crash.
    pub fn clear_rules(&mut self) {
        self.rules.clear();
        self.crash_at = None;
    }

    /// Operations that change the disk so far: writes, syncs and changes of names.
    pub fn operations(&self) -> u64 {
        self.operations
    }

    /// Starts counting the syncs of the files and directories that match `pattern`.
    pub fn count_syncs(&mut self, pattern: &'static str) {
        self.counted_syncs = Some((pattern, 0));
    }

    /// The syncs since [`Disk::count_syncs`].
    pub fn counted_syncs(&self) -> u64 {
        self.counted_syncs.map_or(0, |(_, count)| count)
    }

    /// Whether a direct write of zeros has failed since the last call.
    pub fn take_failed_zeros(&mut self) -> bool {
        std::mem::take(&mut self.has_failed_zeros)
    }

    /// Counts a sync of `path` that is about to begin.
    pub(super) fn note_sync(&mut self, path: &Path) {
        if let Some((pattern, count)) = &mut self.counted_syncs {
            *count += u64::from(matches(pattern, &path.to_string_lossy()));
        }
    }

    /// The content of a file as running code sees it.
    pub fn read(&self, path: impl AsRef<Path>) -> Option<Vec<u8>> {
        self.inspect(path, <[u8]>::to_vec)
    }

    /// Passes the content of a file to `f` without copying it.
    pub fn inspect<T>(&self, path: impl AsRef<Path>, f: impl FnOnce(&[u8]) -> T) -> Option<T> {
        match &*self.find(path.as_ref()).ok()? {
            Inode::File(data) => Some(f(data.borrow().content())),
            Inode::Directory(_) => None,
        }
    }

    /// The content of a file on stable storage: the minimum that survives a power cut.
    pub fn stable(&self, path: impl AsRef<Path>) -> Option<Vec<u8>> {
        match &*self.find(path.as_ref()).ok()? {
            Inode::File(data) => Some(data.borrow().stable()),
            Inode::Directory(_) => None,
        }
    }

    /// Whether a file is on stable storage exactly as running code sees it (its name apart).
    pub fn is_durable(&self, path: impl AsRef<Path>) -> Option<bool> {
        match &*self.find(path.as_ref()).ok()? {
            Inode::File(data) => Some(data.borrow().is_durable()),
            Inode::Directory(_) => None,
        }
    }

    /// The paths of all files that match a pattern (see [`FaultRule`]), sorted.
    pub fn files(&self, pattern: &str) -> Vec<PathBuf> {
        let mut found = Vec::new();
        collect(&self.root, &PathBuf::from("/"), pattern, &mut found);
        found
    }

    /// Replaces or creates a file durably, as an operator would with an editor.
    pub fn put(&mut self, path: impl AsRef<Path>, content: &[u8]) -> io::Result<()> {
        let path = path.as_ref();
        if let Some(parent) = path.parent() {
            self.create_dir_all(parent)?;
        }
        let inode = self.open_file(path, true, false)?;
        if let Inode::File(data) = &*inode {
            let mut data = data.borrow_mut();
            data.set_len(content.len());
            data.write(0, content);
            let snapshot = data.snapshot();
            data.made_durable(snapshot);
        }
        self.commit_names();
        Ok(())
    }

    /// Deletes a file, or a directory with all in it, durably, as an operator would.
    pub fn delete(&mut self, path: &Path) -> io::Result<()> {
        self.remove(path, self.find(path)?.directory().is_ok())?;
        self.commit_names();
        Ok(())
    }

    /// Flips one bit of a file, on stable storage too; false if there is no such byte.
    pub fn flip_bit(&mut self, path: impl AsRef<Path>, byte: u64, bit: u8) -> bool {
        self.flip(path, byte, bit).is_some()
    }

    /// As [`Disk::flip_bit`], but the flip can be undone.
    pub fn flip(&mut self, path: impl AsRef<Path>, byte: u64, bit: u8) -> Option<BitFlip> {
        let inode = self.find(path.as_ref()).ok()?;
        let Inode::File(data) = &*inode else { return None };
        let before = *data.borrow().read(byte, 1).first()?;
        let after = before ^ (1 << (bit % 8));
        data.borrow_mut().corrupt(byte, before, after);
        Some(BitFlip { inode, byte, before, after })
    }

    pub(super) fn crash_at(&mut self, operation: u64, crash: Crash) {
        self.crash_at = Some((operation, crash));
    }

    /// Counts a mutating operation, and returns the crash scheduled for it, if any.
    pub(super) fn count(&mut self) -> Option<Crash> {
        self.operations += 1;
        match self.crash_at {
            Some((at, crash)) if self.operations >= at => {
                self.crash_at = None;
                Some(crash)
            }
            _ => None,
        }
    }

    /// Fails if a rule matches this operation.
    pub(super) fn apply_rules(&mut self, operation: DiskOperation, path: &Path) -> io::Result<()> {
        if let Some(rule) = self.faults.permanent.iter().find(|r| r.covers(operation, path)) {
            return Err(rule.failure(path));
        }
        let Some(at) = self.rules.iter().position(|r| r.covers(operation, path)) else {
            return Ok(());
        };
        let error = self.rules[at].failure(path);
        self.rules[at].times = self.rules[at].times.saturating_sub(1);
        if self.rules[at].times == 0 {
            self.rules.remove(at);
        }
        Err(error)
    }

    /// Bytes of file content.
    pub fn used(&self) -> u64 {
        size(&self.root)
    }

    pub(super) fn room_for(&self, growth: u64) -> io::Result<()> {
        // Summing a large disk is expensive, so it is done only if a limit is set.
        let limited = self.faults.capacity < UNLIMITED;
        if limited && growth > 0 && self.used().saturating_add(growth) > self.faults.capacity {
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        Ok(())
    }

    pub(super) fn find(&self, path: &Path) -> io::Result<Rc<Inode>> {
        let mut at = Rc::clone(&self.root);
        for name in components(path)? {
            let next = at.directory()?.borrow().names.get(&name).cloned();
            at = next.ok_or(io::ErrorKind::NotFound)?;
        }
        Ok(at)
    }

    /// The directory of a path and its last name.
    fn parent(&self, path: &Path) -> io::Result<(Rc<Inode>, String)> {
        let mut names = components(path)?;
        let name = names.pop().ok_or(io::ErrorKind::InvalidInput)?;
        let mut at = Rc::clone(&self.root);
        for name in names {
            let next = at.directory()?.borrow().names.get(&name).cloned();
            at = next.ok_or(io::ErrorKind::NotFound)?;
        }
        at.directory()?;
        Ok((at, name))
    }

    pub(super) fn open_file(
        &mut self,
        path: &Path,
        create: bool,
        create_new: bool,
    ) -> io::Result<Rc<Inode>> {
        match self.find(path) {
            Ok(_) if create_new => Err(io::ErrorKind::AlreadyExists.into()),
            Ok(inode) => match &*inode {
                Inode::File(_) => Ok(inode),
                Inode::Directory(_) => Err(io::ErrorKind::IsADirectory.into()),
            },
            Err(e) if e.kind() == io::ErrorKind::NotFound && (create || create_new) => {
                let (directory, name) = self.parent(path)?;
                let inode = Rc::new(Inode::File(RefCell::default()));
                self.change(vec![Change { directory, name, inode: Some(Rc::clone(&inode)) }])?;
                Ok(inode)
            }
            Err(e) => Err(e),
        }
    }

    pub(super) fn create_dir_all(&mut self, path: &Path) -> io::Result<()> {
        let mut at = Rc::clone(&self.root);
        for name in components(path)? {
            let next = at.directory()?.borrow().names.get(&name).cloned();
            at = match next {
                Some(next) => next,
                None => {
                    let made = Rc::new(Inode::Directory(RefCell::default()));
                    let inode = Some(Rc::clone(&made));
                    self.change(vec![Change { directory: Rc::clone(&at), name, inode }])?;
                    made
                }
            };
        }
        at.directory().map(drop)
    }

    pub(super) fn remove(&mut self, path: &Path, want_directory: bool) -> io::Result<()> {
        let inode = self.find(path)?;
        match (&*inode, want_directory) {
            (Inode::File(_), true) => return Err(io::ErrorKind::NotADirectory.into()),
            (Inode::Directory(_), false) => return Err(io::ErrorKind::IsADirectory.into()),
            _ => {}
        }
        if let Inode::Directory(directory) = &*inode {
            let below: Vec<(String, Rc<Inode>)> = directory
                .borrow()
                .names
                .iter()
                .map(|(name, inode)| (name.clone(), Rc::clone(inode)))
                .collect();
            for (name, inode) in below {
                let is_dir = matches!(&*inode, Inode::Directory(_));
                self.remove(&path.join(name), is_dir)?;
            }
        }
        let (directory, name) = self.parent(path)?;
        self.change(vec![Change { directory, name, inode: None }])
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let inode = self.find(from)?;
        let (old_directory, old_name) = self.parent(from)?;
        let (directory, name) = self.parent(to)?;
        let replaced = directory.directory()?.borrow().names.get(&name).cloned();
        match replaced.as_deref() {
            Some(Inode::Directory(d)) if !d.borrow().names.is_empty() => {
                return Err(io::ErrorKind::DirectoryNotEmpty.into());
            }
            _ => {}
        }
        if let Inode::File(data) = &*inode {
            data.borrow_mut().name = Some(to.to_owned());
        }
        self.change(vec![
            Change { directory: old_directory, name: old_name, inode: None },
            Change { directory, name, inode: Some(inode) },
        ])
    }

    fn change(&mut self, changes: Vec<Change>) -> io::Result<()> {
        for change in &changes {
            let mut directory = change.directory.directory()?.borrow_mut();
            match &change.inode {
                Some(inode) => directory.names.insert(change.name.clone(), Rc::clone(inode)),
                None => directory.names.remove(&change.name),
            };
        }
        self.pending.push(Pending { number: self.changes, changes });
        self.changes += 1;
        Ok(())
    }

    /// Makes the changes in a directory durable, along with those they depend on: a rename between
    /// two directories includes the earlier changes of both.
    pub(super) fn sync_dir(&mut self, path: &Path) -> io::Result<()> {
        let directory = self.find(path)?;
        directory.directory()?;
        if self.faults.ordered_metadata {
            self.commit_names();
            return Ok(());
        }
        let mut covered = vec![directory];
        let mut stable = vec![false; self.pending.len()];
        for (index, Pending { changes, .. }) in self.pending.iter().enumerate().rev() {
            let hit = changes.iter().any(|c| covered.iter().any(|d| Rc::ptr_eq(d, &c.directory)));
            if hit {
                stable[index] = true;
                covered.extend(changes.iter().map(|c| Rc::clone(&c.directory)));
            }
        }
        for (pending, stable) in std::mem::take(&mut self.pending).into_iter().zip(stable) {
            if stable {
                make_stable(pending.changes);
            } else {
                self.pending.push(pending);
            }
        }
        Ok(())
    }

    /// The data that a file system sync starting now covers: everything except direct files, which
    /// bypass the page cache.
    pub(super) fn unsynced(&self) -> Unsynced {
        let mut files = Vec::new();
        super::unsynced::find(&self.root, Path::new("/"), &mut files);
        Unsynced { files, names: self.changes }
    }

    /// Makes the directory changes numbered below `before` durable.
    pub(super) fn names_synced(&mut self, before: u64) {
        for pending in std::mem::take(&mut self.pending) {
            match pending.number < before {
                true => make_stable(pending.changes),
                false => self.pending.push(pending),
            }
        }
    }

    /// A file was synced: on a disk with ordered metadata all earlier names are stable, too.
    pub(super) fn file_synced(&mut self) {
        if self.faults.ordered_metadata {
            self.commit_names();
        }
    }

    fn commit_names(&mut self) {
        self.names_synced(u64::MAX);
    }

    pub(super) fn power_cut(&mut self, rng: &mut Rng) {
        for Pending { changes, .. } in std::mem::take(&mut self.pending) {
            let kept = rng.chance(self.faults.keep_unsynced_name);
            if kept {
                make_stable(changes);
            } else if self.faults.ordered_metadata {
                break;
            }
        }
        cut(&self.root, rng, &self.faults);
    }
}

impl Inode {
    pub(super) fn directory(&self) -> io::Result<&RefCell<Directory>> {
        match self {
            Inode::Directory(directory) => Ok(directory),
            Inode::File(_) => Err(io::ErrorKind::NotADirectory.into()),
        }
    }
}

fn make_stable(changes: Vec<Change>) {
    for change in changes {
        let Inode::Directory(directory) = &*change.directory else { continue };
        let mut directory = directory.borrow_mut();
        match change.inode {
            Some(inode) => directory.stable.insert(change.name, inode),
            None => directory.stable.remove(&change.name),
        };
    }
}

/// Applies a power cut to a subtree.
fn cut(inode: &Rc<Inode>, rng: &mut Rng, faults: &DiskFaults) {
    match &**inode {
        Inode::File(data) => data.borrow_mut().power_cut(rng, faults),
        Inode::Directory(directory) => {
            let stable = {
                let mut directory = directory.borrow_mut();
                directory.names = directory.stable.clone();
                directory.stable.clone()
            };
            for below in stable.values() {
                cut(below, rng, faults);
            }
        }
    }
}

pub(super) fn size(inode: &Rc<Inode>) -> u64 {
    match &**inode {
        Inode::File(data) => data.borrow().len() as u64,
        Inode::Directory(directory) => directory.borrow().names.values().map(size).sum(),
    }
}

fn collect(inode: &Rc<Inode>, path: &Path, pattern: &str, found: &mut Vec<PathBuf>) {
    match &**inode {
        Inode::File(_) => {
            if matches(pattern, &path.to_string_lossy()) {
                found.push(path.to_owned());
            }
        }
        Inode::Directory(directory) => {
            for (name, below) in &directory.borrow().names {
                collect(below, &path.join(name), pattern, found);
            }
        }
    }
}

/// The components of a path from the root; relative paths start at the root too.
fn components(path: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => {
                names.push(name.to_str().ok_or(io::ErrorKind::InvalidInput)?.to_owned());
            }
            Component::ParentDir => {
                names.pop();
            }
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
        }
    }
    Ok(names)
}
