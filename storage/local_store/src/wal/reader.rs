//! Reads a stream from a position to its end, and distinguishes a torn tail from corruption.
//!
//! Runs before the stream is written again, on whichever shard replays it (after a change in the
//! number of shards, that need not be the shard that wrote it). Reads bypass the page cache.
//!
//! The log ends at the first position without a valid next frame, unless a later frame (a witness)
//! proves that the missing frame had been durable: a header whose `write_first` is above the
//! missing sequence was written only after the write with the missing frame had completed. Frames
//! of the same torn write prove nothing, whichever of their sectors reached the disk. The search
//! covers the rest of the file, the next file (the missing frame may be its first), and the first
//! frame of every later file (writing to a file always starts there).
//!
//! Nor does the log end where a file was deleted or cut, which `file_list.rs` shows.
//!
//! A frame that is missing from the WAL files but was staged (`staging.rs`) is read from the
//! staging file, and written to its position by [`WalReader::make_durable`].

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use runtime::Mutant;
use runtime::fs::{self, AlignedBuf, DirectFile, WriteBackend};

use super::error::Found;
use super::file_list::FileList;
use super::file_pool::{file_number, file_path};
use super::frame::{FrameHeader, HEADER_BYTES};
use super::staged_frames::StagedFrames;
use super::stream_identity::StreamIdentity;
use super::{FRAME_ALIGNMENT, FrameTag, ReplayPoint, WalError, WalPosition};

/// Bytes read at once; a larger frame is read whole.
const WINDOW_BYTES: u64 = 1 << 20;

/// A frame found by the reader.
#[derive(Clone, Debug)]
pub struct RecoveredFrame {
    pub position: WalPosition,
    pub tag: FrameTag,
    /// Slice of a read window of up to 1 MiB (or of the frame itself, if it is larger).
    pub payload: Bytes,
}

/// Reads one stream in order.
pub struct WalReader {
    pub(super) dir: PathBuf,
    pub(super) identity: Option<StreamIdentity>,
    /// Number and size of each file in the directory.
    pub(super) files: BTreeMap<u64, u64>,
    /// The files that the directory should have.
    listed: FileList,
    /// Set if the search for the next frame has reached the end of a file that should be longer.
    truncation: Option<WalError>,
    pub(super) from: WalPosition,
    /// The first position that the next frame can have; the aligned end of the log once `ended`.
    pub(super) next: WalPosition,
    pub(super) epoch_seen: u64,
    staged: StagedFrames,
    /// The writes that may not be durable in the WAL files, in order.
    unsynced: Vec<UnsyncedWrite>,
    ended: bool,
    is_durable: bool,
    backend: WriteBackend,
    window: Option<Window>,
}

/// The recovered frames of one write. A write never spans files.
struct UnsyncedWrite {
    first_sequence: u64,
    begin: WalPosition,
    /// Each with its offset in the file.
    frames: Vec<(u64, Bytes)>,
    /// How many of them come from a staging file.
    staged: usize,
}

struct Window {
    number: u64,
    file: DirectFile,
    offset: u64,
    bytes: Bytes,
}

enum Place {
    /// The header, and the frame without its padding.
    Frame(FrameHeader, Bytes),
    Nothing(Found),
}

impl WalReader {
    /// Opens the stream in `dir`, which may be empty or absent, to be read from `from`.
    ///
    /// `from` is [`ReplayPoint::START`] or a point that a checkpoint kept. Fails with
    /// [`WalError::MissingFile`] when the file it lies in is gone.
    pub async fn open(
        dir: &Path,
        from: ReplayPoint,
        backend: WriteBackend,
    ) -> Result<WalReader, WalError> {
        let ReplayPoint { position: from, epoch_min } = from;
        let mut reader = WalReader {
            dir: dir.to_path_buf(),
            identity: None,
            files: BTreeMap::new(),
            listed: FileList::default(),
            truncation: None,
            from,
            next: from,
            epoch_seen: epoch_min,
            staged: StagedFrames::default(),
            unsynced: Vec::new(),
            ended: false,
            is_durable: false,
            backend,
            window: None,
        };
        if fs::exists(dir).await.map_err(WalError::io("stat", dir))? {
            reader.identity = StreamIdentity::load(dir).await?;
            for entry in fs::read_dir(dir).await.map_err(WalError::io("list", dir))? {
                if let Some(number) = file_number(&entry.name) {
                    // A file that was cut may end within a page.
                    reader.files.insert(number, page_of(entry.len));
                }
            }
        }
        reader.check_files()?;
        if let Some(identity) = reader.identity {
            reader.listed = FileList::load(dir, identity).await;
            reader.staged = StagedFrames::load(dir, identity).await?;
        }
        Ok(reader)
    }

    /// Where the next frame is expected; after the last frame, the end of the log.
    pub fn position(&self) -> WalPosition {
        self.next
    }

    /// Makes the stream continue at `dir`, where the same files have been mounted.
    pub fn continue_at(&mut self, dir: &Path) {
        dir.clone_into(&mut self.dir);
    }

    /// The next frame, or `None` at the end of the log.
    ///
    /// Fails with [`WalError::Corrupt`] if a frame that had been durable cannot be read, and with
    /// [`WalError::Truncated`] if the place of the next frame is gone.
    pub async fn next(&mut self) -> Result<Option<RecoveredFrame>, WalError> {
        while !self.ended {
            let (position, place) = self.next_in_file().await?;
            match place {
                Place::Frame(header, frame) => return Ok(Some(self.advance(header, frame, false))),
                Place::Nothing(found) => match self.next_staged() {
                    Some((header, frame)) => return Ok(Some(self.advance(header, frame, true))),
                    None => self.leave_file(position, found).await?,
                },
            }
        }
        Ok(None)
    }

    /// Looks for the next frame at the next page, and then packed after the previous frame. In that
    /// order, because the first frame of a later epoch supersedes what a torn write has left.
    async fn next_in_file(&mut self) -> Result<(WalPosition, Place), WalError> {
        let (packed, aligned) = (self.next, self.next.aligned());
        // A replay point names its frame, and no epoch may rule out a remnant in the next page yet.
        if packed == self.from
            && let place @ Place::Frame(..) = self.place_at(packed).await?
        {
            return Ok((packed, place));
        }
        let place = self.place_at(aligned).await?;
        if packed == aligned
            || matches!(place, Place::Frame(..))
            || Mutant::PackedFramesNotRead.is_on()
        {
            return Ok((aligned, place));
        }
        let is_padding = self.files.get(&packed.file).is_none_or(|size| *size < aligned.offset)
            || self.read(packed.file, packed.offset, 8).await?.iter().all(|byte| *byte == 0);
        Ok(if is_padding { (aligned, place) } else { (packed, self.place_at(packed).await?) })
    }

    fn next_staged(&mut self) -> Option<(FrameHeader, Bytes)> {
        let (header, frame) = self.staged.take_next(self.next)?;
        let size = *self.files.get(&header.position.file)?;
        let fits = header.end().aligned().offset <= size;
        (header.epoch >= self.epoch_seen && fits).then_some((header, frame))
    }

    /// Moves past a frame, and keeps it until its write is known to be durable.
    fn advance(&mut self, header: FrameHeader, frame: Bytes, is_staged: bool) -> RecoveredFrame {
        self.next = header.end();
        self.epoch_seen = header.epoch;
        self.truncation = None;
        if self.unsynced.last().is_none_or(|write| write.first_sequence != header.write_first) {
            if !is_staged {
                // This write began only after the earlier ones had completed.
                self.unsynced.retain(|write| write.staged > 0);
            }
            let (first_sequence, begin) = (header.write_first, header.position);
            self.unsynced.push(UnsyncedWrite {
                first_sequence,
                begin,
                frames: Vec::new(),
                staged: 0,
            });
        }
        let payload = frame.slice(HEADER_BYTES..);
        let write = self.unsynced.last_mut().expect("pushed above");
        write.frames.push((header.position.offset, frame));
        write.staged += usize::from(is_staged);
        RecoveredFrame { position: header.position, tag: header.tag, payload }
    }

    /// Makes the recovered frames and the stream's directory entries durable. Call it before
    /// anything relies on them.
    ///
    /// A killed process did not wait for its last write and never began the staged ones. They are
    /// issued now, one at a time as the writer would have, so a crash here leaves an ordinary torn
    /// tail. Panics if the reader has not reached the end.
    pub async fn make_durable(&mut self) -> Result<(), WalError> {
        assert!(self.ended, "the WAL in {} was not read to its end", self.dir.display());
        if self.is_durable || self.identity.is_none() {
            return Ok(());
        }
        for UnsyncedWrite { begin, frames, .. } in &self.unsynced {
            let path = file_path(&self.dir, begin.file);
            let file = DirectFile::open(&path, self.files[&begin.file], self.backend).await;
            let file = file.map_err(WalError::io("open", &path))?;
            let (start, mut pages) = (page_of(begin.offset), AlignedBuf::new());
            if start < begin.offset {
                // Replay began within this page.
                let page = file.read_at(start, FRAME_ALIGNMENT).await;
                pages = page.map_err(WalError::io("read", &path))?;
            }
            for (offset, frame) in frames {
                pages.resize((offset - start) as usize);
                pages.extend_from_slice(frame);
            }
            pages.pad();
            let written = file.write_durable(start, vec![pages.freeze()]).await;
            written.map_err(WalError::io("write", &path))?;
        }
        let frames: usize = self.unsynced.drain(..).map(|write| write.staged).sum();
        if frames > 0 {
            tracing::info!(dir = %self.dir.display(), frames, "restored staged WAL frames");
        }
        fs::sync_dir(&self.dir).await.map_err(WalError::io("sync", &self.dir))?;
        self.is_durable = true;
        Ok(())
    }

    fn check_files(&self) -> Result<(), WalError> {
        let missing = |reason| {
            Err(WalError::MissingFile { file: file_path(&self.dir, self.from.file), reason })
        };
        if self.identity.is_none() {
            if !self.files.is_empty() {
                return missing("there are files but no stream identity");
            }
            if self.from != WalPosition::START {
                return missing("the checkpoint names a stream that is not there");
            }
        } else if !self.files.contains_key(&self.from.file)
            && (self.from != WalPosition::START || !self.files.is_empty())
        {
            return missing("replay must start in this file");
        }
        Ok(())
    }

    /// Handles a missing frame: continues in the next file, ends the log, or reports corruption.
    async fn leave_file(&mut self, missing: WalPosition, found: Found) -> Result<(), WalError> {
        let next_file =
            WalPosition { sequence: missing.sequence, file: missing.file + 1, offset: 0 };
        let found_next = match self.place_at(next_file).await? {
            Place::Frame(..) => {
                self.next = next_file;
                return Ok(());
            }
            Place::Nothing(found) => found,
        };
        if Mutant::CorruptionTakenForTheEnd.is_on() {
            self.end();
            return Ok(());
        }
        if let Some(witness) = self.find_witness(self.next).await? {
            return Err(self.corrupt(missing, found, witness));
        }
        if let Some(witness) = self.find_witness_beyond(missing.file).await? {
            // The frame was in this file, or was the first of the next one if it did not fit here.
            let next_has_another = matches!(found_next, Found::OtherFrame { .. });
            let nothing_here = missing == missing.aligned()
                && matches!(found, Found::EndOfFile | Found::NoFrame | Found::OtherPlace { .. });
            return Err(if nothing_here && !next_has_another {
                self.corrupt(next_file, found_next, witness)
            } else {
                self.corrupt(missing, found, witness)
            });
        }
        if let Some(truncation) = self.truncation.take()
            && !Mutant::AbsenceTakenForTheEnd.is_on()
        {
            return Err(truncation);
        }
        self.end();
        Ok(())
    }

    fn end(&mut self) {
        if Mutant::LastWalPageReused.is_on() {
            self.next.offset = page_of(self.next.offset);
        }
        (self.next, self.ended, self.window) = (self.next.aligned(), true, None);
    }

    fn corrupt(&self, missing: WalPosition, found: Found, witness: WalPosition) -> WalError {
        WalError::Corrupt {
            file: file_path(&self.dir, missing.file),
            offset: missing.offset,
            expected_sequence: missing.sequence,
            found,
            later_file: file_path(&self.dir, witness.file),
            later_offset: witness.offset,
            later_sequence: witness.sequence,
        }
    }

    /// Reads the frame expected at `position`, or reports what was found instead.
    async fn place_at(&mut self, position: WalPosition) -> Result<Place, WalError> {
        let WalPosition { sequence, file, offset } = position;
        let size = self.files.get(&file).copied().unwrap_or(0);
        if page_of(offset) + FRAME_ALIGNMENT as u64 > size {
            self.note_end_of_file(position, size);
            return Ok(Place::Nothing(Found::EndOfFile));
        }
        let block = self.read(file, offset, HEADER_BYTES as u64).await?;
        let header = match self.parse_own(&block, file, offset) {
            Ok(header) => header,
            Err(found) => return Ok(Place::Nothing(found)),
        };
        if header.position.sequence != sequence || header.epoch < self.epoch_seen {
            return Ok(Place::Nothing(Found::OtherFrame {
                sequence: header.position.sequence,
                epoch: header.epoch,
            }));
        }
        if header.end().aligned().offset > size {
            self.note_end_of_file(position, size);
            return Ok(Place::Nothing(Found::Length { bytes: header.frame_bytes() }));
        }
        let frame = self.read(file, offset, header.frame_bytes()).await?;
        let computed = crc32c::crc32c(&frame[HEADER_BYTES..]);
        if computed != header.payload_checksum {
            let expected = header.payload_checksum;
            return Ok(Place::Nothing(Found::PayloadChecksum { expected, found: computed }));
        }
        Ok(Place::Frame(header, frame))
    }

    /// Notes that a frame at `position` would not lie within the `found` bytes of its file.
    fn note_end_of_file(&mut self, position: WalPosition, found: u64) {
        let expected = self.listed.0.get(&position.file).copied().unwrap_or(0);
        if found < expected {
            let file = file_path(&self.dir, position.file);
            let sequence = position.sequence;
            self.truncation.get_or_insert(WalError::Truncated { file, expected, found, sequence });
        }
    }

    fn parse_own(&self, block: &[u8], file: u64, offset: u64) -> Result<FrameHeader, Found> {
        let header = FrameHeader::parse(block)?;
        let stream = self.identity.map_or(0, |identity| identity.stream);
        header.check_place(stream, file, offset)?;
        Ok(header)
    }

    /// Searches the rest of the file for a frame written only after `missing` had become durable.
    async fn find_witness(
        &mut self,
        missing: WalPosition,
    ) -> Result<Option<WalPosition>, WalError> {
        let unit = FRAME_ALIGNMENT as u64;
        let size = self.files.get(&missing.file).copied().unwrap_or(0);
        let mut offset = page_of(missing.offset) + unit;
        while offset + unit <= size {
            if let Some(found) = self.witness_at(missing.file, offset).await? {
                return Ok(Some(found));
            }
            offset += unit;
        }
        Ok(None)
    }

    /// Searches the files after `number` for a witness: all of the next file, whose first frame may
    /// be the missing one, and the first frame of each later file.
    async fn find_witness_beyond(&mut self, number: u64) -> Result<Option<WalPosition>, WalError> {
        let later: Vec<u64> = self.files.range(number + 1..).map(|(n, _)| *n).collect();
        for later in later {
            if self.files[&later] < FRAME_ALIGNMENT as u64 {
                continue;
            }
            if let Some(found) = self.witness_at(later, 0).await? {
                return Ok(Some(found));
            }
            if later == number + 1 {
                let start = WalPosition { file: later, offset: 0, ..self.next };
                if let Some(found) = self.find_witness(start).await? {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    /// Checks for a witness at this position. An unreadable block is skipped: no frame is expected
    /// in it, and the next write to it repairs the sector.
    async fn witness_at(
        &mut self,
        file: u64,
        offset: u64,
    ) -> Result<Option<WalPosition>, WalError> {
        match self.read(file, offset, FRAME_ALIGNMENT as u64).await {
            Ok(block) => Ok(self.parse_witness(&block, file, offset)),
            Err(error @ WalError::Io { operation: "read", .. }) => {
                tracing::warn!(%error, offset, "skipping unreadable block after the WAL's end");
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// The position of a witness whose header is in `block`.
    fn parse_witness(&self, block: &[u8], file: u64, offset: u64) -> Option<WalPosition> {
        let stream = self.identity?.stream;
        let mut own = FrameHeader::all_in(block, file, offset).filter(|it| it.stream == stream);
        own.find(|it| it.write_first > self.next.sequence).map(|it| it.position)
    }

    /// Reads `len` bytes at `offset`, which must lie within the file. Reads ahead, unless the
    /// following bytes are unreadable.
    async fn read(&mut self, number: u64, offset: u64, len: u64) -> Result<Bytes, WalError> {
        let path = || file_path(&self.dir, number);
        let size = self.files[&number];
        if self.window.as_ref().is_none_or(|window| window.number != number) {
            let path = path();
            let file = DirectFile::open(&path, size, self.backend).await;
            let file = file.map_err(WalError::io("open", &path))?;
            self.window = Some(Window { number, file, offset: 0, bytes: Bytes::new() });
        }
        let window = self.window.as_mut().expect("opened above");
        let held = window.offset..window.offset + window.bytes.len() as u64;
        if offset < held.start || offset + len > held.end {
            // Packed frames may be left in the page before.
            let is_next_page = (number, offset) == (self.next.file, self.next.aligned().offset);
            let start = page_of(if is_next_page { self.next.offset } else { offset });
            let needed = (offset + len).next_multiple_of(FRAME_ALIGNMENT as u64) - start;
            // File sizes are multiples of the alignment unless a crash truncated the file.
            let mut wanted = WINDOW_BYTES.max(needed).min(page_of(size) - start);
            let mut bytes = window.file.read_at(start, wanted as usize).await;
            while bytes.is_err() && wanted > needed {
                wanted = (wanted / 2).next_multiple_of(FRAME_ALIGNMENT as u64).max(needed);
                bytes = window.file.read_at(start, wanted as usize).await;
            }
            let path = path();
            window.bytes = bytes.map_err(WalError::io("read", &path))?.freeze();
            window.offset = start;
            if (window.bytes.len() as u64) < needed {
                return Err(WalError::MissingFile { file: path, reason: "the file was truncated" });
            }
        }
        let start = (offset - window.offset) as usize;
        Ok(window.bytes.slice(start..start + len as usize))
    }
}

fn page_of(offset: u64) -> u64 {
    offset - offset % FRAME_ALIGNMENT as u64
}
