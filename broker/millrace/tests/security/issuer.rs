//! An OpenID Connect provider on loopback. It checks PKCE, the redirect URI and the client, accepts
//! each code and refresh token once, and can be told to behave like various real ones.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex, MutexGuard};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tls::rustls::{ServerConnection, StreamOwned};
use tls::{Setting, Settings};

use super::oauth::{key_set, token};
use super::site::Site;

pub const CLIENT_ID: &str = "console";
/// With characters that both ways to send it must encode.
pub const SECRET: &str = "s3+c/r:t~";
const ENCODED_SECRET: &str = "s3%2Bc%2Fr%3At%7E";
const FUTURE: u64 = 4_000_000_000;

type Fields = BTreeMap<String, String>;

/// How the client is registered to authenticate.
#[derive(Clone, Copy, Debug, Default)]
pub enum ClientMethod {
    #[default]
    Basic,
    Post,
    Public,
}

#[derive(Default)]
pub struct Behaviour {
    pub client_method: ClientMethod,
    /// Fields that replace those of the discovery document, the token response and the two tokens.
    pub discovery: Value,
    pub response: Value,
    pub access_claims: Value,
    pub id_claims: Value,
    /// The response of UserInfo, or null for a provider that does not announce it.
    pub user_info: Value,
    /// Signs the ID token with a key that is not in the key set.
    pub forges_id_token: bool,
    pub is_down: bool,
    /// The only key in the key set.
    pub key: u8,
}

#[derive(Default)]
pub struct State {
    pub behaviour: Behaviour,
    pub token_requests: usize,
    /// The authorization requests, by their unused code or refresh token.
    pub grants: BTreeMap<String, Fields>,
    issued: usize,
}

#[derive(Clone)]
pub struct Issuer {
    pub url: String,
    state: Arc<Mutex<State>>,
}

impl Issuer {
    /// Serves HTTPS with the site's certificate.
    pub fn start(site: &Site) -> Issuer {
        let store = |key: &str| {
            let value = (key == "ssl.keystore.location").then(|| site.path("node.pem"))?;
            Some(Setting { key: key.to_owned(), value })
        };
        let config = Settings::collect(store).load().unwrap().server().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://{}/realm", listener.local_addr().unwrap());
        let issuer = Issuer { url, state: Arc::default() };
        let served = issuer.clone();
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let connection = ServerConnection::new(config.clone()).unwrap();
                served.serve(StreamOwned::new(connection, socket));
            }
        });
        issuer
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub fn behave(&self, behaviour: Behaviour) {
        self.state().behaviour = behaviour;
    }

    /// Lets the user log in at `url`, and returns the parameters of the redirect to the console.
    pub fn authorize(&self, url: &str) -> Value {
        let query = url.strip_prefix(&format!("{}/authorize?", self.url)).expect("our endpoint");
        let request = fields(query);
        let fixed = ["response_type", "client_id", "code_challenge_method"].map(|it| &*request[it]);
        assert_eq!(fixed, ["code", CLIENT_ID, "S256"]);
        json!({
            "redirectUri": request["redirect_uri"],
            "state": request["state"],
            "iss": self.url,
            "code": self.state().grant(request.clone()),
        })
    }

    fn serve(&self, mut stream: impl Read + Write) -> Option<()> {
        let mut reader = BufReader::new(&mut stream);
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name));
        let mut body = vec![0; header("Content-Length: ").map_or(0, |it| it.parse().unwrap())];
        reader.read_exact(&mut body).ok()?;
        let mut state = self.state();
        let (status, text) = match head.first()?.strip_suffix(" HTTP/1.1")? {
            _ if state.behaviour.is_down => return None,
            "GET /realm/keys" => (200, key_set(state.behaviour.key)),
            "GET /realm/.well-known/openid-configuration" => {
                let document = json!({
                    "issuer": self.url,
                    "authorization_endpoint": format!("{}/authorize", self.url),
                    "jwks_uri": format!("{}/keys", self.url),
                    "userinfo_endpoint": state.behaviour.user_info.as_object().map(|_| format!("{}/me", self.url)),
                    "token_endpoint": format!("{}/token", self.url),
                    "token_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post"],
                    "authorization_response_iss_parameter_supported": true,
                });
                (200, changed(document, &state.behaviour.discovery).to_string())
            }
            "GET /realm/me" if header("Authorization: Bearer ") == Some("opaque") => {
                (200, state.behaviour.user_info.to_string())
            }
            "GET /realm/me" => (401, String::new()),
            "GET /realm/lenient" => (200, state.behaviour.user_info.to_string()),
            "GET /realm/overloaded" => (503, String::new()),
            "POST /realm/token" => {
                assert_eq!(header("Content-Type: "), Some("application/x-www-form-urlencoded"));
                let form = fields(str::from_utf8(&body).unwrap());
                match state.tokens(&self.url, header("Authorization: "), &form) {
                    Ok(tokens) => (200, tokens.to_string()),
                    Err(error) => (400, json!({ "error": error }).to_string()),
                }
            }
            _ => (404, String::new()),
        };
        drop(state);
        write!(stream, "HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{text}", text.len())
            .ok()?;
        stream.flush().ok()
    }
}

impl State {
    fn grant(&mut self, request: Fields) -> String {
        self.issued += 1;
        let grant = format!("grant/{}+", self.issued);
        self.grants.insert(grant.clone(), request);
        grant
    }

    fn tokens(
        &mut self,
        url: &str,
        header: Option<&str>,
        form: &Fields,
    ) -> Result<Value, &'static str> {
        self.token_requests += 1;
        let field = |name: &str| form.get(name).map(String::as_str);
        let basic = format!("Basic {}", STANDARD.encode(format!("{CLIENT_ID}:{ENCODED_SECRET}")));
        let registered = match self.behaviour.client_method {
            ClientMethod::Basic => (Some(basic.as_str()), None, None),
            ClientMethod::Post => (None, Some(CLIENT_ID), Some(SECRET)),
            ClientMethod::Public => (None, Some(CLIENT_ID), None),
        };
        if (header, field("client_id"), field("client_secret")) != registered {
            return Err("invalid_client");
        }
        let is_code = field("grant_type") == Some("authorization_code");
        let grant = field(if is_code { "code" } else { "refresh_token" });
        let request = grant.and_then(|grant| self.grants.remove(grant)).ok_or("invalid_grant")?;
        let verifier = field("code_verifier").unwrap_or_default();
        let is_proven = URL_SAFE_NO_PAD.encode(digest(&SHA256, verifier.as_bytes()))
            == request["code_challenge"]
            && field("redirect_uri") == Some(request["redirect_uri"].as_str());
        if is_code && !is_proven {
            return Err("invalid_grant");
        }
        let nonce = request["nonce"].clone();
        let refresh_token = self.grant(request);
        let Behaviour { access_claims, id_claims, response, forges_id_token, key, .. } =
            &self.behaviour;
        let access =
            json!({"iss": url, "sub": "eve", "aud": "kafka", "exp": FUTURE, "groups": ["traders"]});
        let id =
            json!({"iss": url, "sub": "pairwise", "aud": CLIENT_ID, "exp": FUTURE, "nonce": nonce});
        let tokens = json!({
            "token_type": "Bearer",
            "access_token": token(*key, "EdDSA", changed(access, access_claims)),
            "id_token": token(key + u8::from(*forges_id_token), "EdDSA", changed(id, id_claims)),
            "refresh_token": refresh_token,
        });
        Ok(changed(tokens, response))
    }
}

pub fn changed(mut object: Value, changes: &Value) -> Value {
    for (name, value) in changes.as_object().into_iter().flatten() {
        object[name] = value.clone();
    }
    object
}

/// The fields of a query or a form.
pub fn fields(text: &str) -> Fields {
    let pairs = text.split('&').map(|pair| pair.split_once('=').unwrap());
    let decode = |value: &str| encoding::percent::decode(&value.replace('+', " ")).unwrap();
    pairs.map(|(name, value)| (name.to_owned(), decode(value))).collect()
}
