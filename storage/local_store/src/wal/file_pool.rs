//! Tracks a stream's files: existing, planned and recyclable ones.
//!
//! Pure bookkeeping; `file_supply` performs the I/O. A frame is assigned its position before its
//! file exists, so the pool plans ahead: it holds a size for each file number, from the oldest
//! needed file to one past the newest used one, and reports the first planned file that is not open
//! yet.
//!
//! A small write is fast only in blocks that were written before, so a new file is filled with
//! zeros. While writes are large it is left *unwritten* instead, and its first use fills it. If
//! they turn small before that, the stream leaves such files for a zeroed one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use runtime::fs::DirectFile;

use super::options::WalOptions;

/// Writes are large from the first of these average sizes on, and small below the second.
const LARGE_WRITE_BYTES: u64 = 64 << 10;
const SMALL_WRITE_BYTES: u64 = 16 << 10;
/// The latest write has a weight of 1/N in that average.
const WRITE_WEIGHT: u64 = 16;

/// A file on disk, new or recycled, under a number.
#[derive(Clone)]
pub(crate) struct WalFile {
    pub path: PathBuf,
    pub bytes: u64,
    /// `None` for a released file that will not be reused.
    pub handle: Option<Rc<DirectFile>>,
    /// Its space was only reserved, and frames have not filled it yet.
    pub is_unwritten: bool,
}

impl WalFile {
    pub fn open(path: PathBuf, handle: DirectFile, is_unwritten: bool) -> WalFile {
        WalFile { path, bytes: handle.len(), handle: Some(Rc::new(handle)), is_unwritten }
    }
}

/// A file to prepare, and its source.
pub(crate) struct Preparation {
    pub number: u64,
    pub bytes: u64,
    /// A released file to rename; `None`: create one.
    pub recycled: Option<WalFile>,
}

pub(crate) struct FilePool {
    options: WalOptions,
    /// The size of every file that holds or will hold frames; the last one is the look-ahead.
    planned: BTreeMap<u64, u64>,
    /// Planned files that exist.
    open: BTreeMap<u64, WalFile>,
    released: Vec<WalFile>,
    to_delete: Vec<WalFile>,
    average_write_bytes: u64,
    /// The current file is left as soon as the next one is ready.
    is_leaving: bool,
    /// Number and offset where the next frame goes.
    pub number: u64,
    pub offset: u64,
}

/// Name of the file with this number.
pub(crate) fn file_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:020}.wal"))
}

/// Inverse of [`file_path`] for a file name.
pub(crate) fn file_number(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".wal")?;
    (digits.len() == 20).then(|| digits.parse().ok()).flatten()
}

impl FilePool {
    /// A pool whose next frame goes to `offset` of file `number`.
    pub fn new(options: WalOptions, number: u64, offset: u64) -> FilePool {
        let planned = BTreeMap::from([(number, options.first_file_bytes)]);
        FilePool {
            options,
            planned,
            open: BTreeMap::new(),
            released: Vec::new(),
            to_delete: Vec::new(),
            average_write_bytes: 0,
            is_leaving: false,
            number,
            offset,
        }
    }

    /// Adopts a file left by an earlier run. Files before `oldest_needed` are released.
    pub fn adopt(&mut self, number: u64, file: WalFile, oldest_needed: u64) {
        if number < oldest_needed {
            self.released.push(file);
        } else if number <= self.number + 1 {
            self.planned.insert(number, file.bytes);
            self.open.insert(number, file);
        } else {
            self.to_delete.push(file);
        }
    }

    /// Allocates whole pages for a frame of `bytes`, which may begin in the `unused` end of the
    /// previous page. Returns its file number and offset.
    pub fn place(&mut self, bytes: u64, unused: u64) -> (u64, u64) {
        let pages = |bytes: u64| bytes.next_multiple_of(super::FRAME_ALIGNMENT as u64);
        let mut start = self.offset - unused;
        let is_full = pages(start + bytes) > self.planned[&self.number];
        if is_full && let Some(file) = self.open.get_mut(&self.number) {
            file.is_unwritten = false;
        }
        // Recovery does not look past an empty file.
        if is_full || (self.is_leaving && start > 0 && self.open.contains_key(&(self.number + 1))) {
            self.move_to_next_file(pages(bytes));
            start = 0;
        }
        self.offset = pages(start + bytes);
        (self.number, start)
    }

    /// Whether a new file is to be left unwritten.
    pub fn has_large_writes(&self) -> bool {
        self.average_write_bytes >= LARGE_WRITE_BYTES
    }

    /// Whether small writes are meeting unwritten files, and there is time to prepare another.
    pub fn has_slow_files(&self) -> bool {
        let is_unwritten = |number| self.get(number).is_some_and(|file| file.is_unwritten);
        self.average_write_bytes < SMALL_WRITE_BYTES
            && ((is_unwritten(self.number) && !self.is_leaving) || is_unwritten(self.number + 1))
            && self.bytes_left_in_file() > self.planned[&self.number] / 4
    }

    /// Gives up those files if the disk `has_room` for others, and else uses them as they are.
    pub fn replace_slow_files(&mut self, has_room: bool) {
        if !has_room {
            self.open.range_mut(self.number..).for_each(|(_, file)| file.is_unwritten = false);
        } else if self.has_slow_files() {
            self.is_leaving = self.open[&self.number].is_unwritten;
            if self.get(self.number + 1).is_some_and(|file| file.is_unwritten) {
                self.to_delete.extend(self.open.remove(&(self.number + 1)));
            }
        }
    }

    /// Records the size of a write.
    pub fn count_write(&mut self, bytes: u64) {
        self.average_write_bytes =
            (self.average_write_bytes * (WRITE_WEIGHT - 1) + bytes) / WRITE_WEIGHT;
    }

    fn move_to_next_file(&mut self, bytes: u64) {
        self.plan_ahead();
        let next = self.number + 1;
        if self.planned[&next] < bytes {
            // A leader with larger WAL files may send a frame that exceeds the local file size.
            self.planned.insert(next, self.options.file_bytes.max(bytes));
            self.to_delete.extend(self.open.remove(&next));
        }
        self.number = next;
        self.offset = 0;
        self.is_leaving = false;
        self.plan_ahead();
    }

    /// Plans the file after the current one.
    pub fn plan_ahead(&mut self) {
        let doubled = self.planned[&self.number].saturating_mul(2);
        let bytes = doubled.clamp(self.options.first_file_bytes, self.options.file_bytes);
        self.planned.entry(self.number + 1).or_insert(bytes);
    }

    /// The first planned file that does not exist, with a released file if one is large enough.
    pub fn next_preparation(&mut self) -> Option<Preparation> {
        let (&number, &bytes) = self.planned.iter().find(|(n, _)| !self.open.contains_key(n))?;
        let sizes = bytes..=bytes.max(self.options.file_bytes);
        let fits = |file: &WalFile| file.handle.is_some() && sizes.contains(&file.bytes);
        let fit = self.released.iter().position(fits);
        let recycled = fit.map(|at| self.released.swap_remove(at));
        Some(Preparation { number, bytes, recycled })
    }

    /// How many planned files do not exist.
    pub fn missing(&self) -> usize {
        self.planned.keys().filter(|number| !self.open.contains_key(number)).count()
    }

    /// Adds a prepared file. If the planned size has grown meanwhile, the file is deleted.
    pub fn supply(&mut self, number: u64, file: WalFile) {
        match self.planned.get_mut(&number) {
            Some(bytes) if *bytes <= file.bytes => {
                if number > self.number {
                    *bytes = file.bytes;
                }
                self.open.insert(number, file);
            }
            _ => self.to_delete.push(file),
        }
    }

    pub fn get(&self, number: u64) -> Option<&WalFile> {
        self.open.get(&number)
    }

    /// Releases every file before `number`.
    pub fn release_before(&mut self, number: u64) {
        let number = number.min(self.number);
        let keep = self.open.split_off(&number);
        for mut file in std::mem::replace(&mut self.open, keep).into_values() {
            file.handle.take_if(|_| file.is_unwritten);
            self.released.push(file);
        }
        self.planned = self.planned.split_off(&number);
    }

    /// Takes a released file that is not worth keeping: it is truncated, has the wrong size, or
    /// exceeds the limit of spare files.
    pub fn next_surplus(&mut self) -> Option<WalFile> {
        let bytes_max = self.options.file_bytes;
        let worth = |file: &WalFile| (file.handle.is_some() && file.bytes <= bytes_max, file.bytes);
        let (least, at) = self.released.iter().map(worth).zip(0..).min()?;
        let are_too_many = self.released.len() > self.options.spare_files_max;
        (are_too_many || least < (true, self.options.file_bytes))
            .then(|| self.released.swap_remove(at))
    }

    /// Puts a partly truncated surplus file back on the released list.
    pub fn keep_rest(&mut self, path: PathBuf, bytes: u64) {
        self.released.push(WalFile { path, bytes, handle: None, is_unwritten: false });
    }

    /// Queues all surplus files for immediate deletion.
    pub fn delete_surplus(&mut self) {
        while let Some(file) = self.next_surplus() {
            self.to_delete.push(file);
        }
    }

    /// Queues all released files for deletion, except those needed to replace missing planned
    /// files.
    pub fn delete_released(&mut self) {
        self.delete_surplus();
        let spare = self.released.split_off(self.missing().min(self.released.len()));
        self.to_delete.extend(spare);
    }

    /// Queues a file that is not in the pool for deletion.
    pub fn schedule_deletion(&mut self, file: WalFile) {
        self.to_delete.push(file);
    }

    /// The next file to delete.
    pub fn next_to_delete(&mut self) -> Option<WalFile> {
        self.to_delete.pop()
    }

    /// The remaining capacity of the current file, in bytes.
    pub fn bytes_left_in_file(&self) -> u64 {
        self.open.get(&self.number).map_or(0, |file| file.bytes.saturating_sub(self.offset))
    }

    /// Bytes of the released files.
    pub fn spare_bytes(&self) -> u64 {
        self.released.iter().map(|file| file.bytes).sum()
    }

    /// Bytes of all files that hold frames still needed.
    pub fn live_bytes(&self) -> u64 {
        let full: u64 = self.planned.range(..self.number).map(|(_, bytes)| bytes).sum();
        full + self.offset
    }
}
