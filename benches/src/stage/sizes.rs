//! Runs a measurement on new Millrace nodes for each size of a scenario.

use anyhow::Result;

use crate::systems::{Cluster, Place};

/// Starts new nodes with metrics listeners for each size.
pub fn for_each_size<T>(
    place: &Place,
    sizes: &[i32],
    measure: impl Fn(&Cluster, usize) -> Result<T>,
) -> Result<Vec<T>> {
    let start = || Cluster::configured(place, Cluster::add_metrics_listeners);
    sizes.iter().map(|size| measure(&start()?, usize::try_from(*size)?)).collect()
}
