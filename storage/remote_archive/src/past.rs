//! What `--until` selects among the manifests: a restore point, or a time between points.

use std::collections::BTreeSet;

use remote_log::{Manifest, ManifestName, ManifestPartition, PointRecords, TopicId};
use runtime::Mutant;

use crate::manifests::Manifests;
use crate::objects::ArchiveError;

/// The reports of one manifest, and the clocks of its leaders, are taken to be less than this apart.
pub(crate) const SKEW_MS_MAX: i64 = 60_000;

/// An earlier state of the cluster.
pub(crate) enum Past {
    /// The restore point that has become the newest of the [`Manifests`].
    Point {
        /// The first manifest that is [`SKEW_MS_MAX`] later.
        horizon: Option<Manifest>,
        /// The partitions that had a lower end later in the point's era.
        cut_back: BTreeSet<(TopicId, i32)>,
        /// See [`PointRecords::fork`].
        fork: Option<u64>,
    },
    /// Any other time.
    Time {
        until_ms: i64,
        /// The last manifest before that time, or else the oldest.
        earlier: Manifest,
    },
}

/// A partition at a restore point.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionPoint {
    pub then: ManifestPartition,
    /// No transaction that was decided at the point has records from this offset on.
    pub horizon: i64,
    is_cut_back: bool,
    fork: Option<u64>,
}

impl PartitionPoint {
    pub fn records(&self) -> PointRecords {
        let PartitionPoint { then, is_cut_back, fork, .. } = *self;
        let offsets = then.start_offset..then.end_offset;
        PointRecords { offsets, history: then.history, fork, is_cut_back }
    }
}

impl Past {
    /// `None` without manifests. For a restore point, the later ones are dropped from `manifests`.
    pub fn find(manifests: &mut Manifests, until_ms: i64) -> Result<Option<Past>, ArchiveError> {
        let names = manifests.names.clone();
        let all = manifests.all_names();
        let exact = all.iter().filter(|it| it.time_ms == until_ms);
        if let Some(&name) = exact.max_by_key(|it| it.is_requested)
            && !Mutant::RestorePointCutByTimestamps.is_on()
            && let Some(point) = manifests.read(name)?.map(|it| it.into_owned())
        {
            let own = match names.contains(&name) {
                true => names,
                false => manifests.listing.history_of(name).to_vec(),
            };
            let past = Past::at(manifests, &own, name, &point)?;
            manifests.names = own.into_iter().filter(|it| *it <= name).collect();
            (manifests.newest, manifests.loss) = (Some(point), None);
            return Ok(Some(past));
        }
        let (before, after): (Vec<_>, Vec<_>) = names.iter().partition(|it| it.time_ms <= until_ms);
        for &name in before.into_iter().rev().chain(after) {
            if let Some(earlier) = read_if_valid(manifests, name)? {
                return Ok(Some(Past::Time { until_ms, earlier }));
            }
        }
        Ok(None)
    }

    /// `own` are the manifests of the point's history.
    fn at(
        manifests: &Manifests,
        own: &[ManifestName],
        name: ManifestName,
        point: &Manifest,
    ) -> Result<Past, ArchiveError> {
        let (mut horizon, mut cut_back) = (None, BTreeSet::new());
        let fork = manifests.listing.fork_after(name);
        let era = own.iter().filter(|it| manifests.listing.fork_after(**it) == fork);
        // A manifest of the same sequence was written at the same time, and may have older reports.
        for &later in era.filter(|it| it.sequence > name.sequence) {
            let Some(manifest) = read_if_valid(manifests, later)? else { continue };
            for (topic, index, now) in manifest.all_partitions().filter(|it| it.2.is_confirmed) {
                if point.partition(topic, index).is_some_and(|it| now.end_offset < it.end_offset) {
                    cut_back.insert((topic, index));
                }
            }
            if later.time_ms.saturating_sub(name.time_ms) >= SKEW_MS_MAX {
                horizon.get_or_insert(manifest);
            }
        }
        Ok(Past::Point { horizon, cut_back, fork })
    }

    /// `newest` is the partition's entry in the newest manifest.
    pub fn point(&self, at: (TopicId, i32), newest: ManifestPartition) -> Option<PartitionPoint> {
        let Past::Point { horizon, cut_back, fork } = self else { return None };
        let later = horizon.as_ref().and_then(|it| it.partition(at.0, at.1));
        let horizon = later.filter(|it| it.is_confirmed).map_or(i64::MAX, |it| it.end_offset);
        let is_cut_back = cut_back.contains(&at);
        Some(PartitionPoint { then: newest, horizon, is_cut_back, fork: *fork })
    }
}

fn read_if_valid(
    manifests: &Manifests,
    name: ManifestName,
) -> Result<Option<Manifest>, ArchiveError> {
    match manifests.read(name) {
        Err(error) if error.is_data_loss() => Ok(None),
        read => Ok(read?.map(|it| it.into_owned())),
    }
}
