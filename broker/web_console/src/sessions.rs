//! The sessions of logged-in browsers. They are kept in this node's memory only.
//!
//! The cookie is a random token, and the table holds its digest. No password is kept.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use http_server::header::COOKIE;
use http_server::{Caller, Request};
use ring::digest::{SHA256, digest};

const LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// At either limit a login ends the oldest session, so one user cannot log out the others.
const SESSIONS_MAX: usize = 4096;
const SESSIONS_PER_USER_MAX: usize = 32;

type Table = HashMap<Vec<u8>, (Instant, Caller)>;

pub struct Sessions {
    cookie_name: String,
    is_secure: bool,
    open: Mutex<Table>,
}

impl Sessions {
    pub fn new(port: u16, is_secure: bool) -> Sessions {
        // Browsers share cookies between the ports of a host.
        let cookie_name = format!("millrace_session_{port}");
        Sessions { cookie_name, is_secure, open: Mutex::default() }
    }

    /// Opens a session, and returns the value of its Set-Cookie header.
    pub fn open(&self, caller: Caller) -> String {
        let (token, mut open) = (sasl::random_text(), self.table());
        open.retain(|_, (since, _)| since.elapsed() < LIFETIME);
        let is_own = |other: &Caller| other.identity.principal == caller.identity.principal;
        let has_most = open.values().filter(|it| is_own(&it.1)).count() >= SESSIONS_PER_USER_MAX;
        if has_most || open.len() >= SESSIONS_MAX {
            let candidates = open.iter().filter(|(_, it)| !has_most || is_own(&it.1));
            if let Some(oldest) = candidates.min_by_key(|(_, it)| it.0).map(|it| it.0.clone()) {
                open.remove(&oldest);
            }
        }
        open.insert(key(&token), (Instant::now(), caller));
        self.cookie(&token, LIFETIME)
    }

    /// The user of the request's session.
    pub fn find(&self, request: &Request) -> Option<Caller> {
        let (since, caller) = self.table().get(&key(self.token(request)?)).cloned()?;
        (since.elapsed() < LIFETIME).then_some(caller)
    }

    /// Ends the request's session, and returns the Set-Cookie value that removes its cookie.
    pub fn close(&self, request: &Request) -> String {
        if let Some(token) = self.token(request) {
            self.table().remove(&key(token));
        }
        self.cookie("", Duration::ZERO)
    }

    fn token<'a>(&self, request: &'a Request) -> Option<&'a str> {
        let headers = request.headers().get_all(COOKIE).into_iter();
        let mut cookies = headers.filter_map(|it| it.to_str().ok()).flat_map(|it| it.split(';'));
        cookies.find_map(|it| it.trim().strip_prefix(&self.cookie_name)?.strip_prefix('='))
    }

    fn cookie(&self, token: &str, lifetime: Duration) -> String {
        let (name, seconds) = (&self.cookie_name, lifetime.as_secs());
        let secure = if self.is_secure { "; Secure" } else { "" };
        format!("{name}={token}; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}")
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn key(token: &str) -> Vec<u8> {
    digest(&SHA256, token.as_bytes()).as_ref().to_vec()
}
