//! Fetch (key 1): the consumer hot path.
//!
//! Steps: resolve the partitions, plan by shard, read (waiting if needed), select the partitions to
//! include, and write one vectored response with the record bytes attached. Every fetch waits in the
//! same way, with or without a session. Source: Kafka's `KafkaApis.handleFetchRequest`,
//! `FetchSession`, KIP-74, KIP-227, KIP-392, KIP-516.

mod context;
mod plan;
mod response;

use std::pin::pin;

use bytes::Bytes;
use futures_util::future::{Either, select};
use protocol::ErrorCode;
use protocol::fetch::FetchRequestView;
use replica::{ReadLimits, ReadPart, ReadResult};
use runtime::collections::HashSet;
use runtime::time::{Instant, sleep_until};
use server::{MemoryPermit, Reply};

use self::context::open_context;
use self::plan::{Fetcher, PartitionResponse, Plan, prepare, read_limits, withhold_revoked};
use self::response::{
    over_quota, reject_request, sent, session_error, with_idle_partitions, write_response,
};
use crate::error_codes::KafkaCode;
use crate::fetch::response_budget::ResponseBudget;
use crate::fetch::{
    CachedPartition, FetchContext, Fetched, LongPoll, PartitionKey, SessionPartitions,
};
use crate::rejections;
use crate::request_context::{RequestContext, is_login_expired};

/// From this version on clients know KAFKA_STORAGE_ERROR.
const STORAGE_ERROR_FROM: i16 = 6;
/// Approximate memory that a waiting fetch holds per partition.
const PARTITION_BYTES: usize = size_of::<(PartitionKey, CachedPartition)>()
    + size_of::<PartitionResponse>()
    + size_of::<ReadPart>();

/// Handles a Fetch request. While waiting for records it holds only the parsed partitions, not the
/// request frame, which may carry another 100 MiB of ignored bytes.
pub async fn handle(mut ctx: RequestContext, body: Bytes, mut permit: MemoryPermit) -> Reply {
    let partitions_max = ctx.config().limits.request_partitions_max;
    let request = match FetchRequestView::parse(body, ctx.version(), partitions_max) {
        Ok(request) => request,
        Err(e) => return rejections::close(&ctx, ErrorCode::InvalidRequest, e),
    };
    if !(0..=1).contains(&request.isolation_level) {
        return reject_request(&ctx, &request, ErrorCode::UnknownServerError);
    }

    let mut context = match open_context(&ctx, &request).await {
        Ok(context) => context,
        Err(code) => return session_error(&ctx, code),
    };
    if ctx.is_out_of_fetch_credit() {
        return over_quota(&ctx, context);
    }

    let fetcher = Fetcher::of(&ctx, &request);
    let limits = read_limits(&ctx, &request);
    drop(request);
    ctx.header.detach();
    permit.shrink(context.partitions.all().len() * PARTITION_BYTES);

    let Some((plan, _budget)) = read(&ctx, &fetcher, limits, &mut context).await else {
        return over_quota(&ctx, context);
    };
    ctx.record_traffic(&plan.parts);
    if is_login_expired(&ctx) {
        return over_quota(&ctx, context);
    }

    let mut results = plan.results;
    if context.kind.is_full() {
        results = with_idle_partitions(&mut context.partitions, results);
    }
    let view = ctx.metadata();
    if view.index() != plan.authorized_at {
        withhold_revoked(&view, fetcher.by_id, &mut results);
    }

    let reply =
        write_response(&ctx, &view, fetcher.by_id, limits.read_committed, context, results).await;
    ctx.metrics().fetch_requests.add(1);
    ctx.metrics().fetch_latency.record(ctx.received.elapsed());
    reply
}

/// Plans and reads the due partitions, waiting as the request specifies. Returns the last plan with
/// its results, or `None` if the connection ended while the fetch waited for memory.
async fn read<'a>(
    ctx: &'a RequestContext,
    fetcher: &Fetcher,
    limits: ReadLimits,
    context: &mut FetchContext,
) -> Option<(Plan, ResponseBudget<'a>)> {
    let FetchContext { kind, partitions } = context;
    // A fetch that does not wait has no watch, and so reads every partition.
    let mut watches = limits.bytes_min > 0
        && limits.deadline > ctx.received
        && !fetcher.is_follower
        && !partitions.all().is_empty();
    if !watches {
        partitions.stop_watching();
    }

    // The response repeats the offsets of idle partitions, which must not be older than the request.
    if kind.is_full() {
        partitions.include_changes_in_flight();
    }

    let mut poll = LongPoll::new(limits, ctx.connection.read_pace());
    let mut now = ctx.received;
    let mut failed_before = None;
    loop {
        if watches {
            ctx.watch_partitions(partitions, &limits, fetcher.rack_hash(), now);
        }
        partitions.select_due();

        // A consumer that keeps up begins with nothing to plan or read.
        if watches && failed_before.is_none() && partitions.due().is_empty() {
            failed_before = Some(HashSet::default());
            wait_for_change(ctx, partitions, limits.deadline, &mut now).await;
            continue;
        }

        // As in Kafka, a partition that was unknown from the start does not end the wait for the
        // others; otherwise a consumer assigned a deleted partition would poll in a busy loop.
        let mut plan = prepare(ctx, fetcher, partitions).await;
        let has_new_failure = failed_before.is_some_and(|before| !plan.failed.is_subset(&before));
        if plan.is_redirected || has_new_failure {
            poll.limits.deadline = ctx.received;
        }
        failed_before = Some(std::mem::take(&mut plan.failed));

        let Fetched { results, budget, wait } =
            ctx.read(&mut plan.parts, &mut poll, partitions).await?;
        fill_in(&mut plan.results, results, ctx.version());
        if partitions.has_postponed() && !has_no_room(&plan.results) {
            continue;
        }

        let Some(wait) = wait else {
            // The client's other connections may have used the quota while this fetch waited.
            let quota_bytes = ctx.fetch_quota_bytes().unwrap_or(usize::MAX);
            if plan.parts.shards() > 1 || quota_bytes < budget.bytes_max() {
                trim(&mut plan.results, partitions, budget.bytes_max().min(quota_bytes));
            }
            return Some((plan, budget));
        };

        // Even a fetch without a wait of its own waits for the object store.
        if !watches {
            watches = true;
            continue;
        }

        let states = plan.results.iter().map(|it| sent(it, limits.read_committed));
        if kind.is_full() {
            partitions.record_read(states);
        } else {
            partitions.record_unsent(states);
        }

        let is_connected = wait_for_change(ctx, partitions, Instant::now() + wait, &mut now).await;
        if !is_connected {
            return Some((plan, budget));
        }
    }
}

/// Returns false if the connection has ended. Only the deadline advances `now`, so that a new record
/// does not wait for the renewal of the watch.
async fn wait_for_change(
    ctx: &RequestContext,
    partitions: &SessionPartitions,
    deadline: Instant,
    now: &mut Instant,
) -> bool {
    let watch = partitions.watch().expect("only a fetch with a watch waits");
    let changed = pin!(watch.changed());
    let expired = pin!(sleep_until(deadline));

    match select(pin!(ctx.connection.gone()), select(changed, expired)).await {
        Either::Left(_) => return false,
        Either::Right((Either::Left(_), _)) => {}
        Either::Right((Either::Right(_), _)) => *now = Instant::now(),
    }
    true
}

/// Whether the response has records, and had no room for those of another partition.
fn has_no_room(responses: &[PartitionResponse]) -> bool {
    let reads = || responses.iter().flat_map(|response| &response.result);
    reads().any(|read| read.bytes > 0)
        && reads().any(|read| read.bytes == 0 && read.outcome.has_backlog())
}

fn fill_in(responses: &mut [PartitionResponse], read: Vec<ReadResult>, version: i16) {
    for (slot, result) in read {
        responses[slot as usize].result = result.map_err(|error| match error.code() {
            // Older clients do not know this error and would treat it as fatal.
            ErrorCode::KafkaStorageError if version < STORAGE_ERROR_FROM => {
                ErrorCode::NotLeaderOrFollower
            }
            code => code,
        });
    }
}

/// Enforces the limits across shards. Shards read concurrently, each up to the whole limit and each
/// with one batch that may exceed it (KIP-74). Records beyond the total limit, or beyond a later
/// partition's limit, are left for the next fetch. `results` is in the order of the plan.
fn trim(results: &mut [PartitionResponse], partitions: &SessionPartitions, bytes_max: usize) {
    let mut total = 0;
    for (response, (_, requested)) in results.iter_mut().zip(partitions.selected()) {
        let Ok(read) = &mut response.result else { continue };
        let partition_limit = usize::try_from(requested.bytes_max).unwrap_or(0);
        let exceeds_limits = total + read.bytes > bytes_max || read.bytes > partition_limit;
        if total > 0 && exceeds_limits {
            read.drop_records();
        }
        total += read.bytes;
    }
}
