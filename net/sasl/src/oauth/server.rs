//! The server side of OAUTHBEARER. A rejected token fails at once, without the error challenge of
//! RFC 7628: Kafka's SaslAuthenticate response carries the error.

use super::TokenError;
use crate::{Exchange, Failure, Login, Reason, Step};

type Validate = Box<dyn FnOnce(&str, i64) -> Result<Login, TokenError> + Send>;

/// The server side of OAUTHBEARER.
pub struct Server(Option<Validate>);

impl Server {
    /// `validate` is called with the token and the wall clock.
    pub fn new(
        validate: impl FnOnce(&str, i64) -> Result<Login, TokenError> + Send + 'static,
    ) -> Server {
        Server(Some(Box::new(validate)))
    }
}

impl Exchange for Server {
    fn step(&mut self, message: &[u8], now_ms: i64) -> Result<Step, Failure> {
        let validate = self.0.take().ok_or(Reason::Finished)?;
        let (authorization_id, token) = parse(message).ok_or(Reason::Malformed)?;
        let login = validate(token, now_ms)?;
        if !authorization_id.is_empty() && authorization_id != login.name {
            return Err(Reason::AuthorizationId.of_user(&login.name));
        }
        Ok(Step::Done { message: Some(Vec::new()), login })
    }
}

/// Returns the authorization id and the token. Extensions are ignored.
fn parse(message: &[u8]) -> Option<(&str, &str)> {
    let text = str::from_utf8(message).ok()?.strip_suffix("\x01\x01")?;
    let (header, pairs) = text.split_once('\x01')?;
    let authorization_id = match header.strip_prefix("n,")?.strip_suffix(',')? {
        "" => "",
        field => field.strip_prefix("a=")?,
    };
    let value = pairs.split('\x01').find_map(|pair| pair.strip_prefix("auth="))?;
    let (scheme, token) = value.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some((authorization_id, token.trim()))
}
