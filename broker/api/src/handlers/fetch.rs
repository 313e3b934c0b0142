//! Fetch (key 1): the consumer hot path.
//!
//! Steps: resolve the session, plan by shard, read (waiting if needed), select the partitions to
//! include, and write one vectored response with the record bytes attached. Source: Kafka's
//! `KafkaApis.handleFetchRequest`, `FetchSession`, KIP-74, KIP-227, KIP-392, KIP-516.

mod plan;
mod response;

use std::pin::pin;
use std::rc::Rc;

use bytes::Bytes;
use futures_util::future::{Either, select};
use metadata::TopicId;
use protocol::fetch::FetchRequestView;
use protocol::{ErrorCode, Uuid};
use replica::{ReadLimits, ReadPart, ReadResult};
use runtime::collections::HashSet;
use runtime::time::{Instant, sleep_until};
use server::{MemoryPermit, Reply};

use self::plan::{Fetcher, PartitionResponse, Plan, pace, prepare, read_limits, withhold_revoked};
use self::response::{over_quota, reject_request, sent, session_error, write_response};
use crate::error_codes::KafkaCode;
use crate::fetch::response_budget::ResponseBudget;
use crate::fetch::{
    CachedPartition, FetchContext, Fetched, LongPoll, PartitionKey, Partitions, SessionPartitions,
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
    ctx.migrate_fetch_session(request.session_id).await;
    let mut context = match open_session(&ctx, &request).await {
        Ok(context) => context,
        Err(code) => return session_error(&ctx, code),
    };
    if ctx.is_out_of_fetch_credit() {
        return over_quota(&ctx, context);
    }
    let (fetcher, limits) = (Fetcher::of(&ctx, &request), read_limits(&ctx, &request));
    drop(request);
    ctx.header.detach();
    permit.shrink(context.partitions().len() * PARTITION_BYTES);
    let Some((plan, _budget)) = read(&ctx, &fetcher, limits, &mut context).await else {
        return over_quota(&ctx, context);
    };
    ctx.record_traffic(&plan.parts);
    if is_login_expired(&ctx) {
        return over_quota(&ctx, context);
    }
    let (view, by_id, mut results) = (ctx.metadata(), fetcher.by_id, plan.results);
    if view.index() != plan.authorized_at {
        withhold_revoked(&view, by_id, &mut results);
    }
    let reply = write_response(&ctx, &view, by_id, limits.read_committed, context, results).await;
    ctx.metrics().fetch_requests.add(1);
    ctx.metrics().fetch_latency.record(ctx.received.elapsed());
    reply
}

async fn open_session(
    ctx: &RequestContext,
    request: &FetchRequestView,
) -> Result<FetchContext, ErrorCode> {
    let by_id = request.names_topics_by_id();
    let key = |name: &Rc<str>, id: Uuid, index| PartitionKey {
        topic_id: TopicId(*id.as_bytes()),
        topic_name: name.clone(),
        index,
    };
    let mut named = Partitions::with_capacity_and_hasher(request.partition_count(), <_>::default());
    for topic in request.topics() {
        let name: Rc<str> = topic.name.into();
        for p in topic.partitions() {
            let requested = CachedPartition::requested(
                p.fetch_offset,
                p.partition_max_bytes,
                p.current_leader_epoch,
                p.last_fetched_epoch,
            );
            named.insert(key(&name, topic.topic_id, p.partition), requested);
            pace(named.len()).await;
        }
    }
    let mut forgotten = Vec::new();
    for topic in request.forgotten_topics() {
        let name: Rc<str> = topic.name.into();
        forgotten.extend(topic.partitions().map(|index| key(&name, topic.topic_id, index)));
    }
    let (mut sessions, now_ms) = ctx.fetch_sessions();
    let (id, epoch) = (request.session_id, request.session_epoch);
    let opened = sessions.open(id, epoch, by_id, named, &forgotten, now_ms);
    opened.map_err(|e| e.code())
}

/// Plans and reads, waiting as the request specifies. Returns the last plan with its results, or
/// `None` if the connection ended while the fetch waited for memory.
async fn read<'a>(
    ctx: &'a RequestContext,
    fetcher: &Fetcher,
    limits: ReadLimits,
    context: &mut FetchContext,
) -> Option<(Plan, ResponseBudget<'a>)> {
    // A fetch that does not wait has no watch: a notification may still be on its way.
    let waits = limits.bytes_min > 0 && limits.deadline > ctx.received && !fetcher.is_follower;
    let mut poll = LongPoll::new(limits, ctx.connection.read_pace());
    let (mut now, mut failed_before) = (ctx.received, None);
    loop {
        if let Some(session) = context.session() {
            match waits {
                true => ctx.watch_session(session, &limits, now),
                false => session.set_watch(None),
            }
            session.select_due();
            // A consumer that keeps up begins with nothing to plan or read.
            if waits && failed_before.is_none() && session.due().is_empty() {
                failed_before = Some(HashSet::default());
                wait_for_change(ctx, session, limits.deadline, &mut now).await;
                continue;
            }
        }
        let mut plan = prepare(ctx, fetcher, context).await;
        // As in Kafka, a partition that was unknown from the start does not end the wait for the
        // others; otherwise a consumer assigned a deleted partition would poll in a busy loop.
        if plan.is_redirected || failed_before.is_some_and(|before| !plan.failed.is_subset(&before))
        {
            poll.limits.deadline = ctx.received;
        }
        failed_before =
            Some(std::mem::take(&mut plan.failed)).filter(|_| context.session().is_some());
        let Fetched { results, bytes_max, budget, wait } =
            ctx.read(&mut plan.parts, &mut poll, context.session()).await;
        fill_in(&mut plan.results, results, ctx.version());
        if context.session().is_some_and(|it| it.has_postponed()) && !is_full(&plan.results) {
            continue;
        }
        let Some((session, wait)) = context.session().zip(wait) else {
            // The client's other connections may have used the quota while this fetch waited.
            let quota_bytes = ctx.fetch_quota_bytes().unwrap_or(usize::MAX);
            if plan.parts.shards() > 1 || quota_bytes < bytes_max {
                trim(&mut plan.results, context, bytes_max.min(quota_bytes));
            }
            return Some((plan, budget?));
        };
        session.record_unsent(plan.results.iter().map(|it| sent(it, limits.read_committed)));
        if !wait_for_change(ctx, session, Instant::now() + wait, &mut now).await {
            return Some((plan, budget?));
        }
    }
}

/// Returns false if the connection has ended. Only the deadline advances `now`, so that a new record
/// does not wait for the renewal of the watch.
async fn wait_for_change(
    ctx: &RequestContext,
    session: &SessionPartitions,
    deadline: Instant,
    now: &mut Instant,
) -> bool {
    let watch = session.watch().expect("only a session with a watch waits here");
    let (changed, expired) = (pin!(watch.changed()), pin!(sleep_until(deadline)));
    match select(pin!(ctx.connection.gone()), select(changed, expired)).await {
        Either::Left(_) => return false,
        Either::Right((Either::Left(_), _)) => {}
        Either::Right((Either::Right(_), _)) => *now = Instant::now(),
    }
    true
}

/// Whether the response has records, and had no room for those of another partition.
fn is_full(responses: &[PartitionResponse]) -> bool {
    let reads = || responses.iter().flat_map(|response| &response.result);
    reads().any(|read| read.bytes > 0)
        && reads().any(|read| read.bytes == 0 && read.has_more && !read.is_loading)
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
fn trim(results: &mut [PartitionResponse], context: &FetchContext, bytes_max: usize) {
    let mut total = 0;
    for (response, (_, requested)) in results.iter_mut().zip(context.due()) {
        let Ok(read) = &mut response.result else { continue };
        let partition_limit = usize::try_from(requested.bytes_max).unwrap_or(0);
        if total > 0 && (total + read.bytes > bytes_max || read.bytes > partition_limit) {
            read.drop_records();
        }
        total += read.bytes;
    }
}
