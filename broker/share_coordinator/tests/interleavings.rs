//! Random interleavings of fetches, acknowledgements, timeouts and failovers, checked per offset.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;
use share_coordinator::*;

use crate::transcripts::SETTINGS;

const END_OFFSET: i64 = 60;

/// Batches of five offsets; every fourth is missing and every fifth is not deliverable.
fn log() -> impl Iterator<Item = FetchedBatch> {
    (0..END_OFFSET / 5).filter(|n| n % 4 != 1).map(|n| FetchedBatch {
        first_offset: n * 5,
        last_offset: n * 5 + 4,
        is_deliverable: n % 5 != 2,
    })
}

struct World {
    partition: SharePartition,
    /// Every write so far; any of them may arrive again.
    writes: Vec<ShareState>,
    stored: ShareState,
    holders: BTreeMap<i64, Arc<str>>,
    /// The offsets that were accepted or rejected.
    settled: BTreeSet<i64>,
}

impl World {
    fn fetch(&mut self, member: &Arc<str>, records_max: i64, is_record_limit: bool) {
        let Some(offset) = self.partition.fetch_offset() else { return };
        let limits = AcquireLimits { records_max, is_record_limit, batch_size: 3 };
        let acquired = self.partition.acquire(member, offset, log(), limits, 0);
        let records: i64 = acquired.iter().map(AcquiredRange::records).sum();
        assert!(!is_record_limit || records <= records_max);
        for offset in acquired.iter().flat_map(|it| it.first_offset..=it.last_offset) {
            assert!(!self.settled.contains(&offset), "{offset} is delivered again");
            assert_eq!(self.holders.insert(offset, member.clone()), None, "{offset} is locked");
        }
    }

    fn acknowledge(&mut self, member: &str, mut kind: impl FnMut(i64) -> Option<i8>) {
        let mut acknowledgements = Acknowledgements::default();
        self.holders.retain(|offset, holder| {
            let Some(kind) = kind(*offset).filter(|_| **holder == *member) else { return true };
            acknowledgements.push(*offset, *offset, &[kind], true).unwrap();
            self.settled.extend([1, 3].contains(&kind).then_some(*offset));
            kind == 4
        });
        self.partition.acknowledge(member, &acknowledgements, 0).unwrap();
        self.writes.push(self.partition.state());
        self.stored = self.stored.merge(&self.partition.state());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_record_is_settled_exactly_once(steps in prop::collection::vec(any::<(u8, u64)>(), 0..60)) {
        let settings =
            PartitionSettings { delivery_count_limit: 100, record_locks_max: 12, ..SETTINGS };
        let stored = ShareState::starting_at(0);
        let mut world = World {
            partition: SharePartition::new(&stored, settings),
            writes: vec![stored.clone()],
            stored,
            holders: BTreeMap::new(),
            settled: BTreeSet::new(),
        };
        for (step, bits) in steps {
            let member: Arc<str> = ["a", "b", "c"][usize::from(step / 8 % 3)].into();
            match step % 8 {
                0..3 => world.fetch(&member, (bits % 9 + 1) as i64, bits & 16 == 0),
                3..5 => world.acknowledge(&member, |offset| {
                    Some((bits.rotate_left(offset as u32 * 3) % 5) as i8).filter(|kind| *kind > 0)
                }),
                5 => {
                    world.partition.release_member(&member);
                    world.holders.retain(|_, holder| *holder != member);
                }
                6 => {
                    let late = &world.writes[bits as usize % world.writes.len()];
                    prop_assert_eq!(&world.stored.merge(late), &world.stored);
                }
                _ => {
                    world.partition = SharePartition::new(&world.stored, settings);
                    world.holders.clear();
                }
            }
        }
        world.partition.expire_locks(i64::MAX);
        world.holders.clear();
        for _ in 0..END_OFFSET {
            world.fetch(&"a".into(), 500, false);
            world.acknowledge("a", |_| Some(1));
        }
        let deliverable = log().filter(|batch| batch.is_deliverable);
        let records = deliverable.flat_map(|batch| batch.first_offset..=batch.last_offset);
        prop_assert_eq!(world.settled, records.collect::<BTreeSet<_>>());
        prop_assert_eq!(world.stored, ShareState::starting_at(END_OFFSET));
    }
}
