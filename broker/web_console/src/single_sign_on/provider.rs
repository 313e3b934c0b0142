//! The calls to the identity provider: discovery, the token endpoint and UserInfo. They block, for
//! a time and a size that [`TokenIssuer::request`] bounds.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use authentication::{TokenIssuer, UserInfo, is_web_url};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use encoding::percent;
use sasl::oauth::discovery_url;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::attempts::Attempt;
use super::error::{SignOnError, detail, shorten};
use super::settings::Settings;

type Result<T> = std::result::Result<T, SignOnError>;

const DISCOVERY: &str = "discovery document";
const TOKENS: &str = "token response";
const USER_INFO: &str = "UserInfo response";
const OFFLINE_SCOPE: &str = "offline_access";
/// Bounds the rate of discovery requests. It is short, so that an outage shows on the login page
/// instead of sending the browser to a provider that is down.
const DISCOVERY_AGE_MAX: Duration = Duration::from_secs(2);

/// The part of the discovery document that the flow uses.
#[derive(Deserialize)]
pub struct Metadata {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    userinfo_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
    authorization_response_iss_parameter_supported: Option<bool>,
}

impl Metadata {
    /// Checks the `iss` parameter of an authorization response (RFC 9207).
    pub fn check_sender(&self, iss: Option<&str>) -> Result<()> {
        let is_required = self.authorization_response_iss_parameter_supported == Some(true);
        match iss.map_or(!is_required, |iss| iss == self.issuer) {
            true => Ok(()),
            false => Err(SignOnError::OtherIssuer),
        }
    }

    /// The scope and the further parameters of a login. They differ in how a refresh token is
    /// requested.
    fn login_parameters(&self, scope: &str) -> (String, &'static [(&'static str, &'static str)]) {
        let others: Vec<&str> = scope.split(' ').filter(|it| *it != OFFLINE_SCOPE).collect();
        let others = others.join(" ");
        match self.issuer.split('/').nth(2).unwrap_or_default() {
            _ if others == scope => (others, &[]),
            // Google has a parameter instead of the scope.
            "accounts.google.com" => (others, &[("access_type", "offline"), ("prompt", "consent")]),
            // Entra ID needs no prompt, and would ask again for what an administrator has granted.
            "login.microsoftonline.com" | "login.microsoftonline.us" | "sts.windows.net" => {
                (scope.to_owned(), &[])
            }
            // OpenID Connect Core, section 11.
            _ => (scope.to_owned(), &[("prompt", "consent")]),
        }
    }

    /// The claims about the user of `tokens`. `None` if the provider has no such endpoint.
    pub fn user_info(&self, issuer: &TokenIssuer, tokens: &Tokens) -> Result<Option<UserInfo>> {
        let Some(url) = &self.userinfo_endpoint else { return Ok(None) };
        let invalid = |step, problem: &str| SignOnError::InvalidResponse {
            step,
            problem: problem.to_owned(),
        };
        // The token goes into a header.
        let token =
            tokens.access_token.as_ref().filter(|it| it.bytes().all(|it| it.is_ascii_graphic()));
        let token = token.ok_or_else(|| invalid(TOKENS, "it has no valid access token"))?;
        let response = issuer.request(url, Some(&format!("Bearer {token}")), None);
        let response = response.map_err(|error| unavailable(USER_INFO, error))?;
        match response.status {
            200 => {}
            status @ (400 | 401 | 403) => return Err(SignOnError::UserInfoRejected(status)),
            status => return Err(unavailable(USER_INFO, format!("HTTP status {status}"))),
        }
        let problem = "it is not JSON with a subject; turn off its signing for this client";
        UserInfo::parse(&response.body).map(Some).ok_or_else(|| invalid(USER_INFO, problem))
    }

    fn lists(&self, method: &str) -> bool {
        self.token_endpoint_auth_methods_supported.iter().flatten().any(|it| it == method)
    }
}

#[derive(Deserialize)]
pub struct Tokens {
    pub access_token: Option<String>,
    pub id_token: Option<String>,
    pub refresh_token: Option<String>,
}

/// When a discovery ended, and how.
type Discovery = (Instant, Result<Arc<Metadata>>);

pub struct Provider {
    pub settings: Settings,
    /// The last discovery. Failures are kept too, so requests do not each wait for a timeout.
    discovered: Mutex<Option<Discovery>>,
}

impl Provider {
    pub fn new(settings: Settings) -> Provider {
        Provider { settings, discovered: Mutex::default() }
    }

    pub fn metadata(&self, issuer: &TokenIssuer) -> Result<Arc<Metadata>> {
        let mut last = self.discovered.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, result)) = last.as_ref().filter(|it| it.0.elapsed() < DISCOVERY_AGE_MAX) {
            return result.clone();
        }
        let result = discover(issuer).map(Arc::new);
        *last = Some((Instant::now(), result.clone()));
        result
    }

    /// Where the browser goes to log in.
    pub fn login_url(&self, metadata: &Metadata, attempt: &Attempt, redirect_uri: &str) -> String {
        let (scope, further) = metadata.login_parameters(&self.settings.scope);
        let usual = [
            ("response_type", "code"),
            ("client_id", &self.settings.client_id),
            ("redirect_uri", redirect_uri),
            ("scope", &scope),
            ("state", &attempt.state),
            ("nonce", &attempt.nonce),
            ("code_challenge", &attempt.challenge()),
            ("code_challenge_method", "S256"),
        ];
        let query = form(&[&usual, further].concat());
        let endpoint = &metadata.authorization_endpoint;
        format!("{endpoint}{}{query}", if endpoint.contains('?') { '&' } else { '?' })
    }

    /// Redeems a code or a refresh token. A request carries the secret in one place only, because
    /// Okta rejects any other.
    pub fn tokens(
        &self,
        issuer: &TokenIssuer,
        metadata: &Metadata,
        grant: &[(&str, &str)],
    ) -> Result<Tokens> {
        let post = |authorization: Option<&str>, client: &[(&str, &str)]| {
            let body = form(&[grant, client].concat());
            let response = issuer.request(&metadata.token_endpoint, authorization, Some(&body));
            response.map(|it| (it.status, it.body)).map_err(|error| unavailable(TOKENS, error))
        };
        let id = self.settings.client_id.as_str();
        let Some(secret) = self.settings.client_secret.as_deref() else {
            return tokens_of(post(None, &[("client_id", id)])?);
        };
        let has_post = metadata.lists("client_secret_post");
        if metadata.lists("client_secret_basic") || !has_post {
            let pair = format!("{}:{}", percent::encode(id), percent::encode(secret));
            let response = post(Some(&format!("Basic {}", STANDARD.encode(pair))), &[])?;
            // Discovery lists the provider's methods, not the one that this client is registered
            // for. A rejected client has not used up its grant.
            if !has_post || !is_client_rejected(&response) {
                return tokens_of(response);
            }
        }
        tokens_of(post(None, &[("client_id", id), ("client_secret", secret)])?)
    }
}

fn discover(issuer: &TokenIssuer) -> Result<Metadata> {
    let name = issuer.name().ok_or(SignOnError::Disabled)?;
    let url = discovery_url(name);
    let response = issuer.request(&url, None, None).map_err(|e| unavailable(DISCOVERY, e))?;
    match response.status {
        200 => metadata_of(name, &response.body),
        status => Err(unavailable(DISCOVERY, format!("HTTP status {status}"))),
    }
}

fn metadata_of(issuer: &str, document: &[u8]) -> Result<Metadata> {
    let metadata: Metadata = parse(DISCOVERY, document)?;
    let is_safe =
        |url: &str| is_web_url(url) && (url.starts_with("https:") || issuer.starts_with("http:"));
    let endpoints = [&metadata.authorization_endpoint, &metadata.token_endpoint];
    let problem = if metadata.issuer != issuer {
        let named = shorten(&metadata.issuer);
        format!("its issuer {named} differs from sasl.oauthbearer.expected.issuer")
    } else if !endpoints.into_iter().chain(&metadata.userinfo_endpoint).all(|it| is_safe(it)) {
        "an endpoint is not an https:// URL".to_owned()
    } else {
        return Ok(metadata);
    };
    Err(SignOnError::InvalidResponse { step: DISCOVERY, problem })
}

fn is_client_rejected((status, body): &(u16, Vec<u8>)) -> bool {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    *status == 401 || body["error"] == "invalid_client"
}

fn tokens_of((status, body): (u16, Vec<u8>)) -> Result<Tokens> {
    let json: Value = serde_json::from_slice(&body).unwrap_or_default();
    match (status, json["error"].as_str()) {
        (..500, Some(error)) => {
            Err(SignOnError::NoToken(detail(error, json["error_description"].as_str())))
        }
        (200, None) => parse(TOKENS, &body),
        _ => Err(unavailable(TOKENS, format!("HTTP status {status}"))),
    }
}

/// serde's own message may quote the document, and so a token.
fn parse<T: DeserializeOwned>(step: &'static str, document: &[u8]) -> Result<T> {
    serde_json::from_slice(document).map_err(|error| {
        let problem = match error.is_data() {
            true => "a field is missing or has the wrong type",
            false => "it is not JSON",
        };
        SignOnError::InvalidResponse { step, problem: problem.to_owned() }
    })
}

fn unavailable(step: &'static str, cause: impl ToString) -> SignOnError {
    SignOnError::Unavailable { step, cause: cause.to_string() }
}

fn form(pairs: &[(&str, &str)]) -> String {
    let fields = pairs.iter().map(|(name, value)| format!("{name}={}", percent::encode(value)));
    fields.collect::<Vec<_>>().join("&")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn metadata(field: &str, value: Value) -> Result<Metadata> {
        let mut document = json!({
            "issuer": "https://idp",
            "authorization_endpoint": "https://idp/authorize?policy=a",
            "token_endpoint": "https://tokens.idp/",
        });
        document[field] = value;
        metadata_of("https://idp", document.to_string().as_bytes())
    }

    #[test]
    fn a_discovery_document_must_name_its_issuer_and_https_endpoints() {
        assert!(metadata("jwks_uri", json!("https://idp/keys")).is_ok());
        for (field, value, words) in [
            ("issuer", json!("https://idp/"), "https://idp/ differs"),
            ("authorization_endpoint", json!("javascript:alert(1)"), "not an https:// URL"),
            ("token_endpoint", json!("http://idp/token"), "not an https:// URL"),
            ("userinfo_endpoint", json!("http://idp/me"), "not an https:// URL"),
            ("token_endpoint", Value::Null, "a field is missing"),
        ] {
            let message = metadata(field, value).err().unwrap().to_string();
            assert!(message.contains(words), "{message}");
        }
    }

    #[test]
    fn a_refresh_token_is_requested_in_the_way_of_each_provider() {
        for (issuer, scope, expected) in [
            ("https://idp", "openid", "openid?"),
            ("https://idp", "openid offline_access", "openid offline_access?prompt=consent"),
            ("https://login.microsoftonline.com/t/v2.0", "offline_access", "offline_access?"),
            (
                "https://accounts.google.com",
                "openid offline_access",
                "openid?access_type=offline&prompt=consent",
            ),
        ] {
            let metadata = metadata("jwks_uri", Value::Null).unwrap();
            let (scope, further) =
                Metadata { issuer: issuer.to_owned(), ..metadata }.login_parameters(scope);
            assert_eq!(format!("{scope}?{}", form(further)), expected);
        }
    }

    #[test]
    fn the_iss_parameter_must_match_and_is_required_where_it_is_announced() {
        for is_announced in [false, true] {
            let field = "authorization_response_iss_parameter_supported";
            let metadata = metadata(field, json!(is_announced)).unwrap();
            let senders = [Some("https://idp"), Some("https://other"), None];
            let passes = senders.map(|iss| metadata.check_sender(iss).is_ok());
            assert_eq!(passes, [true, false, !is_announced]);
        }
    }
}
