//! The families of `/metrics` that are labelled with a link.

use context::snapshot::LinkStats;

use super::exposition::{Exposition, Rows, label};

pub(super) fn write(page: &mut Exposition, links: &[LinkStats]) {
    let rows: Rows<&LinkStats> = links.iter().map(|it| (label("link", &it.name), it)).collect();
    let mut gauge = |name, help, value: fn(&LinkStats) -> f64| {
        page.gauge(&format!("millrace_link_{name}"), help, &rows, |link| Some(value(link)));
    };
    gauge("partitions", "Mirror partitions that this node leads and copies", |it| {
        it.partitions as f64
    });
    gauge(
        "partitions_interrupted",
        "Mirror partitions led here whose last attempt to copy failed",
        |it| it.partitions_interrupted as f64,
    );
    gauge(
        "lag_records",
        "Offsets that the mirror partitions led here lack, as of their last fetch",
        |it| it.lag_records as f64,
    );
    gauge(
        "lag_seconds",
        "Longest time since a mirror partition led here was known to be caught up",
        |it| it.lag.as_secs_f64(),
    );
    gauge(
        "topics_failed",
        "Selected topics that have no mirror, or whose source diverged; 0 except on the syncing node",
        |it| it.topics_failed as f64,
    );
    gauge(
        "sync_age_seconds",
        "Time since configs and group offsets were read from the source; 0 except on the syncing node",
        |it| it.sync_age.as_secs_f64(),
    );
    let help = "Bytes of the batches that this node copied from the source";
    page.counter("millrace_link_copied_bytes", help, &rows, |link| link.copied_bytes);
}
