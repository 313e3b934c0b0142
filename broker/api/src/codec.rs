//! Decodes a request for its handler, and encodes the response with its throttle time.
//!
//! The whole future is boxed: these APIs are rare, or the allocation is small compared with their
//! work. Large bodies are decoded and encoded on the compute thread, since neither can be sliced.

use bytes::Bytes;
use context::excerpt;
use protocol::{ApiRequest, ApiResponse, ErrorCode, encode_response, guard};
use runtime::task::{compute, yield_if_slice_used};
use server::{MemoryPermit, Reply};

use crate::rejections::{Rejectable, Rejections, close};
use crate::request_context::RequestContext;
use crate::response_memory::CHARGED_BYTES_MIN;

/// The largest body that a shard decodes or encodes itself, in about a millisecond.
const INLINE_BYTES_MAX: usize = 128 << 10;
/// A larger request is charged this multiple of its size, the most that the guard lets it take.
const DECODED_RATIO_MAX: usize = 8;

/// Finds the `throttle_time_ms` of a response, if it has one.
type ThrottleField<T> = fn(&mut T) -> Option<&mut i32>;

/// Decodes a request, handles it and encodes the response.
pub fn serve<R, Fut>(
    mut ctx: RequestContext,
    body: Bytes,
    mut permit: MemoryPermit,
    handle: impl FnOnce(RequestContext, R) -> Fut,
    throttle: ThrottleField<R::Response>,
) -> impl Future<Output = Reply>
where
    R: Rejectable<Response: Send + 'static> + Send + 'static,
    Fut: Future<Output = R::Response>,
{
    Box::pin(async move {
        let (subject, response) = match decode::<R>(&mut ctx, body, &mut permit).await {
            Ok(request) => (subject_of(&request), handle(ctx.clone(), request).await),
            Err(reply) => return reply,
        };
        respond::<R>(&ctx, &subject, response, throttle).await
    })
}

/// Like [`serve`], for a response whose size follows stored state.
pub fn serve_listing<R, Fut>(
    ctx: RequestContext,
    body: Bytes,
    permit: MemoryPermit,
    handle: impl FnOnce(RequestContext, R) -> Fut,
    throttle: ThrottleField<R::Response>,
) -> impl Future<Output = Reply>
where
    R: Rejectable<Response: Send + 'static> + Send + 'static,
    Fut: Future<Output = R::Response>,
{
    let handle = move |ctx: RequestContext, request: R| async move {
        ctx.reserve_listing().await;
        handle(ctx, request).await
    };
    serve::<R, _>(ctx, body, permit, handle, throttle)
}

/// Like [`serve`], for requests that may wait as long as a rebalance. The handler also gets the
/// request's memory permit, and releases it once it has dropped the request.
pub fn serve_deferred<R, Fut>(
    mut ctx: RequestContext,
    body: Bytes,
    mut permit: MemoryPermit,
    handle: impl FnOnce(RequestContext, R, MemoryPermit) -> Fut,
    throttle: ThrottleField<R::Response>,
) -> impl Future<Output = Reply>
where
    R: Rejectable<Response: Send + 'static> + Send + 'static,
    Fut: Future<Output = R::Response>,
{
    Box::pin(async move {
        ctx.header.detach();
        let (subject, response) = match decode::<R>(&mut ctx, body, &mut permit).await {
            Ok(request) => (subject_of(&request), handle(ctx.clone(), request, permit).await),
            Err(reply) => return reply,
        };
        respond::<R>(&ctx, &subject, response, throttle).await
    })
}

/// A copy of the request's group or transactional id, which does not keep the request in memory.
pub fn subject_of(request: &impl Rejectable) -> String {
    excerpt(request.subject()).to_owned()
}

/// Decodes a request, and waits for the memory of its results, which `ctx` then holds. Request bytes
/// that the decoder ignores are freed immediately instead of being held until the response.
pub async fn decode<R: ApiRequest + Send + 'static>(
    ctx: &mut RequestContext,
    body: Bytes,
    permit: &mut MemoryPermit,
) -> Result<R, Reply> {
    let (received, version) = (body.len(), ctx.version());
    let mut bytes_max = usize::MAX;
    if received > INLINE_BYTES_MAX {
        bytes_max = ctx.memory().decoded_request_bytes_max();
        permit.grow(received.min(bytes_max) * (DECODED_RATIO_MAX - 1));
    }
    let elements_max = ctx.memory().request_elements_max();
    let decode = move || -> Result<(usize, usize, usize, R), String> {
        let checked = guard::check_within(R::API as i16, version, body, elements_max);
        let guard::Checked { body, elements, reserved_bytes } =
            checked.map_err(|e| e.to_string())?;
        if body.len() > bytes_max {
            let bytes = body.len();
            return Err(format!("it has {bytes} bytes; millrace.memory.bytes allows {bytes_max}"));
        }
        let kept = body.len();
        let request = R::decode_body(body, version).map_err(|e| e.to_string())?;
        Ok((kept, elements, reserved_bytes, request))
    };
    let decoded = if received > INLINE_BYTES_MAX { compute(decode).await } else { decode() };
    let (kept, elements, reserved_bytes, request) =
        decoded.map_err(|e| close(ctx, ErrorCode::InvalidRequest, e))?;
    if kept < received {
        ctx.header.detach();
        permit.shrink(if kept > INLINE_BYTES_MAX { kept * DECODED_RATIO_MAX } else { kept });
    }
    let usual_bytes = kept * DECODED_RATIO_MAX + guard::RESERVED_BASE_MAX;
    if reserved_bytes > usual_bytes {
        permit.grow(reserved_bytes - usual_bytes);
    }
    ctx.reserve_results(elements, kept, permit).await;
    Ok(request)
}

/// Reports the errors of a response, and encodes it.
pub async fn respond<R: Rejectable<Response: Send + 'static>>(
    ctx: &RequestContext,
    subject: &str,
    mut response: R::Response,
    throttle: ThrottleField<R::Response>,
) -> Reply {
    R::report(&response, subject, &mut Rejections::of(ctx));
    yield_if_slice_used().await;
    let bytes = response.encoded_len(ctx.version()).unwrap_or(0);
    if bytes > CHARGED_BYTES_MIN {
        // The struct may share stored bytes, such as an assignment, that each frame copies.
        ctx.reserve_listing().await;
    }
    let mut throttle_time_ms = ctx.throttle_time_ms();
    if let Some(field) = throttle(&mut response) {
        throttle_time_ms = throttle_time_ms.max(*field);
        *field = throttle_time_ms;
    }
    let frame = if bytes > INLINE_BYTES_MAX {
        let header = ctx.header.clone();
        compute(move || encode_response(&header, &response)).await
    } else {
        encode_response(&ctx.header, &response)
    };
    match frame {
        Ok(frame) => ctx.throttled(Reply::frame(frame), throttle_time_ms),
        Err(e) => encoding_failed(&e),
    }
}

/// Closes the connection of a response that cannot be encoded, which is a bug.
pub fn encoding_failed(error: &protocol::EncodeError) -> Reply {
    tracing::error!("failed to encode response: {error}");
    Reply::close(error.to_string())
}
