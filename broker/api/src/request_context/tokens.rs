//! Access to delegation tokens, which depends on how a client logged in instead of on an ACL.

use security::{DelegationToken, Operation, Resource, ResourceType, SecurityRecord, Tokens};

use super::{Authorized, CommitError, RequestContext};

/// The delegation tokens, for a client that may use their APIs.
pub struct TokenStore<'a>(&'a RequestContext);

impl RequestContext {
    /// `None` for a client that has not authenticated, or has done so with a token: it could
    /// otherwise extend its own access forever.
    pub fn token_store(&self) -> Option<Authorized<TokenStore<'_>>> {
        let is_allowed = self.identity.authenticated && !self.identity.via_token;
        is_allowed.then_some(Authorized(TokenStore(self)))
    }
}

impl TokenStore<'_> {
    /// The tokens that the client is involved in or may describe.
    pub fn visible(&self) -> Vec<DelegationToken> {
        let (ctx, image) = (self.0, self.0.shard.image());
        let allows = |operation, kind, name| {
            ctx.permitted(&image, Resource { kind, name }).contains(operation)
        };
        let visible = image.security().tokens().iter().filter(|token| {
            token.principals().any(|principal| *principal == ctx.identity.principal)
                || allows(Operation::Describe, ResourceType::DelegationToken, &token.id)
                || allows(Operation::DescribeTokens, ResourceType::User, token.owner.as_str())
        });
        visible.cloned().collect()
    }

    /// Runs `decide` against the latest tokens and commits its records.
    pub async fn change<T: Send + 'static>(
        &self,
        decide: impl FnOnce(&Tokens) -> (Vec<SecurityRecord>, T) + Send + 'static,
    ) -> Result<T, CommitError> {
        self.0.commit_security(|image| decide(image.tokens())).await
    }
}
