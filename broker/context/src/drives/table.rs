//! All drives of a node, and the relocations that were requested between them.
//!
//! All shards share the table. Its lock is taken to open a partition and by background tasks, never
//! by a produce or fetch request, and is not held across I/O.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use metadata::{PartitionId, TopicId};

use super::drive::{Drive, DriveLease, DriveState, Space};
use super::locks::{DriveLocks, LockError};

/// A replica that is to be on another drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestedRelocation {
    /// The directory id of the target.
    pub to: TopicId,
    /// Bytes copied so far; `None` until the copy starts.
    pub relocated_bytes: Option<u64>,
    /// The drive that the replica has left, from the switch until the node no longer needs it.
    pub from: Option<TopicId>,
}

/// The drives of a node.
#[derive(Debug)]
pub struct Drives {
    table: Mutex<Table>,
    is_several: AtomicBool,
    is_any_full: AtomicBool,
    version: AtomicU64,
    /// Embedded and simulated nodes lock nothing.
    locks: OnceLock<DriveLocks>,
}

#[derive(Debug, Default)]
struct Table {
    /// One for each entry of `log.dirs`, in that order.
    listed: Vec<Arc<Drive>>,
    retired: Vec<Arc<Drive>>,
    /// The drive of the replicas whose checkpoint names none.
    original: Option<TopicId>,
    cordoned: Vec<String>,
    relocations: BTreeMap<PartitionId, RequestedRelocation>,
}

impl Table {
    fn online(&self) -> impl Iterator<Item = &Arc<Drive>> {
        self.listed.iter().filter(|drive| drive.is_online())
    }

    fn apply_cordons(&self) {
        for drive in &self.listed {
            let names = |entry: &String| entry == "*" || Path::new(entry) == drive.path;
            drive.cordoned.store(self.cordoned.iter().any(names), Ordering::Relaxed);
        }
    }

    /// The best drive for a new log of `topic` among those that `fits`: the one with the fewest
    /// logs of that topic, and then of all topics. Full and cordoned drives come last.
    ///
    /// Counting only all logs would put a whole topic on a drive that was just added.
    fn best_for(&self, topic: TopicId, fits: impl Fn(&Drive) -> bool) -> Option<Arc<Drive>> {
        let rank = |it: &&Arc<Drive>| (it.is_full(), it.is_cordoned(), it.log_counts(topic));
        self.online().filter(|drive| fits(drive)).min_by_key(rank).cloned()
    }

    /// Counts a new log on `chosen`, or else on the best drive. Choosing and counting under one
    /// lock spreads the logs that several shards place at once.
    fn lease(&self, topic: TopicId, chosen: Option<Arc<Drive>>) -> DriveLease {
        let drive = chosen.or_else(|| self.best_for(topic, |_| true));
        DriveLease::new(drive.unwrap_or_else(|| self.listed[0].clone()), topic)
    }
}

impl Drives {
    /// The table of a node with one directory.
    pub fn new(dir: PathBuf, cordoned: Vec<String>) -> Drives {
        let listed = vec![Drive::new(TopicId::ZERO, dir, DriveState::Online, false)];
        let table = Table { listed, cordoned, ..Table::default() };
        table.apply_cordons();
        Drives {
            table: Mutex::new(table),
            is_several: false.into(),
            is_any_full: false.into(),
            version: 0.into(),
            locks: OnceLock::new(),
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the table, before any partition is opened.
    pub fn use_several(
        &self,
        listed: Vec<Arc<Drive>>,
        retired: Vec<Arc<Drive>>,
        original: TopicId,
    ) {
        listed.iter().filter(|it| !it.is_online()).for_each(|it| self.unlock(&it.path));
        let mut table = self.table();
        (table.listed, table.retired, table.original) = (listed, retired, Some(original));
        table.apply_cordons();
        self.is_several.store(true, Ordering::Relaxed);
    }

    /// Whether the node has, or once had, more than one drive.
    pub fn is_several(&self) -> bool {
        self.is_several.load(Ordering::Relaxed)
    }

    /// Increases whenever a drive changes its state or its cordon.
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// The drives at the paths of `log.dirs`, in that order.
    pub fn listed(&self) -> Vec<Arc<Drive>> {
        self.table().listed.clone()
    }

    /// The drives that work.
    pub fn online(&self) -> Vec<Arc<Drive>> {
        self.table().online().cloned().collect()
    }

    /// A directory that works, for files of the node that any drive can hold.
    pub fn home(&self) -> PathBuf {
        let table = self.table();
        table.online().next().unwrap_or(&table.listed[0]).path.clone()
    }

    /// The listed drive that holds `path`.
    pub fn holding(&self, path: &Path) -> Option<Arc<Drive>> {
        let table = self.table();
        // One drive may be mounted inside another.
        let above = table.listed.iter().filter(|drive| path.starts_with(&drive.path));
        above.max_by_key(|drive| drive.path.as_os_str().len()).cloned()
    }

    /// The drive with this id, or the node's original one. An unknown id counts as retired.
    pub fn find(&self, id: Option<TopicId>) -> Arc<Drive> {
        let mut table = self.table();
        let id = id.or(table.original).unwrap_or(TopicId::ZERO);
        if let Some(drive) = table.listed.iter().chain(&table.retired).find(|it| it.id == id) {
            return drive.clone();
        }
        let path = PathBuf::from(format!("/unknown-directory-{id}"));
        let unknown = Drive::new(id, path, DriveState::Retired, false);
        table.retired.push(unknown.clone());
        unknown
    }

    /// Places a replica: where it was requested, else at the `preferred` path, else on the best
    /// drive for its topic.
    pub fn place(&self, id: PartitionId, preferred: Option<&Path>) -> DriveLease {
        let table = self.table();
        let target = table.relocations.get(&id).map(|it| it.to);
        let requested = table.best_for(id.topic, |drive| Some(drive.id) == target);
        let is_preferred = |drive: &Drive| Some(&*drive.path) == preferred && !drive.is_cordoned();
        table.lease(id.topic, requested.or_else(|| table.best_for(id.topic, is_preferred)))
    }

    /// Places the spill log of a replica on `own`: on another drive, if any works.
    pub fn place_spill(&self, topic: TopicId, own: &Drive) -> DriveLease {
        let table = self.table();
        table.lease(topic, table.best_for(topic, |drive| drive.id != own.id))
    }

    /// Changes the space of a drive.
    pub fn set_space(&self, drive: &Drive, space: Space) {
        let table = self.table();
        drive.space.store(space as u8, Ordering::Relaxed);
        self.is_any_full.store(table.online().any(|it| it.is_full()), Ordering::Relaxed);
    }

    /// Whether a drive that works was full at the last check. Takes no lock.
    pub fn is_any_full(&self) -> bool {
        self.is_any_full.load(Ordering::Relaxed)
    }

    /// Takes over the locks that the process took before the node existed.
    pub fn keep_locks(&self, locks: DriveLocks) {
        assert!(self.locks.set(locks).is_ok(), "the node has its locks already");
    }

    /// Locks the directory of a drive that is about to be used, until the drive fails.
    ///
    /// # Errors
    /// [`LockError`].
    pub async fn lock(&self, dir: &Path) -> Result<(), LockError> {
        let Some(locks) = self.locks.get().cloned() else { return Ok(()) };
        let dir = dir.to_owned();
        runtime::task::blocking(move || locks.lock(&dir)).await
    }

    /// Releases the lock of a directory that is not used, so that it can be unmounted.
    pub fn unlock(&self, dir: &Path) {
        self.locks.get().inspect(|locks| locks.release(dir));
    }

    /// Changes the state of a drive. A failed drive is unlocked.
    pub fn set_state(&self, drive: &Drive, state: DriveState) {
        if state == DriveState::Failed {
            self.unlock(&drive.path);
        }
        drive.set_state(state);
        self.version.fetch_add(1, Ordering::Release);
    }

    /// Puts `drive` at a position of `log.dirs`, and retires the drive that was there.
    pub fn replace(&self, position: usize, drive: Arc<Drive>) {
        let mut table = self.table();
        let old = std::mem::replace(&mut table.listed[position], drive);
        table.apply_cordons();
        table.retired.push(old.clone());
        self.set_state(&old, DriveState::Retired);
    }

    /// Applies `cordoned.log.dirs`.
    pub fn set_cordoned(&self, cordoned: Vec<String>) {
        let mut table = self.table();
        if table.cordoned != cordoned {
            table.cordoned = cordoned;
            table.apply_cordons();
            self.version.fetch_add(1, Ordering::Release);
        }
    }

    /// Requests a relocation, in place of any earlier request for that partition.
    pub fn request_relocation(&self, id: PartitionId, to: TopicId) {
        let mut table = self.table();
        if table.relocations.get(&id).is_none_or(|known| known.to != to) {
            table
                .relocations
                .insert(id, RequestedRelocation { to, relocated_bytes: None, from: None });
        }
    }

    /// The relocation that is requested for a partition.
    pub fn relocation_of(&self, id: PartitionId) -> Option<RequestedRelocation> {
        self.table().relocations.get(&id).copied()
    }

    /// All requested relocations.
    pub fn relocations(&self) -> BTreeMap<PartitionId, RequestedRelocation> {
        self.table().relocations.clone()
    }

    /// The number of relocations that are copying.
    pub fn relocations_in_progress(&self) -> usize {
        self.table()
            .relocations
            .values()
            .filter(|it| it.relocated_bytes.is_some() && it.from.is_none())
            .count()
    }

    /// Records the progress of a relocation. Returns false if it is no longer requested.
    pub fn note_progress(&self, id: PartitionId, to: TopicId, bytes: Option<u64>) -> bool {
        let mut table = self.table();
        let requested = table.relocations.get_mut(&id).filter(|it| it.to == to);
        requested.map(|it| it.relocated_bytes = bytes).is_some()
    }

    /// Records that a replica has switched drives, if that was requested.
    pub fn note_switched(&self, id: PartitionId, from: TopicId, to: TopicId) {
        if let Some(requested) = self.table().relocations.get_mut(&id).filter(|it| it.to == to) {
            requested.from = Some(from);
        }
    }

    /// Forgets a request, unless another target was requested meanwhile.
    pub fn end_relocation(&self, id: PartitionId, to: TopicId) {
        let mut table = self.table();
        if table.relocations.get(&id).is_some_and(|it| it.to == to) {
            table.relocations.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three_drives() -> (Drives, [Arc<Drive>; 3]) {
        let drive = |n: u8| {
            Drive::new(TopicId([n; 16]), format!("/d{n}").into(), DriveState::Online, false)
        };
        let (drives, all) = (Drives::new("/d1".into(), Vec::new()), [1, 2, 3].map(drive));
        drives.use_several(all.to_vec(), Vec::new(), all[0].id);
        (drives, all)
    }

    fn place(drives: &Drives, topic: u8, partitions: i32) -> Vec<DriveLease> {
        let id = |index| PartitionId { topic: TopicId([topic; 16]), index };
        (0..partitions).map(|index| drives.place(id(index), None)).collect()
    }

    fn numbers(leases: &[DriveLease]) -> Vec<u8> {
        leases.iter().map(|it| it.id.0[0]).collect()
    }

    #[test]
    fn replicas_go_to_the_emptiest_drive_that_works_has_space_and_is_not_cordoned() {
        let (drives, all) = three_drives();
        let leases = place(&drives, 9, 4);
        assert_eq!(numbers(&leases), [1, 2, 3, 1]);
        drives.set_cordoned(vec!["/d2/".to_owned()]);
        drives.set_space(&all[2], Space::Full);
        assert_eq!(numbers(&place(&drives, 9, 1)), [1]);
        drives.set_state(&all[0], DriveState::Failed);
        assert_eq!(numbers(&place(&drives, 9, 1)), [2]);
        drop(leases);
        assert_eq!(all[0].log_counts(TopicId([9; 16])), (0, 0));
    }

    #[test]
    fn a_topic_is_spread_over_all_drives_and_begins_on_the_emptiest() {
        let (drives, _) = three_drives();
        drives.set_cordoned(vec!["/d3".to_owned()]);
        let _idle = place(&drives, 8, 30);
        drives.set_cordoned(Vec::new());
        assert_eq!(numbers(&place(&drives, 9, 7)), [3, 1, 2, 3, 1, 2, 3]);
    }

    #[test]
    fn spill_logs_are_spread_over_the_other_drives() {
        let (drives, all) = three_drives();
        let _replicas = place(&drives, 9, 12);
        let spills = [(); 4].map(|()| drives.place_spill(TopicId([9; 16]), &all[0]));
        assert_eq!(numbers(&spills), [2, 3, 2, 3]);
    }
}
