//! Decodes a request for its handler, and encodes the response with its throttle time.
//!
//! The handler's future is boxed: these APIs are rare, or the allocation is small compared with
//! their work.

use bytes::Bytes;
use context::excerpt;
use protocol::{ApiRequest, ApiResponse, ErrorCode, encode_response, guard};
use server::{MemoryPermit, Reply};

use crate::rejections::{Rejectable, Rejections, close};
use crate::request_context::RequestContext;

/// Finds the `throttle_time_ms` of a response, if it has one.
type ThrottleField<T> = fn(&mut T) -> Option<&mut i32>;

/// Decodes a request, handles it and encodes the response.
pub async fn serve<R, Fut>(
    mut ctx: RequestContext,
    body: Bytes,
    mut permit: MemoryPermit,
    handle: impl FnOnce(RequestContext, R) -> Fut,
    throttle: ThrottleField<R::Response>,
) -> Reply
where
    R: Rejectable,
    Fut: Future<Output = R::Response>,
{
    let (subject, handler) = match decode::<R>(&mut ctx, body, &mut permit) {
        Ok(request) => (subject_of(&request), Box::pin(handle(ctx.clone(), request))),
        Err(reply) => return reply,
    };
    let response = handler.await;
    R::report(&response, &subject, &mut Rejections::of(&ctx));
    encode(&ctx, response, throttle)
}

/// Like [`serve`], for requests that may wait as long as a rebalance. The handler also gets the
/// request's memory permit, and releases it once it has dropped the request.
pub async fn serve_deferred<R, Fut>(
    mut ctx: RequestContext,
    body: Bytes,
    mut permit: MemoryPermit,
    handle: impl FnOnce(RequestContext, R, MemoryPermit) -> Fut,
    throttle: ThrottleField<R::Response>,
) -> Reply
where
    R: Rejectable,
    Fut: Future<Output = R::Response>,
{
    ctx.header.detach();
    let (subject, handler) = match decode::<R>(&mut ctx, body, &mut permit) {
        Ok(request) => (subject_of(&request), Box::pin(handle(ctx.clone(), request, permit))),
        Err(reply) => return reply,
    };
    let response = handler.await;
    R::report(&response, &subject, &mut Rejections::of(&ctx));
    encode(&ctx, response, throttle)
}

/// A copy of the request's group or transactional id, which does not keep the request in memory.
pub fn subject_of(request: &impl Rejectable) -> String {
    excerpt(request.subject()).to_owned()
}

/// Request bytes that the decoder ignores are freed immediately instead of being held until the
/// response.
pub fn decode<R: ApiRequest>(
    ctx: &mut RequestContext,
    body: Bytes,
    permit: &mut MemoryPermit,
) -> Result<R, Reply> {
    let received = body.len();
    let body = guard::check(R::API as i16, ctx.version(), body);
    let body = body.map_err(|e| close(ctx, ErrorCode::InvalidRequest, e))?;
    if body.len() < received {
        ctx.header.detach();
        permit.shrink(body.len());
    }
    R::decode_body(body, ctx.version()).map_err(|e| close(ctx, ErrorCode::InvalidRequest, e))
}

fn encode<T: ApiResponse>(
    ctx: &RequestContext,
    mut response: T,
    throttle: ThrottleField<T>,
) -> Reply {
    let mut throttle_time_ms = ctx.throttle_time_ms();
    if let Some(field) = throttle(&mut response) {
        throttle_time_ms = throttle_time_ms.max(*field);
        *field = throttle_time_ms;
    }
    match encode_response(&ctx.header, &response) {
        Ok(frame) => ctx.throttled(Reply::frame(frame), throttle_time_ms),
        Err(e) => {
            tracing::error!("failed to encode response: {e}");
            Reply::close(e.to_string())
        }
    }
}
