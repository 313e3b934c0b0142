//! The steps of a single sign-on: begin, finish, and the renewal of an expired token.
//!
//! Outcomes are audited on the worker, so that a client cannot hide one by disconnecting.

use std::cell::LazyCell;
use std::net::SocketAddr;
use std::sync::Arc;

use authentication::{TokenIssuer, is_web_url};
use http_server::{Admission, Broker, Caller, Request, blocking};
use runtime::time::wall_clock_ms;
use sasl::oauth::{IdTokenRequest, TokenError};
use serde::Deserialize;
use tokio::sync::Semaphore;

use super::attempts::{self, Attempt, Attempts, Binding};
use super::error::{SignOnError, detail};
use super::provider::{Metadata, Provider, Tokens};
use super::settings::Settings;
use crate::error::{ApiError, Result};
use crate::http_cookie::Cookie;
use crate::sessions::Session;

/// The mechanisms that the audit log names.
const LOGIN: &str = "OIDC";
const RENEWAL: &str = "OIDC-REFRESH";
/// The workers that anonymous clients may keep waiting for the provider; a port has at least 8.
const ANONYMOUS_CALLS_MAX: usize = 4;
const REDIRECT_URI_BYTES_MAX: usize = 2048;
const CODE_BYTES_MAX: usize = 16 << 10;
/// A session with a longer one ends with its first token.
const REFRESH_TOKEN_BYTES_MAX: usize = 8 << 10;
const BROWSER_ID_BYTES: usize = 24;

/// The parameters with which the provider has redirected the browser to `redirect_uri`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Callback {
    redirect_uri: String,
    state: String,
    code: Option<String>,
    iss: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

/// A successful login or renewal.
pub struct Grant {
    pub caller: Caller,
    pub refresh_token: Option<String>,
}

pub struct SingleSignOn {
    broker: Broker,
    provider: Provider,
    attempts: Attempts,
    /// Identifies the browser during its attempts.
    cookie: Cookie,
    anonymous_calls: Arc<Semaphore>,
}

impl SingleSignOn {
    /// `None` if it is not configured. Does not call the provider.
    pub fn of(broker: &Broker, port: u16) -> Result<Option<Arc<SingleSignOn>>, String> {
        let Some(settings) = Settings::of(broker)? else { return Ok(None) };
        Ok(Some(Arc::new(SingleSignOn {
            broker: broker.clone(),
            provider: Provider::new(settings),
            attempts: Attempts::with_random_key(),
            cookie: Cookie::new("login", port, broker.has_tls()),
            anonymous_calls: Arc::new(Semaphore::new(ANONYMOUS_CALLS_MAX)),
        })))
    }

    /// The provider's URL for the browser, and a Set-Cookie value. The provider, not the node,
    /// checks that `redirect_uri` is registered.
    pub async fn begin(
        self: &Arc<Self>,
        request: &Request,
        peer: SocketAddr,
        redirect_uri: String,
    ) -> Result<(String, String)> {
        if redirect_uri.len() > REDIRECT_URI_BYTES_MAX || !is_web_url(&redirect_uri) {
            return Err(ApiError::invalid("`redirectUri` must be the console's URL, without a #"));
        }
        // Keeping the value lets several tabs log in at once.
        let known = self.cookie.read(request).filter(|id| {
            id.len() == BROWSER_ID_BYTES && id.bytes().all(|byte| byte.is_ascii_alphanumeric())
        });
        let browser = known.map_or_else(sasl::random_text, str::to_owned);
        let binding = Binding { browser: &browser, redirect_uri: &redirect_uri };
        let attempt = self.attempts.begin(binding, wall_clock_ms());
        let url = self.call_anonymously(move |this| {
            let metadata = this.issuer().and_then(|issuer| this.provider.metadata(&issuer));
            let metadata = metadata.inspect_err(|error| this.audit(LOGIN, peer, Err(error)));
            metadata.map(|metadata| this.provider.login_url(&metadata, &attempt, &redirect_uri))
        });
        Ok((url.await?, self.cookie.set(request, &browser, attempts::LIFETIME)))
    }

    /// The login that `callback` proves, and the Set-Cookie value that ends the browser's attempts.
    pub async fn finish(
        self: &Arc<Self>,
        request: &Request,
        peer: SocketAddr,
        callback: Callback,
    ) -> Result<(Grant, String)> {
        let resumed = self.resume(request, &callback);
        let (attempt, code) = resumed.inspect_err(|error| self.audit(LOGIN, peer, Err(error)))?;
        let grant = self.call_anonymously(move |this| {
            let grant = this.redeem(&attempt, &code, &callback, peer);
            this.audit(LOGIN, peer, grant.as_ref());
            grant
        });
        Ok((grant.await?, self.cookie.remove(request)))
    }

    /// Replaces the expired token of a session. Any failure ends the session, so that the user
    /// reaches the login page, where a password may still work.
    pub async fn renew(
        self: &Arc<Self>,
        session: Arc<Session>,
        peer: SocketAddr,
        admission: &Admission,
    ) -> Option<Caller> {
        let mut stored = Arc::clone(&session.refresh_token).lock_owned().await;
        let renewed_meanwhile = session.current_caller(&self.broker);
        if renewed_meanwhile.is_some() || stored.is_none() {
            return renewed_meanwhile;
        }
        let (this, user) = (Arc::clone(self), session.principal.clone());
        // The worker stores the result: the browser may abort its request after the token is used.
        let work = move || {
            let used = stored.take()?;
            let grant = this.refresh(&used, &session, peer);
            this.audit(RENEWAL, peer, grant.as_ref());
            let Grant { caller, refresh_token } = grant.ok()?;
            *stored = refresh_token.or(Some(used));
            session.renew(caller.clone());
            Some(caller)
        };
        admission.run(user.as_str(), false, work).await
    }

    /// The attempt and its code. The state is checked first, so that a link from another site
    /// cannot put its own `error_description` on the login page.
    fn resume(
        &self,
        request: &Request,
        callback: &Callback,
    ) -> Result<(Attempt, String), SignOnError> {
        let browser = self.cookie.read(request).ok_or(SignOnError::State)?;
        let binding = Binding { browser, redirect_uri: &callback.redirect_uri };
        let attempt = self.attempts.resume(&callback.state, binding, wall_clock_ms());
        let attempt = attempt.ok_or(SignOnError::State)?;
        if let Some(error) = &callback.error {
            return Err(SignOnError::Denied(detail(error, callback.error_description.as_deref())));
        }
        let code = callback.code.as_ref().filter(|code| code.len() <= CODE_BYTES_MAX);
        Ok((attempt, code.ok_or_else(|| lacks("login response", "valid code"))?.clone()))
    }

    fn redeem(
        &self,
        attempt: &Attempt,
        code: &str,
        callback: &Callback,
        peer: SocketAddr,
    ) -> Result<Grant, SignOnError> {
        let issuer = self.issuer()?;
        let metadata = self.provider.metadata(&issuer)?;
        metadata.check_sender(callback.iss.as_deref())?;
        let grant = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", callback.redirect_uri.as_str()),
            ("code_verifier", attempt.verifier.as_str()),
        ];
        let tokens = self.provider.tokens(&issuer, &metadata, &grant)?;
        let id_token = tokens.id_token.as_deref();
        let id_token = id_token.ok_or_else(|| lacks("token response", "ID token"))?;
        let client_id = self.provider.settings.client_id.as_str();
        let expected = IdTokenRequest { client_id, nonce: &attempt.nonce };
        with_current_keys(&issuer, || {
            issuer.validate_id_token(id_token, expected, wall_clock_ms())?;
            self.accept(&issuer, &metadata, &tokens, peer)
        })
    }

    fn refresh(
        &self,
        token: &str,
        session: &Session,
        peer: SocketAddr,
    ) -> Result<Grant, SignOnError> {
        let issuer = self.issuer()?;
        let metadata = self.provider.metadata(&issuer)?;
        let grant = [("grant_type", "refresh_token"), ("refresh_token", token)];
        let tokens = self.provider.tokens(&issuer, &metadata, &grant)?;
        let grant = with_current_keys(&issuer, || self.accept(&issuer, &metadata, &tokens, peer))?;
        let is_same = grant.caller.identity.principal == session.principal;
        if is_same { Ok(grant) } else { Err(SignOnError::OtherUser) }
    }

    /// Logs in as a Kafka client would: with the access token, or with the ID token where the
    /// access token is opaque or meant for the provider's own API.
    ///
    /// If that token lacks the user's name or groups, UserInfo completes it.
    fn accept(
        &self,
        issuer: &TokenIssuer,
        metadata: &Metadata,
        tokens: &Tokens,
        peer: SocketAddr,
    ) -> Result<Grant, SignOnError> {
        let response = LazyCell::new(|| metadata.user_info(issuer, tokens));
        let user_info = |token: &Option<String>| {
            let is_needed = |it: &String| issuer.needs_user_info(it, wall_clock_ms());
            match token.as_ref().is_some_and(is_needed) {
                true => (*response).as_ref().map(Option::as_ref),
                false => Ok(None),
            }
        };
        let verify = |token: &Option<String>, user_info| match token {
            Some(token) => self.broker.verify_token(token, user_info, peer),
            None => Err("there is none".to_owned()),
        };
        // UserInfo may reject an access token for the cluster, as Entra ID's does, or know its user
        // under another subject, as Okta's does. The token then counts as it does for a client.
        // Otherwise unknown groups must not pass as none, because a role may be denied something.
        let access = match user_info(&tokens.access_token) {
            Ok(user_info) => verify(&tokens.access_token, user_info),
            Err(SignOnError::UserInfoRejected(_)) => verify(&tokens.access_token, None),
            Err(error) => return Err(error.clone()),
        };
        let access =
            access.or_else(|reason| match reason == TokenError::OtherUserInfo.to_string() {
                true => verify(&tokens.access_token, None),
                false => Err(reason),
            });
        let caller = access.or_else(|access| {
            verify(&tokens.id_token, user_info(&tokens.id_token).map_err(Clone::clone)?)
                .map_err(|id| SignOnError::NotAccepted { access, id })
        })?;
        let refresh_token = tokens.refresh_token.clone();
        let refresh_token = refresh_token.filter(|it| it.len() <= REFRESH_TOKEN_BYTES_MAX);
        Ok(Grant { caller, refresh_token })
    }

    /// Waiting calls are served in order, and end with their connections.
    async fn call_anonymously<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&SingleSignOn) -> T + Send + 'static,
    ) -> T {
        let permit = Arc::clone(&self.anonymous_calls).acquire_owned().await;
        let this = Arc::clone(self);
        blocking(move || {
            let _permit = permit;
            work(&this)
        })
        .await
    }

    /// Looked up for each step, because the listener's mechanisms can change at run time.
    fn issuer(&self) -> Result<TokenIssuer, SignOnError> {
        self.broker.token_issuer().ok_or(SignOnError::Disabled)
    }

    fn audit(&self, mechanism: &str, peer: SocketAddr, outcome: Result<&Grant, &SignOnError>) {
        let outcome = outcome.map(|it| &it.caller.identity.principal).map_err(ToString::to_string);
        self.broker.audit_login(peer, mechanism, outcome.as_ref().copied().map_err(String::as_str));
    }
}

/// Repeats a failed `check` once the keys are refreshed. Unlike a Kafka client, a person does not
/// retry after the provider has rotated its key.
fn with_current_keys(
    issuer: &TokenIssuer,
    check: impl Fn() -> Result<Grant, SignOnError>,
) -> Result<Grant, SignOnError> {
    check().or_else(|_| {
        issuer.refresh_keys(wall_clock_ms());
        check()
    })
}

fn lacks(step: &'static str, field: &str) -> SignOnError {
    SignOnError::InvalidResponse { step, problem: format!("it has no {field}") }
}
