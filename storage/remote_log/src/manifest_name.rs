//! The names of manifests, and which manifests stay in the store.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::layout::Layout;

const OBJECT: &str = "manifest";
const REQUESTED: &str = "-requested";
const RECOVERED: &str = ".recovered";
/// A replaced manifest stays this long, for an operator who has listed it.
const AGE_MS_MIN: i64 = if cfg!(simulation) { 5_000 } else { 600_000 };
const AGE_MS_MAX: i64 = 30 * 86_400_000;
/// The manifests that stay are at most their age divided by this apart.
const DENSITY: i64 = 8;
/// So many of the newest requested manifests stay at any age.
const REQUESTED_MAX: usize = 100;

/// Identifies one attempt to write a [`Manifest`](crate::Manifest). The greatest is the newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ManifestName {
    /// One more than the greatest in the store, so that no clock decides the order.
    pub sequence: u64,
    /// The latest time that any leader's clock showed when it reported.
    pub time_ms: i64,
    /// A random number.
    pub id: u64,
    /// `millrace backup now` has asked for it.
    pub is_requested: bool,
}

impl ManifestName {
    fn parse(text: &str) -> Option<ManifestName> {
        let mut fields = text.split('-');
        let name = ManifestName {
            sequence: fields.next()?.parse().ok()?,
            time_ms: fields.next()?.parse().ok()?,
            id: u64::from_str_radix(fields.next()?, 16).ok()?,
            is_requested: text.ends_with(REQUESTED),
        };
        (name.to_string() == text).then_some(name)
    }

    /// The manifest's directory; a store deletes only directories.
    pub fn dir(&self, layout: Layout<'_>) -> String {
        format!("{}/{self}", layout.manifests())
    }

    /// The directory that exists if this is the last manifest before a recovery replaced a claim.
    /// Unlike the marker of a takeover, it leaves the earlier manifests to the recovered cluster.
    pub fn recovery_marker(&self, layout: Layout<'_>) -> String {
        format!("{}{RECOVERED}", self.dir(layout))
    }

    /// The manifest's key.
    pub fn key(&self, layout: Layout<'_>) -> String {
        format!("{}/{OBJECT}", self.dir(layout))
    }
}

impl fmt::Display for ManifestName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = if self.is_requested { REQUESTED } else { "" };
        write!(f, "{:020}-{}-{:016x}{suffix}", self.sequence, self.time_ms, self.id)
    }
}

/// The manifests in a store.
#[derive(Clone, Debug, Default)]
pub struct ManifestListing {
    /// Oldest first.
    names: Vec<ManifestName>,
    /// The last manifest before each takeover, which has a marker. Oldest first.
    takeovers: Vec<ManifestName>,
    /// The last manifest of each era, which a takeover or a recovery has ended. Oldest first.
    forks: Vec<ManifestName>,
}

impl ManifestListing {
    /// Parses the objects below [`Layout::manifests`].
    pub fn parse(objects: &[(String, u64)]) -> ManifestListing {
        let keys = || objects.iter().filter_map(|(key, _)| key.split_once('/'));
        let manifests = keys().filter(|(_, object)| *object == OBJECT);
        let mut names = Vec::from_iter(manifests.filter_map(|(dir, _)| ManifestName::parse(dir)));
        names.sort_unstable();
        let marked = keys().filter_map(|(dir, _)| ManifestName::parse(Layout::kept_by(dir)?));
        let mut takeovers = Vec::from_iter(marked);
        takeovers.sort_unstable();

        let recovered = keys().filter_map(|(dir, _)| dir.strip_suffix(RECOVERED));
        let mut forks = Vec::from_iter(recovered.filter_map(ManifestName::parse));
        forks.extend(&takeovers);
        forks.sort_unstable();
        ManifestListing { names, takeovers, forks }
    }

    /// The manifests of the history that wrote the newest one, oldest first. Another history had other
    /// records at the same offsets.
    pub fn names(&self) -> &[ManifestName] {
        self.names.last().map_or(&[], |newest| self.history_of(*newest))
    }

    /// The manifests of all histories, oldest first.
    pub fn all(&self) -> &[ManifestName] {
        &self.names
    }

    /// The manifests that no takeover separates from `name`, oldest first.
    pub fn history_of(&self, name: ManifestName) -> &[ManifestName] {
        let takeovers = self.takeovers_after(name);
        let start = self.names.partition_point(|it| self.takeovers_after(*it) > takeovers);
        let end = self.names.partition_point(|it| self.takeovers_after(*it) >= takeovers);
        &self.names[start..end]
    }

    /// The sequence of the last manifest in the era of `name`, unless that is the present era.
    pub fn fork_after(&self, name: ManifestName) -> Option<u64> {
        self.forks.iter().find(|last| **last >= name).map(|last| last.sequence)
    }

    /// The number of takeovers since `name` was written.
    fn takeovers_after(&self, name: ManifestName) -> usize {
        self.takeovers.len() - self.takeovers.partition_point(|last| *last < name)
    }

    /// The sequence of the next manifest.
    pub fn next_sequence(&self) -> u64 {
        let greatest = self.names.last().max(self.forks.last());
        greatest.map_or(1, |it| it.sequence.saturating_add(1))
    }

    /// The manifests that are at least `age_ms` old, newest first. A wrong clock cannot make a manifest
    /// older than one before it, and a time in the future holds none back.
    pub fn older_than(&self, age_ms: i64, now_ms: i64) -> Vec<ManifestName> {
        let past = self.names().iter().copied().filter(|it| it.time_ms <= now_ms);
        let mut old =
            Vec::from_iter(past.take_while(|it| now_ms.saturating_sub(it.time_ms) >= age_ms));
        old.reverse();
        old
    }

    /// The manifests to delete. One stays if it was the newest at a round time, and the older it is,
    /// the rounder that time must be. So their number grows with the logarithm of their age, and
    /// however far the uploads lag, one of them is not much older. They reach back at least `grace_ms`,
    /// because they show how long an object has been obsolete.
    pub fn obsolete(&self, now_ms: i64, grace_ms: i64) -> Vec<ManifestName> {
        let expired_request =
            self.names.iter().rev().filter(|it| it.is_requested).nth(REQUESTED_MAX);
        let stays = |name: &ManifestName, next: &ManifestName| {
            let age_ms = now_ms.saturating_sub(next.time_ms);
            let shift = (age_ms / DENSITY).max(1).ilog2();
            age_ms < AGE_MS_MIN
                || age_ms < AGE_MS_MAX.max(grace_ms)
                    && name.time_ms >> shift != next.time_ms >> shift
        };
        // The successor of a requested manifest shows where the markers of its open transactions end.
        let is_requested = |it: &ManifestName| it.is_requested && Some(it) > expired_request;
        let is_pinned =
            |nth: usize| self.names[nth.saturating_sub(1)..=nth].iter().any(is_requested);
        let pairs = self.names.windows(2).enumerate();
        let obsolete = pairs.filter(|(nth, pair)| !is_pinned(*nth) && !stays(&pair[0], &pair[1]));
        obsolete.map(|(_, pair)| pair[0]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(sequence: u64, time_ms: i64) -> ManifestName {
        ManifestName { sequence, time_ms, id: 0, is_requested: false }
    }

    #[test]
    fn a_day_of_manifests_is_thinned_in_proportion_to_their_age() {
        let (mut listing, day_ms) = (ManifestListing::default(), 86_400_000);
        for now_ms in (0..=day_ms).step_by(5_000) {
            let is_requested = now_ms == 10_000;
            listing
                .names
                .push(ManifestName { is_requested, ..name(listing.next_sequence(), now_ms) });
            let obsolete = listing.obsolete(now_ms, 0);
            listing.names.retain(|it| !obsolete.contains(it));
        }
        let older = listing.names.iter().filter(|it| day_ms - it.time_ms > AGE_MS_MIN).count();
        assert_eq!(listing.names.len() - older, AGE_MS_MIN as usize / 5_000 + 1);
        assert!(older < 80, "{older}");
        for pair in listing.names.windows(2) {
            let gap_ms = pair[1].time_ms - pair[0].time_ms;
            assert!(gap_ms <= (day_ms - pair[0].time_ms) / DENSITY + 5_000, "{pair:?}");
        }
        let obsolete = listing.obsolete(day_ms + AGE_MS_MAX, 0);
        let left = listing.names.iter().filter(|it| !obsolete.contains(it)).map(|it| it.time_ms);
        assert_eq!(
            Vec::from_iter(left),
            [10_000, 15_000, day_ms],
            "the requested, its successor and the newest"
        );
    }

    #[test]
    fn a_manifest_reaches_the_age_of_any_grace_period_and_is_at_most_an_eighth_older() {
        let (hour_ms, mut listing) = (3_600_000, ManifestListing::default());
        let grace_ms = 2 * AGE_MS_MAX;
        let mut horizon_ms = 0;
        for now_ms in (0..3 * grace_ms).step_by(hour_ms as usize) {
            listing.names.push(name(listing.next_sequence(), now_ms));
            let obsolete = listing.obsolete(now_ms, grace_ms);
            listing.names.retain(|it| !obsolete.contains(it));
            let old = listing.older_than(grace_ms, now_ms);
            horizon_ms = old.first().map_or(horizon_ms, |it| it.time_ms.max(horizon_ms));
            assert!(old.iter().all(|it| now_ms - it.time_ms >= grace_ms));
            assert!(now_ms - horizon_ms <= grace_ms + grace_ms / DENSITY + 2 * hour_ms, "{now_ms}");
        }
    }

    #[test]
    fn a_wrong_clock_makes_no_manifest_old_and_holds_none_back() {
        let names = vec![name(1, 10), name(2, 9_999), name(3, 20), name(4, 90), name(5, 0)];
        let old = ManifestListing { names, ..ManifestListing::default() }.older_than(50, 100);
        assert_eq!(old, [name(3, 20), name(1, 10)]);
    }

    #[test]
    fn the_first_manifest_after_a_takeover_begins_another_history() {
        let (other, own) = (name(9, 7), name(10, 5));
        let keys = [
            format!("{other}/manifest"),
            format!("{other}.kept/exists"),
            format!("{own}/manifest#1"),
            format!("{own}/manifest"),
        ];
        let objects = keys.map(|key| (key, 0));
        assert_eq!(ManifestListing::parse(&objects[..3]).names(), [other]);
        let listing = ManifestListing::parse(&objects);
        assert_eq!((listing.names(), listing.history_of(other)), (&[own][..], &[other][..]));
        assert_eq!([other, own].map(|it| listing.takeovers_after(it)), [1, 0]);
        assert_eq!(ManifestListing::parse(&objects[1..2]).next_sequence(), 10);
    }

    #[test]
    fn a_recovery_ends_an_era_and_keeps_its_manifests_in_the_history() {
        let (lost, own) = (name(9, 7), name(10, 8));
        let keys = [
            format!("{lost}/manifest"),
            format!("{lost}.recovered/exists"),
            format!("{own}/manifest"),
        ];
        let listing = ManifestListing::parse(&keys.map(|key| (key, 0)));
        assert_eq!(listing.names(), [lost, own]);
        assert_eq!([lost, own].map(|it| listing.fork_after(it)), [Some(9), None]);
    }
}
