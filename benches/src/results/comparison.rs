//! The rows of a section: each has one metric at one point, for both sides and both durabilities.

use std::collections::{BTreeMap, BTreeSet};

use super::figure::Figure;
use super::metric::{Better, Metric};
use super::run::{Results, Section};
use super::sample::Sample;
use crate::driver::VARIANTS;
use crate::systems::Durability;

/// The like-for-like comparisons and their names.
pub const PAIRS: [(Durability, &str); 2] =
    [(Durability::Memory, "neither syncs"), (Durability::Synced, "both sync")];

#[derive(Clone, Copy)]
pub struct Row<'a> {
    pub section: &'a Section,
    pub point: &'a str,
    pub metric: &'static Metric,
    /// One of [`VARIANTS`], or empty.
    pub variant: &'static str,
}

/// The figures of both sides.
pub struct Comparison<'a> {
    pub left: Figure<'a>,
    pub right: Figure<'a>,
}

impl Results {
    /// The rows that have a figure, in the order of the points.
    pub fn rows<'a>(&self, section: &'a Section) -> Vec<Row<'a>> {
        let (mut rows, mut seen) = (Vec::new(), BTreeSet::new());
        let points = section.samples.iter().map(|sample| sample.id.point.as_str());
        for point in points.filter(|point| seen.insert(*point)) {
            for metric in self.metrics(section) {
                let variants = [""].into_iter().chain(VARIANTS);
                rows.extend(variants.map(|variant| Row { section, point, metric, variant }));
            }
        }
        rows.retain(|row| row.samples().next().is_some());
        rows
    }
}

impl<'a> Row<'a> {
    fn samples(self) -> impl Iterator<Item = &'a Sample> {
        self.section.samples.iter().filter(move |it| {
            let variant = VARIANTS.into_iter().find(|name| *name == it.variant).unwrap_or_default();
            (it.id.point.as_str(), variant) == (self.point, self.variant)
                && it.metrics.contains_key(self.metric.name)
        })
    }

    /// Of the side's best setting for this metric, if it was measured with several.
    pub fn figure(self, side: usize, durability: Durability) -> Option<Figure<'a>> {
        let mut settings: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for sample in self.samples().filter(|it| (it.side, it.durability) == (side, durability)) {
            settings.entry(&sample.variant).or_default().push(sample);
        }
        let sign = if self.metric.better == Better::Lower { 1.0 } else { -1.0 };
        settings.into_values().filter_map(|samples| Figure::of(samples, self.metric)).min_by(
            |a, b| {
                a.is_withheld()
                    .cmp(&b.is_withheld())
                    .then((sign * a.value).total_cmp(&(sign * b.value)))
            },
        )
    }

    pub fn compare(self, left: Durability, right: Durability) -> Option<Comparison<'a>> {
        Some(Comparison { left: self.figure(0, left)?, right: self.figure(1, right)? })
    }
}

impl Comparison<'_> {
    /// The same comparison within each round that both sides have completed.
    pub fn rounds(&self) -> Vec<Self> {
        let rounds: BTreeSet<usize> = self.left.samples.iter().map(|sample| sample.pair).collect();
        let of = |it| Some(Comparison { left: self.left.round(it)?, right: self.right.round(it)? });
        rounds.into_iter().filter_map(of).collect()
    }

    pub fn ratio(&self) -> f64 {
        self.right.value / self.left.value
    }

    pub fn is_noisy(&self) -> bool {
        self.left.is_noisy() || self.right.is_noisy()
    }
}
