//! Create, Renew, Expire and DescribeDelegationToken (keys 38 to 41, KIP-48, KIP-373).
//!
//! Source: Kafka's `KafkaApis` and `DelegationTokenControlManager`. These responses have no error
//! message, so a limit is reported by its code alone.

use bytes::Bytes;
use metadata::FormatVersion;
use protocol::ErrorCode;
use protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use runtime::task::collect_sliced;
use runtime::time::wall_clock_ms;
use security::{
    DelegationToken, NAME_BYTES_MAX, Operation, Principal, Resource, ResourceType, SecurityRecord,
    Tokens,
};

use super::outcome::wire;
use crate::error_codes::KafkaCode;
use crate::request_context::{Authorized, RequestContext, TokenStore};

/// Maximum tokens in a cluster, and of one requester. Every authenticated user can create them.
pub(crate) const TOKENS_MAX: usize = 50_000;
const REQUESTER_TOKENS_MAX: usize = 5_000;
/// One requester may fill this fraction of the memory for tokens.
const REQUESTER_BYTES_DIVISOR: usize = 10;
/// The memory of a token without its principals, and of a principal without its name.
const TOKEN_BYTES: usize = 1024;
const PRINCIPAL_BYTES: usize = 64;
/// Maximum total length of a token's renewers.
const RENEWERS_BYTES_MAX: usize = 2048;
/// Maximum total length of the roles that are stored with a token.
const ROLES_BYTES_MAX: usize = 2048;
/// First version that tells a token's requester from its owner.
const REQUESTER_FROM: i16 = 3;

/// The tokens and the key of their secrets.
fn open(ctx: &RequestContext) -> Result<(Authorized<TokenStore<'_>>, &[u8]), ErrorCode> {
    let store = ctx.token_store().ok_or(ErrorCode::DelegationTokenRequestNotAllowed)?;
    let key = ctx.config().access.token_secret_key.as_ref();
    Ok((store, key.ok_or(ErrorCode::DelegationTokenAuthDisabled)?.as_bytes()))
}

/// `requested` if it is positive and below `max`, else `max`.
fn at_most(requested: i64, max: i64) -> i64 {
    if requested > 0 { requested.min(max) } else { max }
}

/// Handles a CreateDelegationToken request.
pub async fn create(
    ctx: RequestContext,
    request: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    let requester = &ctx.identity.principal;
    let owner = match request.owner_principal_name.as_deref().filter(|name| !name.is_empty()) {
        Some(name) => Principal::new(request.owner_principal_type.as_deref().unwrap_or(""), name),
        None => requester.clone(),
    };
    let mut response = CreateDelegationTokenResponse::default()
        .with_principal_type(wire(owner.kind()))
        .with_principal_name(wire(owner.name()));
    if ctx.version() >= REQUESTER_FROM {
        response.token_requester_principal_type = wire(requester.kind());
        response.token_requester_principal_name = wire(requester.name());
    }
    match issue(&ctx, owner, &request).await {
        Ok((token, secret)) => response
            .with_issue_timestamp_ms(token.issued_ms)
            .with_expiry_timestamp_ms(token.expiry_ms)
            .with_max_timestamp_ms(token.expiry_ms_max)
            .with_token_id(wire(&token.id))
            .with_hmac(secret.into()),
        Err(error) => response
            .with_error_code(error.code())
            .with_issue_timestamp_ms(-1)
            .with_expiry_timestamp_ms(-1)
            .with_max_timestamp_ms(-1),
    }
}

async fn issue(
    ctx: &RequestContext,
    owner: Principal,
    request: &CreateDelegationTokenRequest,
) -> Result<(DelegationToken, Vec<u8>), ErrorCode> {
    let ((store, key), requester) = (open(ctx)?, &ctx.identity.principal);
    if owner != *requester {
        let user = Resource { kind: ResourceType::User, name: owner.as_str() };
        ctx.authorize(Operation::CreateTokens, user, ()).map_err(|denied| denied.code())?;
    }
    let renewers = request.renewers.iter();
    let renewers: Vec<_> =
        renewers.map(|it| Principal::new(&it.principal_type, &it.principal_name)).collect();
    if !owner.is_user() || !renewers.iter().all(Principal::is_user) {
        return Err(ErrorCode::InvalidPrincipalType);
    }
    if owner.as_str().len() > NAME_BYTES_MAX
        || renewers.iter().map(|it| it.as_str().len()).sum::<usize>() > RENEWERS_BYTES_MAX
    {
        return Err(ErrorCode::InvalidRequest);
    }
    let (config, now_ms) = (&ctx.config().access, wall_clock_ms());
    let mut token = DelegationToken::new(runtime::random::uuid_bytes(), key, owner, now_ms);
    (token.requester, token.renewers) = (requester.clone(), renewers);
    token.expiry_ms_max =
        now_ms.saturating_add(at_most(request.max_lifetime_ms, config.token_lifetime_ms_max));
    token.expiry_ms = token.expiry_ms_max.min(now_ms.saturating_add(config.token_renewal_ms));
    let mut records = vec![SecurityRecord::SetToken(Box::new(token.clone()))];
    records.extend(roles_record(ctx, &token));
    let (new, bytes_max) = (token.clone(), ctx.memory().tokens_bytes_max());
    let created = store.change(move |tokens| match has_room(tokens, &new, bytes_max) {
        true => (records, Ok(())),
        false => (Vec::new(), Err(ErrorCode::PolicyViolation)),
    });
    created.await.map_err(|error| error.code())??;
    let secret = token.secret(key);
    Ok((token, secret))
}

/// The memory of a token, with the roles that `tokens` has for it.
pub(crate) fn token_bytes(tokens: &Tokens, token: &DelegationToken) -> usize {
    let principals = token.principals().chain(tokens.roles(&token.id).unwrap_or_default());
    TOKEN_BYTES + principals.map(|it| PRINCIPAL_BYTES + it.as_str().len()).sum::<usize>()
}

/// Whether `tokens` and `new` are within the limits on their number and their memory.
fn has_room(tokens: &Tokens, new: &DelegationToken, bytes_max: usize) -> bool {
    let (mut total_bytes, mut own_bytes, mut own) = (0, 0, 0);
    for token in tokens.iter().chain([new]) {
        let bytes = token_bytes(tokens, token);
        total_bytes += bytes;
        if token.requester == new.requester {
            own_bytes += bytes;
            own += 1;
        }
    }
    tokens.iter().len() < TOKENS_MAX
        && own <= REQUESTER_TOKENS_MAX
        && total_bytes <= bytes_max
        && own_bytes <= bytes_max / REQUESTER_BYTES_DIVISOR
}

/// The record of the owner's claimed roles, if they are known and can be stored. Without it, the
/// denials of every role apply to the token.
fn roles_record(ctx: &RequestContext, token: &DelegationToken) -> Option<SecurityRecord> {
    let roles = &ctx.identity.roles;
    let is_stored = ctx.config().access.has_claimed_roles
        && token.owner == token.requester
        && ctx.metadata().format_version() >= FormatVersion::V7
        && roles.iter().map(|role| role.as_str().len()).sum::<usize>() <= ROLES_BYTES_MAX;
    is_stored.then(|| SecurityRecord::SetTokenRoles { id: token.id.clone(), roles: roles.clone() })
}

/// Handles a RenewDelegationToken request.
pub async fn renew(
    ctx: RequestContext,
    request: RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    let period_ms = at_most(request.renew_period_ms, ctx.config().access.token_renewal_ms);
    let (error, expiry_ms) = set_expiry(&ctx, request.hmac, period_ms).await;
    RenewDelegationTokenResponse::default()
        .with_error_code(error.code())
        .with_expiry_timestamp_ms(expiry_ms)
}

/// Handles an ExpireDelegationToken request.
pub async fn expire(
    ctx: RequestContext,
    request: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    let (error, expiry_ms) = set_expiry(&ctx, request.hmac, request.expiry_time_period_ms).await;
    ExpireDelegationTokenResponse::default()
        .with_error_code(error.code())
        .with_expiry_timestamp_ms(expiry_ms)
}

/// Makes a token expire `period_ms` from now; a negative period removes it.
async fn set_expiry(ctx: &RequestContext, secret: Bytes, period_ms: i64) -> (ErrorCode, i64) {
    let store = match open(ctx) {
        Ok((store, _)) => store,
        Err(error) => return (error, -1),
    };
    let principal = ctx.identity.principal.clone();
    let changed = store.change(move |tokens| {
        match decide_expiry(tokens, &secret, &principal, period_ms, wall_clock_ms()) {
            Ok((record, expiry_ms)) => (vec![record], (ErrorCode::None, expiry_ms)),
            Err(error) => (Vec::new(), (error, 0)),
        }
    });
    changed.await.unwrap_or_else(|error| (error.code(), -1))
}

fn decide_expiry(
    tokens: &Tokens,
    secret: &[u8],
    principal: &Principal,
    period_ms: i64,
    now_ms: i64,
) -> Result<(SecurityRecord, i64), ErrorCode> {
    let token = tokens.by_secret(secret).ok_or(ErrorCode::DelegationTokenNotFound)?;
    if token.owner != *principal && !token.renewers.contains(principal) {
        return Err(ErrorCode::DelegationTokenOwnerMismatch);
    }
    if period_ms < 0 {
        return Ok((SecurityRecord::RemoveToken { id: token.id.clone() }, now_ms));
    }
    if token.is_expired(now_ms) {
        return Err(ErrorCode::DelegationTokenExpired);
    }
    let mut token = Box::new(token.clone());
    let expiry_ms = token.expiry_ms_max.min(now_ms.saturating_add(period_ms));
    token.expiry_ms = expiry_ms;
    Ok((SecurityRecord::SetToken(token), expiry_ms))
}

/// Handles a DescribeDelegationToken request. Null owners means all tokens that the client may see.
pub async fn describe(
    ctx: RequestContext,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    let (store, key) = match open(&ctx) {
        Ok(opened) => opened,
        Err(error) => {
            return DescribeDelegationTokenResponse::default().with_error_code(error.code());
        }
    };
    let mut tokens = store.visible();
    if let Some(owners) = request.owners {
        let owners = owners.iter().map(|it| Principal::new(&it.principal_type, &it.principal_name));
        let owners: std::collections::BTreeSet<_> = owners.collect();
        tokens.retain(|token| token.principals().any(|principal| owners.contains(principal)));
    }
    let renewer = |renewer: &Principal| {
        DescribedDelegationTokenRenewer::default()
            .with_principal_type(wire(renewer.kind()))
            .with_principal_name(wire(renewer.name()))
    };
    let described = tokens.iter().map(|token| {
        let mut described = DescribedDelegationToken::default()
            .with_principal_type(wire(token.owner.kind()))
            .with_principal_name(wire(token.owner.name()))
            .with_issue_timestamp(token.issued_ms)
            .with_expiry_timestamp(token.expiry_ms)
            .with_max_timestamp(token.expiry_ms_max)
            .with_token_id(wire(&token.id))
            .with_hmac(token.secret(key).into())
            .with_renewers(token.renewers.iter().map(renewer).collect());
        if ctx.version() >= REQUESTER_FROM {
            described.token_requester_principal_type = wire(token.requester.kind());
            described.token_requester_principal_name = wire(token.requester.name());
        }
        described
    });
    DescribeDelegationTokenResponse::default().with_tokens(collect_sliced(described).await)
}

#[cfg(test)]
mod tests {
    use security::SecurityImage;

    use super::*;

    #[test]
    fn only_the_owner_and_renewers_change_an_expiry_and_never_past_the_maximum() {
        let mut token = DelegationToken::new([7; 16], b"key", Principal::user("owner"), 0);
        (token.expiry_ms, token.expiry_ms_max) = (100, 500);
        token.renewers.push(Principal::user("renewer"));
        let (mut image, secret) = (SecurityImage::default(), token.secret(b"key"));
        image.apply(&SecurityRecord::SetToken(Box::new(token)));
        let decide = |secret: &[u8], user, period_ms, now_ms| {
            let decided =
                decide_expiry(image.tokens(), secret, &Principal::user(user), period_ms, now_ms);
            decided.map(|(record, at)| (matches!(record, SecurityRecord::SetToken(_)), at))
        };
        assert_eq!(decide(&secret, "owner", 200, 100), Ok((true, 300)));
        assert_eq!(decide(&secret, "renewer", i64::MAX, 50), Ok((true, 500)));
        assert_eq!(decide(&secret, "owner", -1, 900), Ok((false, 900)));
        assert_eq!(decide(&secret, "owner", 200, 101), Err(ErrorCode::DelegationTokenExpired));
        assert_eq!(decide(&secret, "other", -1, 0), Err(ErrorCode::DelegationTokenOwnerMismatch));
        assert_eq!(decide(b"guess", "owner", 1, 0), Err(ErrorCode::DelegationTokenNotFound));
    }

    #[test]
    fn tokens_with_many_renewers_fill_a_tenth_of_the_memory_for_each_requester() {
        let mut token = DelegationToken::new([7; 16], b"key", Principal::user("owner"), 0);
        token.renewers = vec![Principal::user(""); 400];
        let (mut image, mut created) = (SecurityImage::default(), [0; 12]);
        for (user, attempt) in (0..12).flat_map(|user| (0..9).map(move |it| (user, it))) {
            token.id = format!("{user}-{attempt}");
            token.requester = Principal::user(&user.to_string());
            if has_room(image.tokens(), &token, 1 << 20) {
                image.apply(&SecurityRecord::SetToken(Box::new(token.clone())));
                created[user] += 1;
            }
        }
        assert_eq!((created[0], created[11]), (3, 3));
        token.requester = Principal::user("another");
        assert!(!has_room(image.tokens(), &token, 1 << 20));
        assert!(has_room(image.tokens(), &token, 2 << 20));
    }
}
