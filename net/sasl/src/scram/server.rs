//! The server side of SCRAM.
//!
//! An unknown user gets a challenge like any other, with a salt that is stable for its name, and
//! fails only at the proof. So the exchange does not reveal which users exist.

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use subtle::ConstantTimeEq;

use super::keys::{Credential, Hash, ITERATIONS_MIN, xor};
use crate::random::{random_bytes, random_text};
use crate::{Exchange, Failure, Login, Reason, Step};

/// The first message is kept until the proof. This fits the longest user name with every
/// character escaped.
const FIRST_MESSAGE_BYTES_MAX: usize = 4096;
/// The nonce is kept four times. Clients send a few dozen characters.
const NONCE_BYTES_MAX: usize = 512;

static DECOY_KEY: LazyLock<[u8; 32]> = LazyLock::new(random_bytes);

/// A user or delegation token that can log in.
pub struct Account {
    pub credential: Credential,
    pub login: Login,
}

/// Finds the account of a name. The flag is true if the name is the id of a delegation token.
pub type Lookup = Box<dyn FnOnce(&str, bool) -> Option<Account> + Send>;

/// The server side of SCRAM.
pub struct Server {
    hash: Hash,
    state: State,
}

enum State {
    First(Lookup),
    Final(Box<Challenged>),
    Finished,
}

struct Challenged {
    user: String,
    account: Option<Account>,
    gs2_header: String,
    client_nonce: String,
    nonce: String,
    /// The client's bare first message and the server's first message, joined by a comma.
    transcript: String,
}

impl Server {
    pub fn new(hash: Hash, lookup: Lookup) -> Server {
        Server { hash, state: State::First(lookup) }
    }

    fn challenge(&mut self, message: &str, lookup: Lookup) -> Result<Step, Failure> {
        if message.len() > FIRST_MESSAGE_BYTES_MAX {
            return Err(Reason::TooLong.into());
        }
        let [binding, authorization, bare] = message.splitn(3, ',').collect::<Vec<_>>()[..] else {
            return Err(Reason::Malformed.into());
        };
        match binding {
            "n" | "y" => {}
            _ if binding.starts_with("p=") => return Err(Reason::ChannelBinding.into()),
            _ => return Err(Reason::Malformed.into()),
        }
        let mut attributes = bare.split(',');
        let user = unescape(attribute(attributes.next(), "n=")?)?;
        let client_nonce = attribute(attributes.next(), "r=")?;
        if client_nonce.len() > NONCE_BYTES_MAX {
            return Err(Reason::TooLong.of_user(&user));
        }
        let is_token = attributes.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true"));
        if !authorization.is_empty() && unescape(attribute(Some(authorization), "a=")?)? != user {
            return Err(Reason::AuthorizationId.of_user(&user));
        }
        let account = lookup(&user, is_token);
        let decoy = STANDARD.encode(self.hash.hmac(&*DECOY_KEY, user.as_bytes()));
        // The decoy has the form of the salts that Kafka's tools generate.
        let decoy: Vec<u8> =
            decoy.to_lowercase().bytes().filter(u8::is_ascii_alphanumeric).take(25).collect();
        let (salt, iterations) = match &account {
            Some(Account { credential, .. }) => (&credential.salt, credential.iterations),
            None => (&decoy, ITERATIONS_MIN),
        };
        let nonce = format!("{client_nonce}{}", random_text());
        let challenge = format!("r={nonce},s={},i={iterations}", STANDARD.encode(salt));
        self.state = State::Final(Box::new(Challenged {
            user,
            account,
            gs2_header: format!("{binding},{authorization},"),
            client_nonce: client_nonce.to_owned(),
            nonce,
            transcript: format!("{bare},{challenge}"),
        }));
        Ok(Step::Challenge(challenge.into_bytes()))
    }

    fn verify(&self, message: &str, state: &Challenged) -> Result<Step, Reason> {
        let decode = |text: &str| STANDARD.decode(text).map_err(|_| Reason::Malformed);
        let (signed, proof) = message.rsplit_once(",p=").ok_or(Reason::Malformed)?;
        let mut attributes = signed.split(',');
        if decode(attribute(attributes.next(), "c=")?)? != state.gs2_header.as_bytes() {
            return Err(Reason::ChannelBinding);
        }
        // librdkafka before 2.6.1 repeats its own nonce in front of the combined one. The proof
        // still covers the server's fresh nonce, so accepting that form allows no replay.
        let nonce = attribute(attributes.next(), "r=")?;
        if nonce != state.nonce && nonce.strip_prefix(&state.client_nonce) != Some(&state.nonce) {
            return Err(Reason::Nonce);
        }
        let (proof, transcript) = (decode(proof)?, format!("{},{signed}", state.transcript));
        let account = state.account.as_ref();
        let stored_key = account.map_or(&DECOY_KEY[..], |account| &account.credential.stored_key);
        let signature = self.hash.hmac(stored_key, transcript.as_bytes());
        let is_valid = bool::from(self.hash.digest(&xor(&proof, &signature)).ct_eq(stored_key));
        let account = account.ok_or(Reason::UnknownUser)?;
        if !is_valid || proof.len() != signature.len() {
            return Err(Reason::WrongPassword);
        }
        let verifier = self.hash.hmac(&account.credential.server_key, transcript.as_bytes());
        let message = Some(format!("v={}", STANDARD.encode(verifier)).into_bytes());
        Ok(Step::Done { message, login: account.login.clone() })
    }
}

impl Exchange for Server {
    fn step(&mut self, message: &[u8], _now_ms: i64) -> Result<Step, Failure> {
        let state = std::mem::replace(&mut self.state, State::Finished);
        let message = str::from_utf8(message).map_err(|_| Reason::Malformed)?;
        match state {
            State::First(lookup) => self.challenge(message, lookup),
            State::Final(state) => {
                self.verify(message, &state).map_err(|reason| reason.of_user(&state.user))
            }
            State::Finished => Err(Reason::Finished.into()),
        }
    }

    fn held_bytes(&self) -> usize {
        let State::Final(state) = &self.state else { return 0 };
        let Challenged { user, gs2_header, client_nonce, nonce, transcript, .. } = &**state;
        [user, gs2_header, client_nonce, nonce, transcript].map(String::capacity).iter().sum()
    }
}

fn attribute<'a>(part: Option<&'a str>, prefix: &str) -> Result<&'a str, Reason> {
    let value = part.and_then(|part| part.strip_prefix(prefix));
    value.filter(|value| !value.is_empty() && !value.contains('\0')).ok_or(Reason::Malformed)
}

/// Decodes a `saslname`, in which `=2C` is a comma and `=3D` an equals sign.
fn unescape(name: &str) -> Result<String, Reason> {
    let mut parts = name.split('=');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_at_checked(2) {
            Some(("2C", rest)) => text.extend([",", rest]),
            Some(("3D", rest)) => text.extend(["=", rest]),
            _ => return Err(Reason::Malformed),
        }
    }
    Ok(text)
}
