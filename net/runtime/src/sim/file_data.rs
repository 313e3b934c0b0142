//! The content of a simulated file, and the part of it that survives a power cut.
//!
//! Reads see `content`. For each sector that may differ from stable storage, `undo` holds the
//! durable bytes; `durable_len` is the durable length. So an unmodified file costs only its
//! content, and a sync clears the undo entries. `failed_sectors` are the sectors of a failed sync:
//! the page cache considers them clean, so no later sync writes them unless they are rewritten.
//! `corruption` lists bit flips and their reversals, so that they can be applied to the snapshots
//! of syncs in progress.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use super::disk_faults::DiskFaults;
use super::rng::Rng;

/// The unit that a disk writes or tears.
pub(super) const SECTOR: usize = 512;

/// The unit in which the page cache tracks dirty data.
const PAGE: usize = 4096;

type Sector = [u8; SECTOR];

#[derive(Default)]
pub(super) struct FileData {
    content: Vec<u8>,
    undo: BTreeMap<u64, Sector>,
    failed_sectors: BTreeSet<u64>,
    unreadable_sectors: BTreeSet<u64>,
    durable_len: usize,
    /// The number of whole-file snapshots taken; `stable_snapshot` is the newest durable one.
    snapshots: Cell<u64>,
    stable_snapshot: u64,
    corruption: Vec<Corruption>,
    /// The path that the file was last renamed to.
    pub name: Option<PathBuf>,
    /// Wall clock of the creation, or of the last write or change of length, as on Linux.
    pub modified_ms: i64,
    /// The file bypasses the page cache.
    pub is_direct: bool,
}

/// The sectors that a sync covers, as of its start; for a whole-file sync also the length.
pub(super) struct Snapshot {
    sectors: Vec<(u64, Sector)>,
    whole: Option<WholeFile>,
    /// How many of the file's corruptions the snapshot already includes.
    corruption: usize,
}

/// A spontaneous change of one byte, applied to every copy of it.
#[derive(Clone, Copy)]
struct Corruption {
    byte: u64,
    was: u8,
    is: u8,
}

struct WholeFile {
    number: u64,
    len: usize,
}

impl FileData {
    pub fn content(&self) -> &[u8] {
        &self.content
    }

    pub fn len(&self) -> usize {
        self.content.len()
    }

    pub fn read(&self, pos: u64, len: usize) -> &[u8] {
        let start = usize::try_from(pos).unwrap_or(usize::MAX).min(self.content.len());
        let end = start.saturating_add(len).min(self.content.len());
        &self.content[start..end]
    }

    pub fn make_unreadable(&mut self, byte: u64) {
        self.unreadable_sectors.insert(byte / SECTOR as u64);
    }

    pub fn is_readable(&self, pos: u64, len: usize) -> bool {
        let sectors = pos / SECTOR as u64..(pos + len as u64).div_ceil(SECTOR as u64);
        self.unreadable_sectors.range(sectors).next().is_none()
    }

    pub fn write(&mut self, pos: u64, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        let start = pos as usize;
        let end = start + bytes.len();
        self.remember(start.min(self.content.len()), end);
        if self.content.len() < start {
            self.content.resize(start, 0);
        }
        // Writing makes whole pages dirty again.
        let pages = (start / PAGE * PAGE / SECTOR)..(end.next_multiple_of(PAGE) / SECTOR);
        self.failed_sectors.retain(|&sector| !pages.contains(&(sector as usize)));
        self.unreadable_sectors.retain(|&sector| !pages.contains(&(sector as usize)));
        let (within, appended) = bytes.split_at(end.min(self.content.len()) - start);
        self.content[start..start + within.len()].copy_from_slice(within);
        self.content.extend_from_slice(appended);
    }

    pub fn set_len(&mut self, len: usize) {
        let (low, high) = (len.min(self.content.len()), len.max(self.content.len()));
        self.remember(low, high);
        self.content.resize(len, 0);
        self.unreadable_sectors.retain(|&sector| (sector as usize) < len.div_ceil(SECTOR));
    }

    /// Extends with zeros that are on stable storage at once; the file must be durable so far.
    pub fn extend_durably(&mut self, len: usize) {
        assert!(self.is_durable(), "the file has unsynced writes");
        if len > self.content.len() {
            // Zeros that are never written take no memory; a hundred shards have gigabytes of them.
            let old = std::mem::replace(&mut self.content, vec![0; len]);
            for (new, old) in self.content.chunks_mut(PAGE).zip(old.chunks(PAGE)) {
                if *old != [0; PAGE] {
                    new[..old.len()].copy_from_slice(old);
                }
            }
            self.durable_len = len;
            // A sync in progress has the earlier length, and must not restore it.
            self.stable_snapshot = self.snapshots.get() + 1;
        }
    }

    /// Keeps the stable bytes of the sectors that touch `start..end`.
    fn remember(&mut self, start: usize, end: usize) {
        for sector in (start / SECTOR)..end.div_ceil(SECTOR) {
            let stable = self.sector(sector as u64);
            self.undo.entry(sector as u64).or_insert(stable);
        }
    }

    /// A sector as reads see it, zeros past the end.
    fn sector(&self, index: u64) -> Sector {
        let mut sector = [0; SECTOR];
        let bytes = self.read(index * SECTOR as u64, SECTOR);
        sector[..bytes.len()].copy_from_slice(bytes);
        sector
    }

    /// The snapshot for a sync of the whole file.
    pub fn snapshot(&self) -> Snapshot {
        let dirty = self.undo.keys().filter(|index| !self.failed_sectors.contains(index));
        let sectors = dirty.map(|&index| (index, self.sector(index))).collect();
        let number = self.snapshots.get() + 1;
        self.snapshots.set(number);
        Snapshot {
            sectors,
            whole: Some(WholeFile { number, len: self.content.len() }),
            corruption: self.corruption.len(),
        }
    }

    /// The snapshot for a durable write of a range; it does not change the length.
    pub fn snapshot_range(&self, pos: u64, len: u64) -> Snapshot {
        let first = pos / SECTOR as u64;
        let end = (pos + len).div_ceil(SECTOR as u64);
        let sectors = (first..end).map(|index| (index, self.sector(index))).collect();
        Snapshot { sectors, whole: None, corruption: self.corruption.len() }
    }

    /// Makes `snapshot` durable, unless a later snapshot has already become durable.
    pub fn made_durable(&mut self, snapshot: Snapshot) {
        if let Some(WholeFile { number, len }) = snapshot.whole {
            if number < self.stable_snapshot {
                return;
            }
            self.stable_snapshot = number;
            self.durable_len = len;
        }
        for (index, mut stable) in snapshot.sectors {
            for corruption in &self.corruption[snapshot.corruption..] {
                corruption.apply(index, &mut stable);
            }
            if self.sector(index) == stable {
                self.undo.remove(&index);
            } else {
                self.undo.insert(index, stable);
            }
        }
    }

    /// Records a failed sync: its sectors are marked clean and will never be written.
    pub fn sync_failed(&mut self, snapshot: Snapshot) {
        let covered = snapshot.sectors.into_iter().map(|(index, _)| index);
        self.failed_sectors.extend(covered.filter(|index| self.undo.contains_key(index)));
    }

    /// The content on stable storage.
    pub fn stable(&self) -> Vec<u8> {
        let mut stable = self.content.clone();
        stable.resize(stable.len().max(self.durable_len).next_multiple_of(SECTOR), 0);
        for (index, sector) in &self.undo {
            let start = *index as usize * SECTOR;
            if let Some(there) = stable.get_mut(start..start + SECTOR) {
                there.copy_from_slice(sector);
            }
        }
        stable.truncate(self.durable_len);
        stable
    }

    /// Whether stable storage matches the content that reads see.
    pub fn is_durable(&self) -> bool {
        self.undo.is_empty() && self.durable_len == self.content.len()
    }

    /// Applies a power cut.
    pub fn power_cut(&mut self, rng: &mut Rng, faults: &DiskFaults) {
        let (written, durable) = (self.content.len(), self.durable_len);
        let len = match rng.below(3) {
            0 => durable,
            1 => written,
            _ => {
                let (low, high) = (written.min(durable), written.max(durable));
                low + rng.below((high - low + 1) as u64) as usize
            }
        };
        self.content.resize(written.max(durable).next_multiple_of(SECTOR), 0);
        for (index, stable) in std::mem::take(&mut self.undo) {
            let start = index as usize * SECTOR;
            let Some(sector) = self.content.get_mut(start..start + SECTOR) else { continue };
            if rng.chance(faults.keep_unsynced_sector) {
                continue;
            }
            let kept = if rng.chance(faults.tear_sector) { rng.below(SECTOR as u64) } else { 0 };
            sector[kept as usize..].copy_from_slice(&stable[kept as usize..]);
        }
        self.content.resize(len, 0);
        self.durable_len = len;
        self.failed_sectors.clear();
    }

    /// Changes a byte from `was` to `is` in the page cache, on stable storage and in syncs in
    /// progress. Copies that hold a different value are unchanged.
    pub fn corrupt(&mut self, byte: u64, was: u8, is: u8) {
        let corruption = Corruption { byte, was, is };
        let content = usize::try_from(byte).ok().and_then(|at| self.content.get_mut(at));
        if let Some(content) = content.filter(|content| **content == was) {
            *content = is;
        }
        let index = byte / SECTOR as u64;
        if let Some(stable) = self.undo.get_mut(&index) {
            corruption.apply(index, stable);
        }
        self.corruption.push(corruption);
    }
}

impl Corruption {
    /// Applies the change to a sector.
    fn apply(&self, index: u64, sector: &mut Sector) {
        let byte = &mut sector[self.byte as usize % SECTOR];
        if index == self.byte / SECTOR as u64 && *byte == self.was {
            *byte = self.is;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults(keep: f64, tear: f64) -> DiskFaults {
        DiskFaults { keep_unsynced_sector: keep, tear_sector: tear, ..DiskFaults::default() }
    }

    #[test]
    fn synced_data_survives_every_power_cut() {
        for seed in 0..200 {
            let mut file = FileData::default();
            file.write(0, &[1; 3000]);
            file.made_durable(file.snapshot());
            assert!(file.is_durable());
            file.write(600, &[2; 100]);
            file.write(2900, &[3; 2000]);
            file.power_cut(&mut Rng::new(seed), &faults(0.5, 0.5));
            assert!(file.len() >= 3000 && file.len() <= 4900);
            assert!(file.content()[..600].iter().all(|&b| b == 1));
            assert!(file.content()[600..700].iter().all(|&b| b == 1 || b == 2));
            assert!(file.content()[700..2900].iter().all(|&b| b == 1));
            assert!(file.content()[3000..].iter().all(|&b| b == 0 || b == 3));
        }
    }

    #[test]
    fn stable_storage_holds_the_last_synced_content() {
        let mut file = FileData::default();
        assert!(file.stable().is_empty());
        file.write(0, &[1; 700]);
        file.made_durable(file.snapshot());
        file.write(600, &[2; 300]);
        assert_eq!(file.stable(), [1; 700]);
        file.made_durable(file.snapshot());
        assert_eq!(file.stable(), file.content());
    }

    #[test]
    fn a_sync_in_progress_covers_only_earlier_writes() {
        let mut file = FileData::default();
        file.write(0, &[1; 100]);
        let snapshot = file.snapshot();
        file.write(100, &[2; 100]);
        file.made_durable(snapshot);
        assert!(!file.is_durable());
        file.power_cut(&mut Rng::new(1), &faults(0.0, 0.0));
        assert!(file.content()[..100].iter().all(|&b| b == 1));
        assert!(file.content()[100..].iter().all(|&b| b == 0));
    }

    #[test]
    fn a_sync_in_progress_does_not_undo_a_durable_extension() {
        let mut file = FileData::default();
        let earlier = file.snapshot();
        file.extend_durably(4096);
        file.made_durable(earlier);
        assert_eq!(file.stable().len(), 4096);
        file.write(0, &[1]);
        file.made_durable(file.snapshot());
        assert!(file.is_durable());
    }

    #[test]
    fn a_lost_truncation_restores_the_old_bytes() {
        let mut seen_old = false;
        for seed in 0..50 {
            let mut file = FileData::default();
            file.write(0, &[7; 2000]);
            file.made_durable(file.snapshot());
            file.set_len(100);
            file.power_cut(&mut Rng::new(seed), &faults(0.0, 0.0));
            assert!(file.content().iter().all(|&b| b == 7), "seed {seed}");
            seen_old |= file.len() == 2000;
        }
        assert!(seen_old);
    }

    #[test]
    fn a_bit_restored_during_a_sync_stays_restored_after_a_power_cut() {
        for (flipped_before, cut_after_writing) in [(true, false), (false, false), (true, true)] {
            let mut file = FileData::default();
            file.write(0, &[1; 100]);
            if flipped_before {
                file.corrupt(10, 1, 3);
            }
            let sync = file.snapshot();
            if !flipped_before {
                file.corrupt(10, 1, 3);
            }
            if cut_after_writing {
                file.write(10, &[9]);
            }
            file.corrupt(10, 3, 1);
            file.made_durable(sync);
            file.power_cut(&mut Rng::new(1), &faults(0.0, 0.0));
            assert!(file.content().iter().all(|&b| b == 1), "{:?}", file.content());
        }
    }
}
