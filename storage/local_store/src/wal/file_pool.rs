//! Tracks a stream's files: existing, planned and recyclable ones.
//!
//! Pure bookkeeping; `file_supply` performs the I/O. A frame is assigned its position before its
//! file exists, so the pool plans ahead: it holds a size for each file number, from the oldest
//! needed file to one past the newest used one, and reports the first planned file that is not open
//! yet.
//!
//! The next file is a released one if that suits the load, and otherwise a [`NewFile`]. While
//! writes are large, or if its zeros come too late, that file is left *unwritten*, and its first use
//! fills it. If small writes meet such a file, the stream leaves it for a zeroed one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use runtime::fs::DirectFile;

use super::file_list::FileList;
use super::file_sizes::FileSizes;
use super::new_file::{NewFile, Piece};
use super::options::WalOptions;
use super::residue::Residue;
use super::spare_files::SpareFiles;

/// Writes are large from the first of these average sizes on, and small below the second.
const LARGE_WRITE_BYTES: u64 = 64 << 10;
const SMALL_WRITE_BYTES: u64 = 16 << 10;
/// The latest write has a weight of 1/N in that average.
const WRITE_WEIGHT: u64 = 16;
/// The next file is to be zeroed when this many eighths of the current one are used.
const ZEROED_EIGHTHS: u64 = 5;
/// With this many, it joins the stream as it is.
const ZEROING_EIGHTHS_MAX: u64 = 6;

/// A file on disk, new or recycled, under a number.
#[derive(Clone)]
pub(crate) struct WalFile {
    pub path: PathBuf,
    pub bytes: u64,
    /// `None` for a released file that will not be reused.
    pub handle: Option<Rc<DirectFile>>,
    /// Its space was only reserved, and frames have not filled it yet.
    pub is_unwritten: bool,
    pub residue: Residue,
}

impl WalFile {
    pub fn open(path: PathBuf, handle: DirectFile, is_unwritten: bool) -> WalFile {
        let bytes = handle.len();
        let handle = Some(Rc::new(handle));
        WalFile { path, bytes, handle, is_unwritten, residue: Residue::default() }
    }
}

/// The next step towards a planned file.
pub(super) enum Preparation {
    /// Rename a released file.
    Recycle { number: u64, file: WalFile },
    /// Reserve a [`NewFile`], in the place of any other.
    Reserve { bytes: u64 },
    /// Rename the new file.
    Finish { number: u64, file: WalFile },
    /// Reserve another file and rename it, because a piece of the new file is being written.
    Substitute { number: u64, bytes: u64 },
}

pub(crate) struct FilePool {
    options: WalOptions,
    sizes: FileSizes,
    /// The size of every file that holds or will hold frames; the last one is the look-ahead.
    planned: BTreeMap<u64, u64>,
    /// Planned files that exist.
    open: BTreeMap<u64, WalFile>,
    /// Where the frames end in each planned file that this run has left.
    ends: BTreeMap<u64, u64>,
    /// The frames of the files up to this number are stale (`erasure.rs`).
    marked_number: u64,
    new_file: Option<NewFile>,
    pub(super) spares: SpareFiles,
    average_write_bytes: u64,
    /// The current file is left as soon as the next one is ready.
    is_leaving: bool,
    /// Small writes have met an unwritten file since the current one began. Large writes then only
    /// interrupt the zeros, or a load of both kinds would replace the next file again and again.
    has_met_slow_file: bool,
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
            sizes: FileSizes::new(&options),
            options,
            planned,
            open: BTreeMap::new(),
            ends: BTreeMap::new(),
            marked_number: 0,
            new_file: None,
            spares: SpareFiles::default(),
            average_write_bytes: 0,
            is_leaving: false,
            has_met_slow_file: false,
            number,
            offset,
        }
    }

    /// Adopts a file left by an earlier run. Files before `oldest_needed` are released.
    pub fn adopt(&mut self, number: u64, mut file: WalFile, oldest_needed: u64) {
        file.residue = Residue::unknown(file.bytes);
        if number < oldest_needed {
            self.spares.release(file);
        } else if number <= self.number + 1 {
            self.planned.insert(number, file.bytes);
            self.open.insert(number, file);
        } else {
            self.spares.schedule_deletion(file);
        }
    }

    /// Allocates whole pages for a frame of `bytes`, which may begin in the `unused` end of the
    /// previous page. Returns its file number and offset.
    pub fn place(&mut self, bytes: u64, unused: u64) -> (u64, u64) {
        let pages = |bytes: u64| bytes.next_multiple_of(super::FRAME_ALIGNMENT as u64);
        let mut start = self.offset - unused;
        let is_full = pages(start + bytes) > self.planned[&self.number];
        if is_full {
            self.sizes.file_filled(self.live_bytes());
            if let Some(file) = self.open.get_mut(&self.number) {
                file.is_unwritten = false;
            }
        }

        // Recovery does not look past an empty file.
        if is_full || (self.is_leaving && start > 0 && self.open.contains_key(&(self.number + 1))) {
            self.move_to_next_file(pages(bytes));
            start = 0;
        }
        self.offset = pages(start + bytes);
        (self.number, start)
    }

    fn has_large_writes(&self) -> bool {
        self.average_write_bytes >= LARGE_WRITE_BYTES
    }

    /// The offset at which this many eighths of the current file are used.
    fn offset_at(&self, eighths: u64) -> u64 {
        self.planned[&self.number] / 8 * eighths
    }

    /// Whether the next file may still wait for its zeros.
    fn has_time_to_zero(&self) -> bool {
        let wants_zeros = self.has_met_slow_file || !self.has_large_writes();
        wants_zeros && self.offset <= self.offset_at(ZEROING_EIGHTHS_MAX)
    }

    pub fn lacks_next_file(&self) -> bool {
        !self.open.contains_key(&(self.number + 1))
    }

    /// Whether the stream has stopped waiting for the zeros of its next file.
    pub fn is_next_file_late(&self) -> bool {
        self.lacks_next_file() && !self.has_time_to_zero()
    }

    /// Whether the writes so far call for another piece of zeros.
    pub fn is_piece_due(&self) -> bool {
        let Some(new_file) = &self.new_file else { return false };
        let deadline = if self.is_leaving { 0 } else { self.offset_at(ZEROED_EIGHTHS) };
        self.lacks_next_file()
            && self.has_time_to_zero()
            && !self.has_large_writes()
            && new_file.is_piece_due(self.offset, deadline)
    }

    /// Whether a planned file could be zeroed further, if no write has to wait for that.
    pub fn has_zeros_left(&self) -> bool {
        let has_piece = self.new_file.as_ref().is_some_and(NewFile::can_begin_piece);
        has_piece && self.missing() > 0 && !self.has_large_writes()
    }

    pub fn is_zeroing(&self) -> bool {
        self.new_file.as_ref().is_some_and(NewFile::is_being_zeroed)
    }

    /// The next piece of the new file, which stays in the pool until [`FilePool::end_piece`].
    pub(super) fn begin_piece(&mut self) -> Piece {
        self.new_file.as_mut().expect("a piece is due").begin_piece()
    }

    /// Records the end of a piece. A file that could not be written is deleted.
    pub fn end_piece(&mut self, is_written: bool) {
        self.new_file.as_mut().expect("a piece has begun").end_piece();
        if !is_written {
            self.delete_new_file();
        }
    }

    fn delete_new_file(&mut self) {
        if let Some(unused) = self.new_file.take_if(|file| !file.is_being_zeroed()) {
            self.spares.schedule_deletion(unused.finish());
        }
    }

    /// Whether small writes are meeting unwritten files, and there is time to prepare another.
    pub fn has_slow_files(&self) -> bool {
        let is_unwritten = |number| self.get(number).is_some_and(|file| file.is_unwritten);
        self.average_write_bytes < SMALL_WRITE_BYTES
            && ((is_unwritten(self.number) && !self.is_leaving) || is_unwritten(self.number + 1))
            && self.open.contains_key(&self.number)
            && self.has_time_to_zero()
    }

    /// Gives up those files if the disk `has_room` for others, and else uses them as they are.
    pub fn replace_slow_files(&mut self, has_room: bool) {
        if !has_room {
            self.open.range_mut(self.number..).for_each(|(_, file)| file.is_unwritten = false);
            return;
        }
        if !self.has_slow_files() {
            return;
        }

        let next = self.number + 1;
        self.has_met_slow_file = true;
        if self.get(next).is_some_and(|file| file.is_unwritten) {
            self.delete_open(next);
        }

        self.is_leaving = self.open[&self.number].is_unwritten;
        if self.is_leaving && self.lacks_next_file() {
            // A small file is zeroed soonest, and the large writes say nothing about the new load.
            self.sizes = FileSizes::new(&self.options);
            self.planned.insert(next, self.options.first_file_bytes);
        }
    }

    /// Deletes the planned file with this number, if it exists. It must hold no frame.
    fn delete_open(&mut self, number: u64) {
        if let Some(file) = self.open.remove(&number) {
            self.spares.schedule_deletion(file);
        }
    }

    /// Records the size of a write.
    pub fn count_write(&mut self, bytes: u64) {
        self.sizes.count_write(bytes);
        self.average_write_bytes =
            (self.average_write_bytes * (WRITE_WEIGHT - 1) + bytes) / WRITE_WEIGHT;
    }

    fn move_to_next_file(&mut self, bytes: u64) {
        self.plan_ahead();
        let next = self.number + 1;
        if self.planned[&next] < bytes {
            // A leader with larger WAL files may send a frame that exceeds the local file size.
            self.planned.insert(next, self.options.file_bytes.max(bytes));
            self.delete_open(next);
        }
        self.ends.insert(self.number, self.offset);
        self.number = next;
        self.offset = 0;
        self.is_leaving = false;
        self.has_met_slow_file = false;
        self.plan_ahead();
    }

    /// Plans the file after the current one.
    pub fn plan_ahead(&mut self) {
        let bytes = self.sizes.next_bytes(self.planned[&self.number]);
        self.planned.entry(self.number + 1).or_insert(bytes);
    }

    /// What the first planned file that does not exist needs now.
    pub(super) fn next_preparation(&mut self) -> Option<Preparation> {
        let (&number, &bytes) = self.planned.iter().find(|(n, _)| !self.open.contains_key(n))?;
        let has_frames = number <= self.number;
        let bytes_min = if has_frames { bytes } else { bytes.min(self.sizes.reusable_bytes_min()) };
        let sizes = bytes_min..=bytes.max(self.options.file_bytes);

        // No frame waits for an erasure.
        let is_urgent = has_frames || self.offset > self.offset_at(ZEROING_EIGHTHS_MAX);
        if let Some(file) = self.spares.take_largest(&sizes, is_urgent) {
            self.planned.insert(number, bytes.min(file.bytes));
            return Some(Preparation::Recycle { number, file });
        }
        if !is_urgent && self.spares.has_file_to_zero() {
            return None;
        }

        let may_wait = !has_frames && self.has_time_to_zero();
        if self.is_zeroing() {
            return (!may_wait).then_some(Preparation::Substitute { number, bytes });
        }
        let Some(new_file) = self.new_file.take().filter(|file| sizes.contains(&file.bytes()))
        else {
            return Some(Preparation::Reserve { bytes });
        };
        if may_wait && !new_file.is_zeroed() {
            self.new_file = Some(new_file);
            return None;
        }

        self.planned.insert(number, bytes.min(new_file.bytes()));
        Some(Preparation::Finish { number, file: new_file.finish() })
    }

    /// Adds the result of [`Preparation::Reserve`].
    pub fn add_new_file(&mut self, file: WalFile) {
        assert!(self.new_file.is_none(), "two new files at {}", file.path.display());
        self.new_file = Some(NewFile::new(file));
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
            _ => self.spares.schedule_deletion(file),
        }
    }

    pub fn get(&self, number: u64) -> Option<&WalFile> {
        self.open.get(&number)
    }

    /// The files that exist, and hold frames that are needed or will hold frames.
    pub(super) fn file_list(&self) -> FileList {
        FileList(self.open.iter().map(|(number, file)| (*number, file.bytes)).collect())
    }

    /// Releases every file before `number`.
    pub fn release_before(&mut self, number: u64) {
        let number = number.min(self.number);
        let keep = self.open.split_off(&number);
        for (released, mut file) in std::mem::replace(&mut self.open, keep) {
            file.residue.overwritten_until(self.ends.get(&released).copied().unwrap_or(0));
            if released <= self.marked_number {
                file.residue.mark();
            }
            self.spares.release(file);
        }
        self.planned = self.planned.split_off(&number);
        self.ends = self.ends.split_off(&number);
    }

    /// Makes the contents of all files stale. No file may be in preparation.
    pub fn mark(&mut self) {
        self.marked_number = self.number;
        self.open.values_mut().for_each(|file| file.residue.mark());
        self.spares.mark();
    }

    fn is_stale(&self, number: u64) -> bool {
        number <= self.marked_number || self.get(number).is_some_and(|it| it.residue.is_stale())
    }

    /// Whether the current or the next file has stale bytes.
    pub fn writes_to_stale_file(&self) -> bool {
        self.is_stale(self.number) || self.is_stale(self.number + 1)
    }

    /// Whether a file that is not released has stale bytes.
    pub fn has_stale_open_file(&self) -> bool {
        self.planned.keys().any(|number| self.is_stale(*number))
    }

    /// Lets the next file join the stream without the zeros that large writes have interrupted.
    pub fn forget_slow_file(&mut self) {
        self.has_met_slow_file = false;
    }

    /// The size of the new file, if all planned files exist without it.
    pub fn unused_new_file_bytes(&self) -> u64 {
        match &self.new_file {
            Some(file) if self.missing() == 0 => file.bytes(),
            _ => 0,
        }
    }

    /// The space that leaving the current file takes: the next file then needs a successor, which a
    /// released file or an unused new file may supply.
    pub fn bytes_to_leave_file(&self) -> u64 {
        let next_bytes = self.planned.get(&(self.number + 1)).copied().unwrap_or(0);
        let unused_bytes = self.spares.bytes() + self.unused_new_file_bytes();
        self.sizes.next_bytes(next_bytes).saturating_sub(unused_bytes)
    }

    /// Leaves the current file as soon as the next one is ready.
    pub fn leave_file(&mut self) {
        self.is_leaving = true;
    }

    /// Takes a released file that does not suit the load, or exceeds the limit on spare files.
    pub fn next_surplus(&mut self) -> Option<WalFile> {
        let sizes = self.sizes.reusable_bytes_min()..=self.options.file_bytes;
        let files_max = self.options.spare_files_max + self.missing();
        self.spares.take_surplus(&sizes, files_max as u64 * self.options.file_bytes)
    }

    /// Queues all surplus files for immediate deletion.
    pub fn delete_surplus(&mut self) {
        while let Some(file) = self.next_surplus() {
            self.spares.schedule_deletion(file);
        }
    }

    /// Queues all files without a place in the stream for deletion, except those needed to replace
    /// missing planned files.
    pub fn delete_released(&mut self) {
        if self.missing() == 0 {
            self.delete_new_file();
        }

        self.delete_surplus();
        self.spares.delete_all_but(self.missing());
    }

    /// The remaining capacity of the current file, in bytes.
    pub fn bytes_left_in_file(&self) -> u64 {
        self.open.get(&self.number).map_or(0, |file| file.bytes.saturating_sub(self.offset))
    }

    /// Bytes of all files that hold frames still needed.
    pub fn live_bytes(&self) -> u64 {
        let full: u64 = self.planned.range(..self.number).map(|(_, bytes)| bytes).sum();
        full + self.offset
    }
}
