//! Detects a login that has ended while its connection is still open.

use runtime::time::wall_clock_ms;

use super::RequestContext;

/// Whether the client logged in with a delegation token that has expired or been removed since.
pub(crate) fn is_token_expired(ctx: &RequestContext) -> bool {
    ctx.identity.via_token
        && ctx.connection.token_id().is_some_and(|id| {
            let image = ctx.shard.image();
            image.security().tokens().get(&id).is_none_or(|it| it.is_expired(wall_clock_ms()))
        })
}

/// Whether the login has ended while the request was waiting. It must then return no records. It
/// gets no error, because the client may be about to re-authenticate.
pub(crate) fn is_login_expired(ctx: &RequestContext) -> bool {
    ctx.connection.is_session_expired() || is_token_expired(ctx)
}
