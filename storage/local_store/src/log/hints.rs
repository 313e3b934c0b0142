//! The file positions at which the sequential readers of one log continue.
//!
//! Owned by the log's shard. A hint only saves an index lookup, so any may be dropped.

/// Up to this many hints, those that were used stay for readers that follow closely.
const HINTS_MIN: usize = 4;
/// The number of sequential readers per partition that can skip the index lookup.
const HINTS_MAX: usize = 32;

/// The position of the batch that begins with `offset`.
#[derive(Clone, Copy)]
pub(super) struct Hint {
    pub offset: i64,
    pub base_offset: i64,
    pub position: u64,
    /// The size of that batch, or 0 if it is unknown. No checksum has confirmed it.
    pub batch_bytes: usize,
    /// The offsets from here to `offset` have been read.
    pub read_from: i64,
}

/// The hints, oldest first, each with whether a read has continued from it.
#[derive(Default)]
pub(super) struct Hints(Vec<(Hint, bool)>);

impl Hints {
    pub fn get(&self, offset: i64) -> Option<Hint> {
        self.0.iter().map(|(hint, _)| *hint).find(|hint| hint.offset == offset)
    }

    /// Whether one of the readers has passed `offset`.
    pub fn was_read(&self, offset: i64) -> bool {
        self.0.iter().any(|(hint, _)| (hint.read_from..hint.offset).contains(&offset))
    }

    /// Remembers where a read has ended. That displaces another reader's hint
    /// only beyond [`HINTS_MAX`] readers.
    pub fn add(&mut self, mut hint: Hint) {
        let read_offset = hint.read_from;
        let joined = [read_offset, hint.offset].into_iter().filter_map(|it| self.get(it));
        hint.read_from = joined.fold(read_offset, |from, old| from.min(old.read_from));

        let hints = &mut self.0;
        hints.retain(|(old, _)| old.offset != hint.offset);
        for (old, is_used) in hints.iter_mut() {
            *is_used |= old.offset == read_offset;
        }

        match hints.iter().position(|(_, is_used)| *is_used) {
            Some(used) if hints.len() >= HINTS_MIN => {
                hints.remove(used);
            }
            None if hints.len() >= HINTS_MAX => {
                hints.remove(0);
            }
            Some(_) | None => {}
        }
        hints.push((hint, false));
    }

    /// Drops the hints into segments that begin before `offset`.
    pub fn remove_segments_before(&mut self, offset: i64) {
        self.0.retain(|(hint, _)| hint.base_offset >= offset);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads one offset, and returns whether there was a hint for it.
    fn read(hints: &mut Hints, offset: i64) -> bool {
        let found = hints.get(offset).is_some();
        hints.add(Hint {
            offset: offset + 1,
            base_offset: 0,
            position: 0,
            batch_bytes: 0,
            read_from: offset,
        });
        found
    }

    #[test]
    fn a_fast_reader_displaces_no_hint_of_a_slow_one() {
        let (mut hints, slow) = (Hints::default(), 1..HINTS_MAX as i64);
        slow.clone().for_each(|reader| _ = read(&mut hints, 1_000 * reader));
        assert_eq!((0..100).filter(|offset| read(&mut hints, *offset)).count(), 99);
        assert!(slow.into_iter().all(|reader| read(&mut hints, 1_000 * reader + 1)));
    }

    #[test]
    fn readers_at_the_same_offset_share_their_hints() {
        let mut hints = Hints::default();
        read(&mut hints, 0);
        assert!((1..100).all(|offset| read(&mut hints, offset) && read(&mut hints, offset)));
        assert_eq!(hints.0.len(), HINTS_MIN);
    }

    #[test]
    fn only_the_offsets_that_a_reader_has_passed_count_as_read() {
        let mut hints = Hints::default();
        (500..600).chain(0..100).for_each(|offset| _ = read(&mut hints, offset));
        assert!((0..700).filter(|it| hints.was_read(*it)).eq((0..100).chain(500..600)));
    }

    #[test]
    fn abandoned_hints_are_bounded() {
        let mut hints = Hints::default();
        (0..100).for_each(|reader| _ = read(&mut hints, 1_000 * reader));
        assert_eq!(hints.0.len(), HINTS_MAX);
    }
}
