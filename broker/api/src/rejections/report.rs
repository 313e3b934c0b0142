//! Reports the errors of one response: each error code counts once, and may get a log line.

use std::fmt::Display;

use context::excerpt;
use protocol::ErrorCode;
use runtime::time::Instant;
use server::Reply;

use crate::request_context::RequestContext;
use crate::table::APIS;

/// Steps of a protocol rather than problems. They are counted, and logged only at DEBUG.
const ROUTINE: [ErrorCode; 5] = [
    ErrorCode::MemberIdRequired,
    ErrorCode::RebalanceInProgress,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::ConcurrentTransactions,
    ErrorCode::ElectionNotNeeded,
];

/// The errors of one response. It allocates nothing for a response without any.
pub(crate) struct Rejections<'a> {
    ctx: &'a RequestContext,
    seen: Vec<ErrorCode>,
}

impl<'a> Rejections<'a> {
    pub(crate) fn of(ctx: &'a RequestContext) -> Rejections<'a> {
        Rejections { ctx, seen: Vec::new() }
    }

    /// Reports an error. `describe` gives the resource and the cause, either of which may be empty;
    /// it is called only when they are needed.
    pub(crate) fn note(&mut self, error: ErrorCode, describe: impl Fn() -> (String, String)) {
        if !error.is_error() || self.seen.contains(&error) {
            return;
        }
        self.seen.push(error);
        let (ctx, (row, metrics, limiter)) = (self.ctx, self.ctx.rejection_state());
        metrics.failed(error.name());
        let (api, client_id) = (metrics.name, excerpt(ctx.header.client_id()));
        let peer = ctx.connection.peer;
        // Admin clients find a group's type by trying each API that describes groups.
        let is_probe = error == ErrorCode::GroupIdNotFound && api.contains("Describe");
        let is_being_created = api == "Metadata"
            && error == ErrorCode::UnknownTopicOrPartition
            && ctx.auto_creations().is_creating(&describe().0);
        if ROUTINE.contains(&error) || is_probe || is_being_created {
            return tracing::debug!(api, %error, client_id, %peer, "responded with a routine error");
        }
        let now = Instant::now();
        ctx.connection.activity.borrow_mut().record_error(APIS[row].key, error, now);
        let admitted = limiter.borrow_mut().admit((row, error), client_id, now);
        let Some(suppressed) = admitted else { return };
        let (resource, cause) = describe();
        let given = |text| Some(excerpt(text)).filter(|text| !text.is_empty());
        tracing::warn!(
            api,
            %error,
            resource = given(&resource),
            cause = given(&cause),
            client_id,
            principal = excerpt(&ctx.identity.principal.to_string()),
            %peer,
            suppressed = (suppressed > 0).then_some(suppressed),
            "rejected a request"
        );
    }
}

/// Closes the connection of a request that cannot get a response, and reports it as `error`.
pub(crate) fn close(ctx: &RequestContext, error: ErrorCode, cause: impl Display) -> Reply {
    Rejections::of(ctx).note(error, || (String::new(), format!("{cause}; closed the connection")));
    Reply::close(cause.to_string())
}
