//! The families of `/metrics` that are labelled with a shard, an API, a follower or a reason.

use context::snapshot::ShardStats;
use context::{ApiStats, NodeMetrics, WalReason};

use super::exposition::{Exposition, Rows, label};

pub(super) fn write_shards(page: &mut Exposition, shards: &[ShardStats]) {
    let rows: Rows<_> = shards.iter().map(|it| (format!("shard=\"{}\"", it.shard), it)).collect();
    let help = "CPU time that the shard spent on work; its rate is the shard's utilization";
    page.counter("millrace_shard_busy_seconds", help, &rows, |it| it.busy.as_secs_f64());
    let help = "Tasks that are ready to run and wait for the shard";
    page.gauge("millrace_shard_queue_depth", help, &rows, |it| Some(it.queue_depth));
    let help = "Client requests that have started and not completed, including long polls";
    page.gauge("millrace_shard_requests_in_flight", help, &rows, |it| Some(it.requests_in_flight));
    let help = "Requests received by the shard's connections";
    page.counter("millrace_shard_requests", help, &rows, |it| it.requests);
    let help = "Times that one task, a blocking write or the host held the shard for over 10 ms";
    page.counter("millrace_shard_stalls", help, &rows, |it| it.stalls);
    let help = "Total length of the shard's stalls";
    page.counter("millrace_shard_stall_seconds", help, &rows, |it| it.stalled.as_secs_f64());
    let help = "Replicas that the shard owns";
    page.gauge("millrace_shard_partitions", help, &rows, |it| Some(it.partitions));
    let help = "Time from the start of a WAL write until it is durable";
    page.histogram("millrace_shard_wal_sync_seconds", help, &rows, |it| it.wal_sync);
}

pub(super) fn write_apis(page: &mut Exposition, apis: &[ApiStats]) {
    let rows: Rows<_> = apis.iter().map(|api| (label("api", api.name), api)).collect();
    let help = "Time from receiving a request to its response, including long polls and rebalances";
    page.histogram("millrace_api_latency_seconds", help, &rows, |api| api.latency);
    let help = "Responses with an error code; one that has it for many partitions counts once";
    page.counter("millrace_api_errors", help, &errors(&rows), |count| *count);
}

/// Adds the label `error` to the rows of APIs.
pub(super) fn errors(apis: &Rows<&ApiStats>) -> Rows<u64> {
    let by_error = apis.iter().flat_map(|(labels, api)| {
        api.errors.iter().map(move |(error, count)| (format!("{labels},error=\"{error}\""), *count))
    });
    by_error.collect()
}

pub(super) fn write_wal_routes(page: &mut Exposition, metrics: &NodeMetrics) {
    let rows: Rows<_> = WalReason::ALL.iter().map(|it| (label("reason", it.name()), *it)).collect();
    let help = "Bytes of batches that go through the WAL instead of only to their segment; a \
                follower counts only those that its leader wrote once";
    page.counter("millrace_wal_route_bytes", help, &rows, |it| metrics.wal_route_bytes(*it));
}

pub(super) fn write_followers(page: &mut Exposition, metrics: &NodeMetrics) {
    let followers = metrics.follower_lag().into_iter();
    let rows: Rows<_> =
        followers.map(|(id, lag)| (format!("follower=\"{}\"", id.0), lag)).collect();
    let help = "Committed Raft entries that a follower lacks (payload plus 256 bytes each), summed \
                over the Raft groups led here; if its position is unknown or before the log, the \
                group's whole Raft log in WAL frames of at least 4 KiB";
    page.gauge("millrace_replica_lag_bytes", help, &rows, |lag| Some(lag.bytes));
    let help = "Longest time since a follower had everything committed in a Raft group led here";
    page.gauge("millrace_replica_lag_seconds", help, &rows, |lag| Some(lag.time.as_secs_f64()));
}
